package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// snapshotSelection holds the argument SRC and the flags --to and --cluster, which select a state in a backup.
type snapshotSelection struct {
	src, to, cluster string
	// unattended is true in a start script, where nobody can choose among several clusters.
	unattended bool
	// forRestore allows reading a damaged file from the replica or another region, and forbids guessing among recovered clusters.
	forRestore bool
	// useCopies only allows that read.
	useCopies bool
	// ignoreRecovered is the flag --ignore-recovered.
	ignoreRecovered bool
}

// choosesRecovery reports whether --cluster names a recovered cluster's own backups, which the replica does not have.
func (s snapshotSelection) choosesRecovery() bool { return backup.ClusterOf(s.cluster) != s.cluster }

// openedSnapshot is an open snapshot, and the point in time up to which its log is replayed.
type openedSnapshot struct {
	*backup.Snapshot
	target backup.Target
	source *snapshotSource
}

// openSnapshot opens the selected snapshot. If the snapshot is selected by name, its log is replayed only if --to is
// given. With --to latest, an older snapshot can therefore replace a damaged one without losing data.
func (a *app) openSnapshot(ctx context.Context, c *config.Config, selection snapshotSelection) (*openedSnapshot, error) {
	target, err := parseRestoreTarget(selection.to, time.Now())
	if err != nil {
		return nil, err
	}
	keys, err := a.backupKeys(c.BackupEncryption)
	if err != nil {
		return nil, err
	}
	source, err := openSnapshotSource(ctx, c, selection.src)
	if err != nil {
		return nil, withSnapshotExitCode(err)
	}
	if (selection.forRestore || selection.useCopies) && isConfiguredSource(selection.src) {
		source.addCopies(ctx, c)
	}
	source.decryptWith(a.warnOfPlain(keys))
	snap, err := source.open(ctx, selection, target)
	if backup.IsLost(err) {
		err = withReplicaAdvice(c, selection.src, err)
	}
	if err != nil {
		return nil, errors.Join(withSnapshotExitCode(err), source.close())
	}
	if source.selector.Name != "" && selection.to == "" {
		target.Index = snap.Manifest().Index
	}
	opened := &openedSnapshot{Snapshot: snap, target: target, source: source}
	if err := snap.CheckLogKey(ctx, target); err != nil {
		return nil, errors.Join(err, opened.Close())
	}
	lineage, err := snap.Lineage(ctx)
	if err == nil {
		err = errors.Join(snap.CheckGuestTarget(target), a.checkRecoveries(lineage, selection))
	}
	if err != nil {
		return nil, errors.Join(err, opened.Close())
	}
	return opened, nil
}

// checkRecoveries makes the operator of a restore choose if a recovered cluster with changes may have been a drill. Other commands warn.
func (a *app) checkRecoveries(lineage backup.Lineage, selection snapshotSelection) error {
	if len(lineage.Undecided) == 0 {
		return nil
	}
	const cause = "a recovered cluster may have changes of its own, but has not taken ownership, so it may have been a drill"
	if !selection.forRestore {
		_, _ = fmt.Fprintf(a.err, "warning: %s: %s\n", cause, strings.Join(lineage.Undecided, ", "))
		return nil
	}
	choices := []string{"`--ignore-recovered` restores the original, and loses the changes since the recovery"}
	for _, id := range lineage.Undecided {
		choice := fmt.Sprintf("`--cluster %s` restores the recovery of %s", id, formatWallTime(meta.LifeWallTime(id)))
		if slices.Contains(lineage.Diverged, id) {
			choice += ", and may lose the original's changes up to " + formatWallTime(lineage.OwnerEnd)
		}
		choices = append(choices, choice)
	}
	return &exitError{exitConflict, fmt.Errorf("%s. Repeat the command with one flag: %s", cause, strings.Join(choices, "; "))}
}

// Close closes the snapshot and its backup location.
func (s *openedSnapshot) Close() error { return errors.Join(s.Snapshot.Close(), s.source.close()) }

// load loads the selected state into an empty store.
func (s *openedSnapshot) load(ctx context.Context, store *kv.Store, line *progress) (*backup.Loaded, error) {
	defer line.end()
	loaded, err := backup.Load(ctx, s.Snapshot, store, s.target, loadProgress(line, ""))
	return loaded, withSnapshotExitCode(err)
}

// loadProgress returns a function that shows the progress of a load, prefixed with purpose.
func loadProgress(line *progress, purpose string) func(backup.Progress) {
	return func(p backup.Progress) {
		if p.Entries > 0 {
			line.count(purpose+"replaying the log, entries", p.Entries, 0, formatDecimal)
			return
		}
		line.count(purpose+"reading the backup", p.Rows, p.Size, units.Bytes)
	}
}

// withSnapshotExitCode attaches exitNotFound to err if it reports a snapshot or point in time that does not exist.
func withSnapshotExitCode(err error) error {
	if errors.Is(err, backup.ErrNoSnapshot) || errors.Is(err, backup.ErrUnreached) || errors.Is(err, os.ErrNotExist) {
		return &exitError{exitNotFound, err}
	}
	return err
}

// temporaryState is a snapshot that was loaded into a temporary directory for reading.
type temporaryState struct {
	*backup.Loaded
	*meta.State
	store *kv.Store
	dir   string
}

// loadTemporary loads the selected state into a directory under $TMPDIR. It needs as much disk space as the state does on
// a node.
func (a *app) loadTemporary(ctx context.Context, c *config.Config, selection snapshotSelection) (_ *temporaryState, err error) {
	from, err := a.openSnapshot(ctx, c, selection)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	return a.unpackTemporary(ctx, from)
}

func (a *app) unpackTemporary(ctx context.Context, from *openedSnapshot) (_ *temporaryState, err error) {
	state := &temporaryState{}
	defer func() {
		if err != nil {
			err = errors.Join(err, state.Close())
		}
	}()
	if state.dir, err = os.MkdirTemp("", "pontoon-snapshot-"); err != nil {
		return nil, fmt.Errorf("create a temporary directory for the metadata (set $TMPDIR to use another location): %w", err)
	}
	if state.store, err = kv.Open(state.dir, kv.Options{Room: cluster.Room(state.dir)}); err != nil {
		return nil, err
	}
	if state.Loaded, err = from.load(ctx, state.store, a.startProgress()); err != nil {
		return nil, err
	}
	state.State, err = meta.Open(state.store)
	return state, err
}

// edit closes the state while fn changes its store.
func (s *temporaryState) edit(fn func(*kv.Store) error) error {
	err := s.State.Close()
	s.State = nil
	if err == nil {
		err = fn(s.store)
	}
	if err == nil {
		s.State, err = meta.Open(s.store)
	}
	return err
}

// Close closes the state and removes its directory.
func (s *temporaryState) Close() error {
	var errs []error
	if s.State != nil {
		errs = append(errs, s.State.Close())
	}
	if s.store != nil {
		errs = append(errs, s.store.Close())
	}
	if s.dir != "" {
		errs = append(errs, os.RemoveAll(s.dir))
	}
	return errors.Join(errs...)
}

// stateSummary is the JSON form of the identity of a loaded state.
type stateSummary struct {
	Cluster     string    `json:"cluster"`
	Name        string    `json:"name"`
	Epoch       string    `json:"epoch"`
	Incarnation uint64    `json:"incarnation"`
	Index       uint64    `json:"index"`
	Time        time.Time `json:"time"`
	// Snapshot is the index of the snapshot. Replayed is the number of log entries that were applied after it.
	Snapshot uint64 `json:"snapshot"`
	Replayed int64  `json:"replayed"`
}

func summarizeState(l *backup.Loaded) stateSummary {
	return stateSummary{l.System.GetClusterId(), l.System.GetName(), l.System.GetEpoch(), l.System.GetIncarnation(), l.Index,
		time.Unix(0, l.WallTime).UTC(), l.Snapshot.Index, l.Replayed}
}

// formatWallTime formats nanoseconds since the Unix epoch as a time in UTC.
func formatWallTime(wall int64) string { return time.Unix(0, wall).UTC().Format(time.RFC3339) }
