package state

import (
	"errors"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The witness is updated after this many entries or bytes, which roughly limits how much a restart replays.
const (
	witnessEvery = 1024
	witnessBytes = 8 << 20
)

// FSM implements raft.BatchingFSM by applying committed entries to the state. A storage error is not a command result:
// the first one stops the node (META-2), and nothing is applied after it.
type FSM struct {
	state  Applier
	fail   func(error)
	broken atomic.Pointer[error]
	// lastWitness is the last witness passed to Apply. Only Raft's FSM goroutine uses it.
	lastWitness *metav1.Witness
	// bytesSinceWitness is the size of the entries after lastWitness.
	bytesSinceWitness int
	// applying, if not nil, is signaled for each batch.
	applying chan<- struct{}
}

// NewFSM returns an FSM for a state whose latest witness is seen. It calls fail with the first error, and signals
// applying for each batch without blocking.
func NewFSM(state Applier, seen *metav1.Witness, fail func(error), applying chan<- struct{}) *FSM {
	return &FSM{state: state, fail: fail, lastWitness: seen, applying: applying}
}

// Applier applies committed entries. meta.State implements it.
type Applier interface {
	Apply([]meta.LogEntry) ([][]*metav1.Result, error)
}

// ApplyBatch applies entries and returns a []*metav1.Result for each, or an error if the node is stopping after a
// failure.
func (f *FSM) ApplyBatch(logs []*raft.Log) []any {
	pace.Signal(f.applying)
	responses := make([]any, len(logs))
	if err := f.apply(logs, responses); err != nil {
		if f.broken.CompareAndSwap(nil, &err) {
			f.fail(err)
		}
		for i := range responses {
			responses[i] = err
		}
	}
	return responses
}

func (f *FSM) apply(logs []*raft.Log, responses []any) error {
	if err := f.broken.Load(); err != nil {
		return *err
	}
	entries := make([]meta.LogEntry, len(logs))
	for i, l := range logs {
		entries[i] = meta.LogEntry{Index: l.Index, Term: l.Term}
		if l.Type == raft.LogCommand { // a configuration entry only advances the applied index
			entries[i].Data = l.Data
		}
	}
	next := f.nextWitness(logs)
	entries[len(entries)-1].Witness = next
	results, err := f.state.Apply(entries)
	for i := range results {
		responses[i] = results[i]
	}
	if err == nil && next != nil {
		f.lastWitness, f.bytesSinceWitness = next, 0
	}
	return err
}

// nextWitness returns the witness to store with a batch, or nil if none is due. One is due periodically and with every
// configuration change. Storing it in the same batch ensures that a crash cannot separate a witness from its entries, or
// a configuration from its witness.
func (f *FSM) nextWitness(logs []*raft.Log) *metav1.Witness {
	last := logs[len(logs)-1]
	next, changed := &metav1.Witness{Index: last.Index, Term: last.Term,
		Configuration: f.lastWitness.GetConfiguration(), ConfigurationIndex: f.lastWitness.GetConfigurationIndex()}, false
	for _, l := range logs {
		f.bytesSinceWitness += len(l.Data)
		if l.Type == raft.LogConfiguration {
			next.Configuration, next.ConfigurationIndex, changed = l.Data, l.Index, true
		}
	}
	due := changed || f.bytesSinceWitness >= witnessBytes || last.Index >= f.lastWitness.GetIndex()+witnessEvery
	if !due || last.Index <= f.lastWitness.GetIndex() || len(next.Configuration) == 0 {
		return nil
	}
	return next
}

// Apply implements raft.FSM. Raft calls ApplyBatch instead.
func (f *FSM) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// Snapshot returns a placeholder for the live state. Raft determines the snapshot's index on the same goroutine, so the
// state contains all entries up to that index.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	if err := f.broken.Load(); err != nil {
		return nil, *err
	}
	return liveSnapshot{}, nil
}

// Restore always fails, because the node installs snapshots without Raft.
func (f *FSM) Restore(r io.ReadCloser) error {
	return errors.Join(errors.New("raft must not restore a snapshot: the node installs it"), r.Close())
}
