package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/pontoon-registry/pontoon/meta/kv"
)

// Newest is the newest state of a cluster that can be read.
type Newest struct {
	*Loaded
	// Store holds it; nil if it is the state that the caller has.
	Store *kv.Store
	// Doubt says why a newer one may have been backed up; nil if the archive shows none.
	Doubt error
}

// LoadNewest loads the newest state of the cluster that s is of, from the archive that s is in (BACKUP-7). have is what Load made of
// s. empty answers an empty store for each try, and may throw away the one before. What cannot be read is no error but a
// Doubt; a full disk and the end of ctx are errors. progress may be nil.
func LoadNewest(ctx context.Context, s *Snapshot, have *Loaded, empty func() (*kv.Store, error), progress func(Progress)) (*Newest, error) {
	if s.Log() == nil {
		return &Newest{Loaded: have, Doubt: errors.New("a snapshot file has no record of changes made after it was saved")}, nil
	}
	q := &search{log: s.Log(), have: have, empty: empty, progress: progress}
	found, err := q.newest(ctx)
	if err = cmp.Or(context.Cause(ctx), err); err != nil {
		return nil, fmt.Errorf("load the newest state: %w", err)
	}
	return found, nil
}

// search is one LoadNewest.
type search struct {
	log      *Log
	have     *Loaded
	empty    func() (*kv.Store, error)
	progress func(Progress)
}

// before says whether the state is older than an index of an incarnation. After a recovery, indexes may repeat.
func (l *Loaded) before(incarnation, index uint64) bool {
	return cmp.Or(cmp.Compare(l.Snapshot.Incarnation, incarnation), cmp.Compare(l.Index, index)) < 0
}

// newest tries snapshots from the last one down to the caller's: an older one and its log stand in for a damaged one.
func (q *search) newest(ctx context.Context) (*Newest, error) {
	all, unread := List(ctx, q.log.archive, q.log.clusterID)
	for _, s := range slices.Backward(all) {
		found, err := q.from(ctx, s.Place)
		if err != nil {
			return nil, err
		}
		if found.Loaded != nil {
			if last := all[len(all)-1]; found.before(last.Incarnation, last.Index) {
				found.Doubt = cmp.Or(unread, found.Doubt)
			}
			found.Doubt = cmp.Or(found.Doubt, q.recovered(ctx, found.Snapshot.Incarnation))
			return found, nil
		}
		unread = cmp.Or(unread, found.Doubt)
		if s.Incarnation == q.log.incarnation && s.Index < q.have.Snapshot.Index {
			break
		}
	}
	return &Newest{Loaded: q.have, Doubt: cmp.Or(unread, ErrNoSnapshot)}, nil
}

// from goes from one snapshot as far as its log can be believed. Loaded is nil if the snapshot itself cannot be read.
func (q *search) from(ctx context.Context, p Place) (*Newest, error) {
	if q.have.whole && !q.have.before(p.Incarnation, p.Index) {
		return &Newest{Loaded: q.have}, nil
	}
	found, err := q.load(ctx, p, Target{})
	var broken *replayError
	if err == nil && errors.As(found.Doubt, &broken) {
		if !q.have.before(p.Incarnation, broken.sound) {
			return &Newest{Loaded: q.have, Doubt: broken.cause}, nil
		}
		if found, err = q.load(ctx, p, Target{Index: broken.sound}); err == nil {
			found.Doubt = broken.cause
		}
	}
	if err == nil && found.Loaded != nil && !q.have.before(p.Incarnation, found.Index) {
		found.Loaded, found.Store = q.have, nil
	}
	return found, err
}

func (q *search) load(ctx context.Context, p Place, to Target) (_ *Newest, err error) {
	s, doubt := OpenStored(ctx, q.log.archive, p)
	found := &Newest{Doubt: doubt}
	if s == nil {
		return found, nil
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if found.Store, err = q.empty(); err != nil {
		return nil, err
	}
	if found.Loaded, found.Doubt = Load(ctx, s, found.Store, to, q.progress); errors.Is(found.Doubt, syscall.ENOSPC) {
		return nil, found.Doubt
	}
	return found, nil
}

// recovered answers an error if the archive has anything of a later incarnation, such as a log without a snapshot.
func (q *search) recovered(ctx context.Context, incarnation uint64) error {
	for o, err := range q.log.archive.List(ctx, Prefix+q.log.clusterID+"/", folder(q.log.clusterID, incarnation)+"~") {
		if err != nil {
			return fmt.Errorf("look for later incarnations: %w", err)
		}
		if p, ok := parseName(o.Key); ok && p.Incarnation > incarnation {
			return fmt.Errorf("the cluster was recovered and continued as incarnation %d: %w", p.Incarnation, ErrNoSnapshot)
		}
	}
	return nil
}
