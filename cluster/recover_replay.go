package cluster

import (
	"errors"
	"fmt"
	"os"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ErrNotReplayed means that Replay could not use the backup, and has changed nothing.
var ErrNotReplayed = errors.New("the backup was not replayed")

// System returns the system row of the node's state.
func (r *Recovery) System() (*metav1.System, error) { return systemOf(r.state) }

// Replay replaces the node's state and log with a backup, if that has entries which the log lacks. A backup has only committed
// entries, so it overrides a conflicting end of the log. load fills an empty store. Call Replay before Recover.
//
// The steps are those of installing a snapshot, so the next start completes or discards an interrupted Replay.
func (r *Recovery) Replay(load func(*kv.Store) error) error {
	path := r.stores.Stage()
	store, err := kv.Open(path, kv.Options{Room: Room(r.dir.path)})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotReplayed, err)
	}
	w, err := r.stage(store, load)
	if err != nil {
		return errors.Join(fmt.Errorf("%w: %w", ErrNotReplayed, err), store.Close(), os.RemoveAll(path))
	}
	if w.GetIndex() <= r.Applied || r.logs.Continues(w) {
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
	return r.loadStanding()
}

// stage fills store, and makes it a durable snapshot with this node's Raft configuration.
func (r *Recovery) stage(store *kv.Store, load func(*kv.Store) error) (_ *metav1.Witness, err error) {
	if err := load(store); err != nil {
		return nil, err
	}
	staged, err := meta.Open(store)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, staged.Close()) }()
	log, err := r.summarizeLog()
	if err != nil {
		return nil, err
	}
	index, term := staged.Applied()
	w := &metav1.Witness{
		Index: index, Term: term,
		Configuration: raft.EncodeConfiguration(log.configuration), ConfigurationIndex: min(log.configIndex, index),
	}
	return w, staged.SetWitness(w)
}
