package meta

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The witness is a row outside the state hash that records Raft's index, term and configuration at a point that the state
// has reached. Raft has internal entries that the state never sees, so the applied index does not say how far the Raft
// log may be compacted; the witness does. It never decreases. Apply writes it in the same batch as the entries that it
// covers, so every checkpoint, and every state left by a power failure, has the matching configuration.

// Witness returns the Raft index, term and configuration that the state has recorded. They are zero if none were
// recorded.
func (s *State) Witness() *metav1.Witness { return proto.CloneOf(s.witness.Load()) }

// SetWitness records w, unless a later witness exists. When it returns, the witness and everything applied before the
// call are durable, so the Raft log may be compacted.
func (s *State) SetWitness(w *metav1.Witness) error {
	store, release, err := s.writeWitness(w)
	if err != nil {
		return fmt.Errorf("write witness: %w", err)
	}
	defer release()
	if err := store.Sync(); err != nil { // without the lock, so that Apply can continue
		return fmt.Errorf("write witness: %w", err)
	}
	return nil
}

// Sync makes the state that the View shows durable on this node, which Apply does not (NONGOAL-1). It is for data that a
// node needs at startup, before it can replay the log.
func (v *View) Sync() error {
	if v.err != nil {
		return v.err
	}
	return v.backing.store.Sync()
}

// writeWitness writes the witness without syncing it, and keeps the store open until release is called.
func (s *State) writeWitness(w *metav1.Witness) (_ *kv.Store, release func(), err error) {
	s.applying.Lock()
	defer s.applying.Unlock()
	v := s.View()
	if v.err != nil {
		return nil, nil, v.err
	}
	store := s.backing.store
	if w.GetIndex() > s.witness.Load().GetIndex() {
		value, err := proto.Marshal(w)
		if err == nil {
			err = store.Set(prefixKey(nil, rangeWitness), value)
		}
		if err != nil {
			v.Close()
			return nil, nil, err
		}
		s.witness.Store(proto.CloneOf(w))
	}
	return store, v.Close, nil
}

// addWitness adds the last witness of the entries to their batch and returns it. It returns nil if they have none, or if
// a later one is stored.
func (s *State) addWitness(entries []LogEntry, batch *kv.Batch) (*metav1.Witness, error) {
	for i := len(entries) - 1; i >= 0; i-- {
		w := entries[i].Witness
		if w == nil {
			continue
		}
		if w.GetIndex() <= s.witness.Load().GetIndex() {
			return nil, nil
		}
		value, err := proto.Marshal(w)
		if err != nil {
			return nil, err
		}
		return w, batch.Set(prefixKey(nil, rangeWitness), value)
	}
	return nil, nil
}
