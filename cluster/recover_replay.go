package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ErrNotReplayed means that Replay could not use the backup, and has changed nothing.
var ErrNotReplayed = errors.New("the backup was not replayed")

// System returns the system row of the node's state. A state that has none yet is in the first incarnation.
func (r *Recovery) System() (*metav1.System, error) {
	system, err := systemOf(r.state)
	if err != nil && meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return &metav1.System{ClusterId: r.ClusterID, Incarnation: 1}, nil
	}
	return system, err
}

// Replay replaces the node's state and log with a backup, if that has entries which the log lacks. It overwrites only entries
// that Raft would have overwritten. load fills an empty store, and segments are those that overlap the end of the log.
// Call Replay before Recover.
//
// The steps are those of installing a snapshot, so the next start completes or discards an interrupted Replay.
func (r *Recovery) Replay(load func(*kv.Store) error, segments ArchivedSegments) error {
	path := r.stores.Stage()
	store, err := kv.Open(path, kv.Options{Room: Room(r.dir.path)})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotReplayed, err)
	}
	var plan replayPlan
	w, archived, err := r.stage(store, load)
	if err == nil {
		plan, err = r.planReplay(w, archived, segments)
	}
	if err == nil && plan.needed {
		err = r.keepCopy()
	}
	if err != nil {
		return errors.Join(fmt.Errorf("%w: %w", ErrNotReplayed, err), store.Close(), os.RemoveAll(path))
	}
	if !plan.needed {
		return errors.Join(store.Close(), os.RemoveAll(path))
	}
	if err := r.logs.SetUint64([]byte(raftlog.TermKey), max(r.term, w.GetTerm())); err != nil {
		return errors.Join(fmt.Errorf("raise the term: %w", err), store.Close())
	}
	if err := r.stores.Point(path); err != nil {
		return errors.Join(fmt.Errorf("write the state pointer: %w", err), store.Close())
	}
	retired := r.stores.Move(path, store)
	if err := r.state.Swap(store, false, retired); err != nil {
		return err
	}
	if err := raftlog.Mend(r.logs, w, r.applied()); err != nil {
		return err
	}
	if plan.conflict > 0 {
		r.DiscardedFrom, r.DiscardedThrough = plan.conflict, plan.end
	}
	return r.loadStanding()
}

// keepCopy saves the state and the log. Without timelines, nothing proves that the backup has the same history.
func (r *Recovery) keepCopy() error {
	dir, err := os.MkdirTemp(r.dir.path, "before-replay-")
	if err != nil {
		return fmt.Errorf("save the state and the log: %w", err)
	}
	err = errors.Join(
		r.state.Checkpoint(filepath.Join(dir, state.FirstStore)),
		os.CopyFS(filepath.Join(dir, "raft"), os.DirFS(filepath.Join(r.dir.path, "raft"))),
		os.Link(filepath.Join(r.dir.path, "node.json"), filepath.Join(dir, "node.json")),
		filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error { return errors.Join(err, disk.SyncFolder(path)) }),
	)
	if err != nil {
		return errors.Join(fmt.Errorf("save the state and the log: %w", err), os.RemoveAll(dir))
	}
	r.Kept = append(r.Kept, dir)
	return nil
}

// stage fills store, and makes it a durable snapshot with this node's Raft configuration.
func (r *Recovery) stage(store *kv.Store, load func(*kv.Store) error) (_ *metav1.Witness, _ timelines, err error) {
	if err := load(store); err != nil {
		return nil, nil, err
	}
	staged, err := meta.Open(store)
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, staged.Close()) }()
	log, err := r.summarizeLog()
	if err != nil {
		return nil, nil, err
	}
	index, term := staged.Applied()
	w := &metav1.Witness{
		Index: index, Term: term,
		Configuration: raft.EncodeConfiguration(log.configuration), ConfigurationIndex: min(log.configIndex, index),
	}
	_, archived, err := readTimelines(staged)
	return w, archived, errors.Join(err, staged.SetWitness(w))
}

// Clock returns the index, wall time and time of the last revocation that the state will have once its log is applied. It omits
// a recovery that has not been applied. isRevocation recognizes the entries that revoke access by their wall time.
func (r *Recovery) Clock(isRevocation func(wall int64) bool) (*metav1.Clock, error) {
	applied, _, err := readTimelines(r.state)
	if err != nil {
		return nil, err
	}
	end, continued, err := r.findRecovery()
	if err != nil {
		return nil, err
	}
	if continued {
		end = r.LastIndex
	}
	clock := &metav1.Clock{Index: end, WallTime: applied.GetWallTime(), RevokedWallTime: applied.GetRevokedWallTime()}
	for index := r.Applied + 1; index <= end; index++ {
		_, entry, err := r.readEntry(index)
		if err != nil {
			return nil, err
		}
		wall := entry.GetWallTime()
		clock.WallTime = max(clock.GetWallTime(), wall)
		if isRevocation(wall) {
			clock.RevokedWallTime = max(clock.GetRevokedWallTime(), wall)
		}
	}
	return clock, nil
}
