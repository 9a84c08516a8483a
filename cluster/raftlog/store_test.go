package raftlog

import (
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/raft"
)

// memoryLog returns a log with the entries first to last, all of one term.
func memoryLog(t testing.TB, first, last, term uint64) *Store {
	t.Helper()
	mem := raft.NewInmemStore()
	for i := first; i <= last && first > 0; i++ {
		if err := mem.StoreLog(&raft.Log{Index: i, Term: term, Type: raft.LogCommand, Data: fmt.Append(nil, i)}); err != nil {
			t.Fatal(err)
		}
	}
	return newStore(memoryStore{mem}, func(err error) { t.Errorf("the log failed: %v", err) })
}

type memoryStore struct{ *raft.InmemStore }

func (memoryStore) Close() error { return nil }

func TestCacheIsBoundedAndDropsDeletedEntries(t *testing.T) {
	logs := memoryLog(t, 0, 0, 0)
	logs.limit = 10 * 1128
	for i := uint64(1); i <= 100; i++ {
		if err := logs.StoreLog(&raft.Log{Index: i, Term: 1, Data: make([]byte, 1000)}); err != nil {
			t.Fatal(err)
		}
	}
	if len(logs.recent) != 10 || logs.lo != 91 {
		t.Fatalf("%d entries from %d, %d bytes", len(logs.recent), logs.lo, logs.bytes)
	}
	if err := logs.DeleteRange(95, 100); err != nil {
		t.Fatal(err)
	}
	var l raft.Log
	if err := logs.GetLog(96, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("a deleted entry was read: %+v, %v", l, err)
	}
	if err := logs.StoreLog(&raft.Log{Index: 95, Term: 2}); err != nil {
		t.Fatal(err)
	}
	if err := logs.GetLog(95, &l); err != nil || l.Term != 2 {
		t.Errorf("got %+v, %v", l, err)
	}
	if !logs.IsMonotonic() {
		t.Error("not monotonic")
	}
}

// stuckStore blocks writes until released, then fails them.
type stuckStore struct {
	memoryStore
	release chan struct{}
}

func (s stuckStore) StoreLogs([]*raft.Log) error {
	<-s.release
	return errors.New("input/output error")
}

func TestStuckWriteIsTrackedAndFailedWriteIsFatal(t *testing.T) {
	release, failed := make(chan struct{}), make(chan error, 1)
	logs := newStore(stuckStore{memoryStore{raft.NewInmemStore()}, release}, func(err error) { failed <- err })
	begun, ended := make(chan string, 1), make(chan struct{}, 1)
	logs.begin = func(op string) func() {
		begun <- op
		return func() { ended <- struct{}{} }
	}
	done := make(chan error)
	go func() { done <- logs.StoreLog(&raft.Log{Index: 1}) }()
	if op := <-begun; op != "store entries in the log" || len(ended) > 0 {
		t.Errorf("%q has begun, %d have ended", op, len(ended))
	}
	close(release)
	if err := <-done; err == nil || <-failed == nil || len(ended) != 1 {
		t.Errorf("got %v, %d have ended", err, len(ended))
	}
}
