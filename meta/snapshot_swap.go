package meta

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Swap switches the state to another store. It rejects a store with a lower index unless allowOlder is true. New Views
// read the new store, and callers of Wait return if it has reached their index. Open Views stay valid. The goroutine that
// closes the last of them calls retired, and only then may the old store be closed. The caller closes both stores.
func (s *State) Swap(store *kv.Store, allowOlder bool, retired func()) error {
	s.applying.Lock()
	defer s.applying.Unlock()
	if s.isClosed() {
		return ErrClosed
	}
	next := &backingStore{store: store}
	m, w, err := load(next)
	if err != nil {
		return fmt.Errorf("swap state: %w", err)
	}
	if at := s.latest.Load().index; m.index < at && !allowOlder {
		behind := fmt.Errorf("swap state: the new state is at index %d, and the current state at %d: reads would go back in time",
			m.index, at)
		return errors.Join(behind, m.snap.Close())
	}
	old := s.backing
	s.mu.Lock()
	old.retired = retired
	s.mu.Unlock()
	s.backing = next
	s.witness.Store(w)
	return s.publish(m)
}

// Checkpoint writes a durable copy of the state to dir, which must not exist, using hard links. It does not block Apply,
// so the copy may include a prefix of the entries that are applied meanwhile. Call Seal on the copy before it is used.
func (s *State) Checkpoint(dir string) error {
	v := s.View()
	defer v.Close()
	if v.err != nil {
		return v.err
	}
	return v.backing.store.Checkpoint(dir)
}

// Seal turns a checkpoint into a Raft snapshot. It updates the witness to cover what the checkpoint has applied, so that
// the index, term and configuration reported to Raft match the rows. It returns that witness.
func Seal(store *kv.Store) (*metav1.Witness, error) {
	r := rows{src: kvSource{store}}
	var applied metav1.Applied
	w := &metav1.Witness{}
	r.read(prefixKey(nil, rangeApplied), &applied)
	r.read(prefixKey(nil, rangeWitness), w)
	if r.err != nil {
		return nil, fmt.Errorf("seal checkpoint: %w", r.err)
	}
	if len(w.GetConfiguration()) == 0 {
		return nil, errors.New("seal checkpoint: the state has no Raft configuration yet")
	}
	// The witness may be ahead of the applied index because of Raft's internal entries, which the state never sees.
	if w.GetIndex() < applied.GetIndex() {
		w.Index, w.Term = applied.GetIndex(), applied.GetTerm()
	}
	value, err := proto.Marshal(w)
	if err != nil {
		return nil, fmt.Errorf("seal checkpoint: %w", err)
	}
	if err := errors.Join(store.Set(prefixKey(nil, rangeWitness), value), store.Sync()); err != nil {
		return nil, fmt.Errorf("seal checkpoint: %w", err)
	}
	return w, nil
}
