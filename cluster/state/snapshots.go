package state

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// witnessStore is the part of meta.State that snapshotStore needs.
type witnessStore interface {
	Witness() *metav1.Witness
	SetWitness(*metav1.Witness) error
}

// snapshotStore implements raft.SnapshotStore, with the live state as the snapshot. List returns the witness, Create
// updates it, and Open returns a checkpoint to send. Staged stores are never listed.
type snapshotStore struct {
	state witnessStore
	// open returns a checkpoint of the state with its index, term and configuration.
	open func() (*raft.SnapshotMeta, io.ReadCloser, error)
	fail func(error)
}

// NewSnapshots returns a raft.SnapshotStore for a state. open returns a checkpoint of the state, and fail is called if a
// new witness cannot be stored durably.
func NewSnapshots(state witnessStore, open func() (*raft.SnapshotMeta, io.ReadCloser, error), fail func(error)) raft.SnapshotStore {
	return &snapshotStore{state: state, open: open, fail: fail}
}

// snapshotID is the ID of the only snapshot.
const snapshotID = "state"

// List returns the witness as the only snapshot, or nothing if the state has no witness.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	w := s.state.Witness()
	if w.GetIndex() == 0 {
		return nil, nil
	}
	return []*raft.SnapshotMeta{metaOf(w)}, nil
}

func metaOf(w *metav1.Witness) *raft.SnapshotMeta {
	return &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: snapshotID, Index: w.GetIndex(), Term: w.GetTerm(),
		Configuration: raft.DecodeConfiguration(w.GetConfiguration()), ConfigurationIndex: w.GetConfigurationIndex(),
	}
}

// Create durably records that the state contains all entries up to index, which Raft has already applied. Raft compacts
// the log only afterwards, so the log never starts later than right after the witness.
func (s *snapshotStore) Create(
	_ raft.SnapshotVersion, index, term uint64, c raft.Configuration, configIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	w := &metav1.Witness{Index: index, Term: term, Configuration: raft.EncodeConfiguration(c), ConfigurationIndex: configIndex}
	if err := s.state.SetWitness(w); err != nil {
		err = fmt.Errorf("compact the log up to %d: %w", index, err)
		s.fail(err)
		return nil, err
	}
	return witnessSink{}, nil
}

// Open returns a checkpoint, which may be newer than the snapshot returned by List. Raft uses the metadata returned here.
func (s *snapshotStore) Open(string) (*raft.SnapshotMeta, io.ReadCloser, error) { return s.open() }

// witnessSink is a raft.SnapshotSink that accepts no data, because the live state already holds it.
type witnessSink struct{}

func (witnessSink) ID() string    { return snapshotID }
func (witnessSink) Close() error  { return nil }
func (witnessSink) Cancel() error { return nil }
func (witnessSink) Write([]byte) (int, error) {
	return 0, errors.New("the live state is the snapshot: nothing is written to it")
}

// liveSnapshot is a raft.FSMSnapshot with nothing to persist.
type liveSnapshot struct{}

func (liveSnapshot) Persist(raft.SnapshotSink) error { return nil }
func (liveSnapshot) Release()                        {}
