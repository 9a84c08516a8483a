package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// choice is how an operator names a state in an archive.
type snapshotSelection struct {
	src, to, cluster string
}

// chosen is an opened snapshot and the moment that is wanted of it.
type openedSnapshot struct {
	*backup.Snapshot
	target backup.Target
	source *snapshotSource
}

// choose opens what a choice names. A snapshot that is named is meant as it is: the log behind it counts only up to --to,
// which is latest for all of it: so an older snapshot stands in for a damaged one, and nothing is lost by it.
func (a *app) openSnapshot(ctx context.Context, c *config.Config, what snapshotSelection) (*openedSnapshot, error) {
	target, err := parseRestoreTarget(what.to, time.Now())
	if err != nil {
		return nil, err
	}
	source, err := openSnapshotSource(ctx, c, what.src)
	if err != nil {
		return nil, withSnapshotExitCode(err)
	}
	snap, err := source.open(ctx, what.cluster, target)
	if err != nil {
		return nil, errors.Join(withSnapshotExitCode(err), source.close())
	}
	if source.selector.Name != "" && what.to == "" {
		target.Index = snap.Manifest().Index
	}
	return &openedSnapshot{Snapshot: snap, target: target, source: source}, nil
}

// Close lets go of the snapshot and its place.
func (c *openedSnapshot) Close() error { return errors.Join(c.Snapshot.Close(), c.source.close()) }

// load fills an empty store with the chosen state.
func (c *openedSnapshot) load(ctx context.Context, store *kv.Store, m *progress) (*backup.Loaded, error) {
	defer m.end()
	loaded, err := backup.Load(ctx, c.Snapshot, store, c.target, loadProgress(m, ""))
	return loaded, withSnapshotExitCode(err)
}

// loading shows how far a load has come, after the words that say what it is for.
func loadProgress(m *progress, purpose string) func(backup.Progress) {
	return func(p backup.Progress) {
		if p.Entries > 0 {
			m.count(purpose+"replaying the log, entries", p.Entries, 0, formatDecimal)
			return
		}
		m.count(purpose+"reading the snapshot", p.Rows, p.Size, units.Bytes)
	}
}

// coded gives errors of an archive their exit codes.
func withSnapshotExitCode(err error) error {
	if errors.Is(err, backup.ErrNoSnapshot) || errors.Is(err, backup.ErrUnreached) || errors.Is(err, os.ErrNotExist) {
		return &exitError{exitNotFound, err}
	}
	return err
}

// looking is a state that was loaded to be looked at, in a folder for the time being.
type temporaryState struct {
	*backup.Loaded
	*meta.State
	store *kv.Store
	dir   string
}

// look loads a choice into a folder below $TMPDIR. The state takes the disk there that it takes on a node.
func (a *app) loadTemporary(ctx context.Context, c *config.Config, what snapshotSelection) (_ *temporaryState, err error) {
	from, err := a.openSnapshot(ctx, c, what)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	return a.unpackTemporary(ctx, from)
}

func (a *app) unpackTemporary(ctx context.Context, from *openedSnapshot) (_ *temporaryState, err error) {
	l := &temporaryState{}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.Close())
		}
	}()
	if l.dir, err = os.MkdirTemp("", "pontoon-snapshot-"); err != nil {
		return nil, fmt.Errorf("create a temporary directory for the metadata (set $TMPDIR to use another location): %w", err)
	}
	if l.store, err = kv.Open(l.dir, kv.Options{Room: cluster.Room(l.dir)}); err != nil {
		return nil, err
	}
	if l.Loaded, err = from.load(ctx, l.store, a.startProgress()); err != nil {
		return nil, err
	}
	l.State, err = meta.Open(l.store)
	return l, err
}

// Close removes the folder.
func (l *temporaryState) Close() error {
	var errs []error
	if l.State != nil {
		errs = append(errs, l.State.Close())
	}
	if l.store != nil {
		errs = append(errs, l.store.Close())
	}
	if l.dir != "" {
		errs = append(errs, os.RemoveAll(l.dir))
	}
	return errors.Join(errs...)
}

// stateOf names a state for JSON.
type stateSummary struct {
	Cluster     string    `json:"cluster"`
	Name        string    `json:"name"`
	Epoch       string    `json:"epoch"`
	Incarnation uint64    `json:"incarnation"`
	Index       uint64    `json:"index"`
	Time        time.Time `json:"time"`
	// Snapshot is the index of the snapshot, Replayed how many entries of the log were added.
	Snapshot uint64 `json:"snapshot"`
	Replayed int64  `json:"replayed"`
}

func summarizeState(l *backup.Loaded) stateSummary {
	return stateSummary{l.System.GetClusterId(), l.System.GetName(), l.System.GetEpoch(), l.System.GetIncarnation(), l.Index,
		time.Unix(0, l.WallTime).UTC(), l.Snapshot.Index, l.Replayed}
}

// stamp is a wall time of a state for people.
func formatWallTime(wall int64) string { return time.Unix(0, wall).UTC().Format(time.RFC3339) }
