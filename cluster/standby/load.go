package standby

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

// minDamagedRetry and maxDamagedRetry limit how long a damaged snapshot is not read again. The primary site may repair it.
const minDamagedRetry, maxDamagedRetry = 15 * time.Second, 10 * time.Minute

// maxOlderSnapshots limits the snapshots that are tried instead of a damaged one.
const maxOlderSnapshots = 2

var errNoNewerSnapshot = errors.New("the replica has no newer backup")

// damagedSnapshot is a snapshot, identified by its hash chain, with the error of loading it and the time of the next attempt.
type damagedSnapshot struct {
	chain string
	err   error
	retry time.Time
}

// advance brings the state to the marker's position. It loads a snapshot at the start, to pass a gap in the log, and if the
// cluster has been recovered or restored.
func (s *Standby) advance(ctx context.Context, m replica.Marker) error {
	l := s.current
	if l == nil || !l.source.Same(m.Source()) || l.position.Index < m.Backups.Base {
		err := s.reload(ctx, m, false)
		if s.current == nil && backup.IsLost(err) {
			return s.fallBack(ctx, m, err)
		}
		if !errors.Is(err, errNoNewerSnapshot) {
			return err
		}
	}
	if l.isAhead(m) {
		if m.Log.Time.After(s.asOf) && m.Complete.Index > 0 { // The primary site has been rolled back too, and continues from there.
			return s.reload(ctx, m, true)
		}
		return nil // The state keeps its revocations, and ages until the replica has caught up.
	}
	followCtx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()
	err := l.follow(followCtx, m.Backups)
	switch {
	case errors.Is(err, backup.ErrAltered):
		return errors.Join(err, s.publish(nil, nil, time.Time{}))
	case errors.Is(err, backup.ErrGap):
		// After the marker's ID has changed, the log may be intact but belong to another history.
		reloadErr := s.reload(ctx, m, l.markerID != m.ID)
		gapRemains := errors.Is(reloadErr, errNoNewerSnapshot) || backup.IsLost(reloadErr)
		if s.current != l || !gapRemains {
			return reloadErr
		}
		l.markerID = m.ID
		return errors.Join(err, s.publishAt(l, replica.Marker{Complete: m.Complete, Log: replica.Moment{Time: s.asOf}}))
	case errors.Is(err, crypt.ErrNoKey): // A segment with a damaged header looks the same, and a newer snapshot passes it.
		if reloadErr := s.reload(ctx, m, false); s.current != l {
			return reloadErr
		}
		return err
	case err != nil:
		return err
	}
	return s.publishAt(l, m)
}

// isAhead reports whether the state has log entries that the replica no longer has.
func (l *loadedState) isAhead(m replica.Marker) bool {
	return l != nil && l.source.Same(m.Source()) && l.position.Index > m.Backups.Index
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
// state includes the snapshot, unless the replica may have diverged from that state. It then accepts no gap.
func (s *Standby) reload(ctx context.Context, m replica.Marker, diverged bool) (err error) {
	if m.Complete.Index == 0 {
		return errIncomplete
	}
	l := &loadedState{source: m.Source(), markerID: m.ID}
	describe := func(err error) error {
		return fmt.Errorf("load the backups of cluster %.64q: %w", l.source.Cluster, err)
	}
	selector := backup.Selector{ClusterID: l.source.Cluster, Incarnation: l.source.Incarnation, MaxIndex: m.Backups.Index}
	snapshot, err := backup.OpenBucket(ctx, s.cfg.Archive, selector)
	if err != nil {
		return describe(err)
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	manifest := snapshot.Manifest()
	older := false
	if s.current != nil && s.current.source.Same(l.source) {
		applied, _ := s.current.Applied()
		older = manifest.Index <= applied
	}
	if older && !diverged {
		return errNoNewerSnapshot
	}
	if d := s.damaged; d.err != nil && d.chain == manifest.Chain && time.Now().Before(d.retry) {
		return d.err
	}
	began := time.Now()
	switch err := s.load(ctx, l, snapshot, m.Backups); {
	case errors.Is(err, backup.ErrGap) && !older:
		// The marker's time does not apply to this state.
		return errors.Join(describe(err), s.publishAt(l, replica.Marker{Complete: m.Complete}))
	case err != nil:
		if backup.IsLost(err) {
			s.damaged = damagedSnapshot{manifest.Chain, describe(err), retryTime(began)}
		}
		return errors.Join(describe(err), l.close())
	}
	s.cfg.Log.InfoContext(ctx, "loaded the state from the replica", "cluster", l.source.Cluster, "index", l.position.Index)
	return s.publishAt(l, m)
}

// retryTime returns when to repeat an attempt that has just failed on damaged backups.
func retryTime(began time.Time) time.Time {
	return time.Now().Add(min(max(minDamagedRetry, idleFactor*time.Since(began)), maxDamagedRetry))
}

// fallBack loads the first state from an older snapshot, after the newest has failed with cause. It accepts no gap in the log,
// so it loses no change. It returns cause if no snapshot can be used.
func (s *Standby) fallBack(ctx context.Context, m replica.Marker, cause error) error {
	began, source := time.Now(), m.Source()
	if began.Before(s.nextFallBack) {
		return cause
	}
	all, err := backup.List(ctx, s.cfg.Archive, source.Cluster)
	if err != nil {
		return errors.Join(cause, err)
	}
	all = slices.DeleteFunc(all, func(b backup.Stored) bool {
		return !b.Complete || b.Incarnation != source.Incarnation || b.Index > m.Backups.Index
	})
	slices.Reverse(all)
	for i := 1; i < len(all) && i <= maxOlderSnapshots; i++ {
		l := &loadedState{source: source, markerID: m.ID}
		snapshot, err := backup.OpenStored(ctx, s.cfg.Archive, all[i].Place)
		if err == nil {
			err = errors.Join(s.load(ctx, l, snapshot, m.Backups), snapshot.Close())
		}
		if err == nil {
			s.cfg.Log.WarnContext(ctx, "loaded the state from an older backup and the log", "snapshot", all[i].Folder, "error", cause)
			return s.publishAt(l, m)
		}
		err = errors.Join(err, l.close())
		s.cfg.Log.WarnContext(ctx, "cannot use an older backup", "snapshot", all[i].Folder, "error", err)
	}
	s.nextFallBack = retryTime(began)
	return cause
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

// progressArchive reports each read as progress, because loading a large state takes minutes.
type progressArchive struct{ blobs.Archive }

func (a progressArchive) Get(ctx context.Context, name string) ([]byte, error) {
	health.Allow(ctx, time.Minute)
	return a.Archive.Get(ctx, name)
}
