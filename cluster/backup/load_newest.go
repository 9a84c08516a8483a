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

// Newest is the newest readable state of a cluster.
type Newest struct {
	*Loaded
	// Store contains the state. It is nil if the caller's state is already the newest.
	Store *kv.Store
	// Doubt explains why a newer state may have been backed up. It is nil if the archive shows no sign of one.
	Doubt error
}

// LoadNewest loads the newest state of the cluster to which s belongs, from the archive that contains s (BACKUP-7).
// current is the result of loading s. newStore returns an empty store for each attempt, and may discard the previous one.
// Unreadable data is reported in Doubt, whereas a full disk and the cancellation of ctx are errors. progress may be nil.
func LoadNewest(
	ctx context.Context, s *Snapshot, current *Loaded, newStore func() (*kv.Store, error), progress func(Progress),
) (*Newest, error) {
	if s.Log() == nil {
		return &Newest{Loaded: current, Doubt: errors.New("a backup file has no record of changes made after it was saved")}, nil
	}
	q := &search{log: s.Log(), current: current, newStore: newStore, progress: progress}
	found, err := q.newest(ctx, s)
	if err = cmp.Or(context.Cause(ctx), err); err != nil {
		return nil, fmt.Errorf("load the newest state: %w", err)
	}
	return found, nil
}

// search is the state of one call of LoadNewest.
type search struct {
	log      *Log
	current  *Loaded
	newStore func() (*kv.Store, error)
	progress func(Progress)
}

// before reports whether the state is older than the given incarnation and index. Indexes may repeat after a recovery.
func (l *Loaded) before(incarnation, index uint64) bool {
	return cmp.Or(cmp.Compare(l.Snapshot.Incarnation, incarnation), cmp.Compare(l.Index, index)) < 0
}

// newest tries the snapshots from the latest back to the caller's, because an older snapshot and its log can replace a
// damaged snapshot.
func (q *search) newest(ctx context.Context, from *Snapshot) (*Newest, error) {
	lineage, readErr := from.Lineage(ctx)
	all := lineage.Snapshots
	for _, s := range slices.Backward(all) {
		found, err := q.loadFrom(ctx, s.Place)
		if err != nil {
			return nil, err
		}
		if found.Loaded != nil {
			if last := all[len(all)-1]; found.before(last.Incarnation, last.Index) {
				found.Doubt = cmp.Or(readErr, found.Doubt)
			}
			found.Doubt = cmp.Or(found.Doubt, q.checkLaterIncarnation(ctx, found.Snapshot.Incarnation), lineage.doubt)
			return found, nil
		}
		readErr = cmp.Or(readErr, found.Doubt)
		if s.Incarnation == q.log.incarnation && s.Index < q.current.Snapshot.Index {
			break
		}
	}
	return &Newest{Loaded: q.current, Doubt: cmp.Or(readErr, ErrNoSnapshot)}, nil
}

// loadFrom loads a snapshot and replays its log as far as the log is valid. Loaded is nil if the snapshot itself is
// unreadable.
func (q *search) loadFrom(ctx context.Context, p Place) (*Newest, error) {
	if q.current.reachedEnd && !q.current.before(p.Incarnation, p.Index) {
		return &Newest{Loaded: q.current}, nil
	}
	found, err := q.load(ctx, p, Target{})
	var broken *replayError
	if err == nil && errors.As(found.Doubt, &broken) {
		if !q.current.before(p.Incarnation, broken.lastGood) {
			return &Newest{Loaded: q.current, Doubt: broken.cause}, nil
		}
		if found, err = q.load(ctx, p, Target{Index: broken.lastGood}); err == nil {
			found.Doubt = broken.cause
		}
	}
	if err == nil && found.Loaded != nil && !q.current.before(p.Incarnation, found.Index) {
		found.Loaded, found.Store = q.current, nil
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
	if p.Incarnation == q.log.incarnation {
		s.log.through = q.log.through
	}
	if found.Store, err = q.newStore(); err != nil {
		return nil, err
	}
	found.Loaded, found.Doubt = Load(ctx, s, found.Store, to, q.progress)
	if errors.Is(found.Doubt, syscall.ENOSPC) {
		return nil, found.Doubt
	}
	return found, nil
}

// checkLaterIncarnation returns an error if the archive has any object of a later incarnation, such as a log without a
// snapshot.
func (q *search) checkLaterIncarnation(ctx context.Context, incarnation uint64) error {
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
