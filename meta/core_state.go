package meta

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ErrClosed is returned by a State after Close.
var ErrClosed = errors.New("state is closed")

// State is the replicated state on one node. Apply writes it and Views read it. All methods are safe for concurrent use.
type State struct {
	// latest is the same as current, for readers that need no rows and take no lock.
	latest atomic.Pointer[readSnapshot]
	panics atomic.Uint64
	// execute applies one command. It is a field so that a test can replace it with a faulty version.
	execute func(*txn, *metav1.Command) (*metav1.Result, error)

	// applying is held by the writers: Apply, SetWitness and Swap. It guards backing and orders the writes of the
	// witness.
	applying sync.Mutex
	backing  *backingStore
	// witness caches the witness row.
	witness atomic.Pointer[metav1.Witness]

	// mu guards the fields below, and the refs of every readSnapshot.
	mu      sync.Mutex
	current *readSnapshot
	waiters []*waiter
	closed  bool
	// drained is closed when the State and all its Views are closed.
	drained chan struct{}
}

// backingStore is the store that holds the state, or held it before a Swap.
type backingStore struct {
	store    *kv.Store
	cache    rowCache
	recent   recentHashes
	overview overviewCache
	images   imageJournal
	// openSnapshots counts the open readSnapshot values. It is guarded by State.mu.
	openSnapshots int
	// retired is called when the last snapshot of a replaced store is closed. It is nil for the current store.
	retired func()
}

type waiter struct {
	index uint64
	// done is closed by Apply once index is applied, or by Close.
	done chan struct{}
}

// Open opens the state in store. An empty store holds the state at index 0. The caller must close the State and then the
// store.
func Open(store *kv.Store) (*State, error) {
	s := &State{execute: (*txn).execute, backing: &backingStore{store: store}, drained: make(chan struct{})}
	m, w, err := load(s.backing)
	if err != nil {
		return nil, fmt.Errorf("open state: %w", err)
	}
	s.current = m
	s.latest.Store(m)
	s.witness.Store(w)
	return s, nil
}

// load returns a snapshot of a store's current state, and its witness.
func load(backing *backingStore) (*readSnapshot, *metav1.Witness, error) {
	snap, err := backing.store.Snapshot()
	if err != nil {
		return nil, nil, err
	}
	backing.openSnapshots++
	m, w := &readSnapshot{snap: snap, backing: backing, refs: 1, clock: &metav1.Clock{}, system: &metav1.System{}}, &metav1.Witness{}
	r := rows{src: kvSource{snap}}
	var applied metav1.Applied
	var chain metav1.Chain
	r.read(prefixKey(nil, rangeApplied), &applied)
	r.read(prefixKey(nil, rangeClock), m.clock)
	r.read(prefixKey(nil, rangeSystem), m.system)
	r.read(prefixKey(nil, rangeChain), &chain)
	r.read(prefixKey(nil, rangeWitness), w)
	m.system, m.rules, m.verdicts = r.decodeAt(m.system.GetVersion())
	m.index, m.term = applied.GetIndex(), applied.GetTerm()
	copy(m.head[:], chain.GetSha256())
	backing.recent.add(m.index, m.head)
	if r.has(prefixKey(nil, rangeRestoring)) {
		r.fail(ErrUnrestored)
	}
	if r.err != nil {
		return nil, nil, errors.Join(r.err, snap.Close())
	}
	if v := m.system.GetVersion(); v > NewestVersion {
		return nil, nil, errors.Join(fmt.Errorf("cluster version %d: %w", v, ErrFormat), snap.Close())
	}
	return m, w, nil
}

// Close closes the state. Calls of Wait and new Views return ErrClosed. Open Views stay valid until they are closed, and
// the store may be closed after the last of them (see Unviewed).
func (s *State) Close() error {
	s.applying.Lock()
	defer s.applying.Unlock()
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	waiters := s.waiters
	s.waiters = nil
	end := s.dropLocked(s.current)
	s.mu.Unlock()
	for _, w := range waiters {
		close(w.done)
	}
	return end()
}

// Unviewed returns a channel that is closed when the State and all its Views are closed. The store may then be closed.
func (s *State) Unviewed() <-chan struct{} { return s.drained }

func (s *State) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed
}

// Applied returns the index and term of the last applied log entry.
func (s *State) Applied() (index, term uint64) {
	m := s.latest.Load()
	return m.index, m.term
}

// Panics returns the number of commands that have panicked since Open. Any increase should raise an alert (META-2).
func (s *State) Panics() uint64 { return s.panics.Load() }

// View returns a view of the current state. The caller must close it promptly.
func (s *State) View() *View {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return &View{rawView: rawView{rows{err: ErrClosed}}, readSnapshot: s.current}
	}
	s.current.refs++
	v := &View{readSnapshot: s.current, state: s}
	v.rows = rows{src: kvSource{s.current.snap}, key: v.keys[:0], cache: &s.current.backing.cache, cacheIndex: s.current.index}
	v.decoder = viewDecoder(v.system)
	return v
}

// release drops a View's reference to a snapshot.
func (s *State) release(m *readSnapshot) {
	s.mu.Lock()
	end := s.dropLocked(m)
	s.mu.Unlock()
	// A snapshot is read-only, so a failure to close it loses nothing.
	_ = end()
}

// dropLocked drops one reference to a snapshot. The caller must call the returned function after releasing mu.
func (s *State) dropLocked(m *readSnapshot) (end func() error) {
	m.refs--
	if m.refs > 0 {
		return func() error { return nil }
	}
	return func() error {
		err := m.snap.Close()
		s.mu.Lock()
		m.backing.openSnapshots--
		retired := m.backing.retired
		if m.backing.openSnapshots > 0 {
			retired = nil
		} else if s.closed && retired == nil {
			close(s.drained)
		}
		s.mu.Unlock()
		if retired != nil {
			retired()
		}
		return err
	}
}

// publish makes m the snapshot for new Views and wakes the callers of Wait that it satisfies.
func (s *State) publish(m *readSnapshot) error {
	s.mu.Lock()
	old := s.current
	s.current = m
	s.latest.Store(m)
	rest := s.waiters[:0]
	for _, w := range s.waiters {
		if w.index <= m.index {
			close(w.done)
			continue
		}
		rest = append(rest, w)
	}
	clear(s.waiters[len(rest):])
	s.waiters = rest
	end := s.dropLocked(old)
	s.mu.Unlock()
	return end()
}

// Wait blocks until index is applied. It returns an error if ctx ends or the State is closed first.
func (s *State) Wait(ctx context.Context, index uint64) error {
	if s.latest.Load().index >= index {
		return nil
	}
	w := &waiter{index: index, done: make(chan struct{})}
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return ErrClosed
	}
	if s.current.index >= index {
		s.mu.Unlock()
		return nil
	}
	s.waiters = append(s.waiters, w)
	s.mu.Unlock()
	select {
	case <-w.done: // closed by Apply or by Close; a Swap may have lowered the index since
		if s.latest.Load().index < index && s.isClosed() {
			return ErrClosed
		}
		return nil
	case <-ctx.Done():
		s.removeWaiter(w)
		return fmt.Errorf("wait for index %d: %w", index, context.Cause(ctx))
	}
}

func (s *State) removeWaiter(w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, x := range s.waiters {
		if x == w {
			s.waiters = append(s.waiters[:i], s.waiters[i+1:]...)
			return
		}
	}
}

// Defects lists the last 100 commands that panicked, oldest first (META-2).
func (s *State) Defects() ([]*metav1.Defect, error) {
	v := s.View()
	defer v.Close()
	out, _, err := list(&v.rows, prefixKey(nil, rangeDefect), nil, defectsKept, func(_, value []byte) (*metav1.Defect, bool) {
		row := &metav1.Defect{}
		return row, v.decode(nil, value, row)
	})
	return out, err
}
