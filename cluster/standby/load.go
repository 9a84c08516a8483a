package standby

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

// damagedRetry is how long a damaged snapshot is not read again. An operator may repair it.
const damagedRetry = 10 * time.Minute

var errNoNewerSnapshot = errors.New("the replica has no newer snapshot")

// damagedSnapshot is a snapshot, identified by its hash chain, with the error and the time of loading it.
type damagedSnapshot struct {
	chain string
	err   error
	time  time.Time
}

// advance brings the state to the marker's position. It loads a snapshot at the start, to pass a gap in the log, and if the
// cluster has been recovered or restored.
func (s *Standby) advance(ctx context.Context, m replica.Marker) error {
	l := s.current
	if l == nil || !l.source.Same(m.Source()) || l.position.Index < m.Backups.Base {
		if err := s.reload(ctx, m); !errors.Is(err, errNoNewerSnapshot) {
			return err
		}
	}
	followCtx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()
	err := l.follow(followCtx, m.Backups)
	switch {
	case errors.Is(err, backup.ErrAltered):
		return errors.Join(err, s.publish(nil, nil, time.Time{}))
	case errors.Is(err, backup.ErrGap):
		if err := s.reload(ctx, m); !errors.Is(err, errNoNewerSnapshot) {
			return err
		}
		return errors.Join(err, s.publishAt(l, replica.Marker{Complete: m.Complete, Log: replica.Moment{Time: s.asOf}}))
	case err != nil:
		return err
	}
	return s.publishAt(l, m)
}

func (l *loadedState) follow(ctx context.Context, to backup.CopyPosition) error {
	err := l.log.Follow(ctx, l.State, l.position, to)
	if err == nil && to.Index >= l.position.Index {
		l.position = to
	}
	return err
}

// reload replaces the state with the newest snapshot and the log after it. The previous state is served in the meantime. If the
// log has a gap, reload serves the state before the gap, and returns an error. It returns errNoNewerSnapshot if the current
// state includes the snapshot.
func (s *Standby) reload(ctx context.Context, m replica.Marker) (err error) {
	if m.Complete.Index == 0 {
		return errIncomplete
	}
	l := &loadedState{source: m.Source()}
	describe := func(err error) error {
		return fmt.Errorf("load the backups of cluster %.64q: %w", l.source.Cluster, err)
	}
	snapshot, err := backup.OpenBucket(ctx, s.cfg.Archive, backup.Selector{ClusterID: l.source.Cluster, Incarnation: l.source.Incarnation, MaxIndex: m.Backups.Index})
	if err != nil {
		return describe(err)
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	manifest := snapshot.Manifest()
	if s.current != nil && s.current.source.Same(l.source) {
		if applied, _ := s.current.Applied(); manifest.Index <= applied {
			return errNoNewerSnapshot
		}
	}
	if d := s.damaged; d.err != nil && d.chain == manifest.Chain && time.Since(d.time) < damagedRetry {
		return d.err
	}
	switch err := s.load(ctx, l, snapshot, m.Backups); {
	case errors.Is(err, backup.ErrGap):
		return errors.Join(describe(err), s.publishAt(l, replica.Marker{Complete: m.Complete})) // The marker's time does not apply to this state.
	case err != nil:
		if backup.IsLost(err) {
			s.damaged = damagedSnapshot{manifest.Chain, describe(err), time.Now()}
		}
		return errors.Join(describe(err), l.close())
	}
	s.cfg.Log.InfoContext(ctx, "loaded the state from the replica", "cluster", l.source.Cluster, "index", l.position.Index)
	return s.publishAt(l, m)
}

func (s *Standby) load(ctx context.Context, l *loadedState, snapshot *backup.Snapshot, to backup.CopyPosition) (err error) {
	if l.dir, err = os.MkdirTemp(filepath.Join(s.cfg.DataDir, DirName), ""); err != nil {
		return err
	}
	if l.store, err = kv.Open(l.dir, kv.Options{Room: cluster.Room(l.dir)}); err != nil {
		return err
	}
	l.log, l.position.Index = snapshot.Log(), snapshot.Manifest().Index
	if _, err := backup.Load(ctx, snapshot, l.store, backup.Target{Index: l.position.Index}, nil); err != nil {
		return err
	}
	if l.State, err = meta.Open(l.store); err != nil {
		return err
	}
	return l.follow(ctx, to)
}
