package cluster

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/state"
)

// TestAnAcknowledgedWriteOutlivesADiskThatForgot verifies that a node that has lost its log cannot restart under its old ID.
// Suppose that a and b acknowledge a write while c is isolated, and then b loses its disk while a is down. If b were accepted, b
// and c would form a majority and elect a leader that lacks the write.
//
//test:race
func TestAnAcknowledgedWriteOutlivesADiskThatForgot(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		s := newSimCluster(t, 1, 3, nil)
		defer s.end()
		if err := s.form(); err != nil {
			t.Errorf("first start: %v", err)
			return
		}
		s.loseOneDisk(t)
	})
}

func (s *simCluster) loseOneDisk(t testing.TB) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	a, b, c := s.slots[0], s.slots[1], s.slots[2]
	s.makeLeader(a.live())
	s.net.set(pairsOf(c, s.slots, true, true), func(l *link) { l.held = true })
	if _, err := a.live().Propose(ctx, putNode("x", "acknowledged:1")); err != nil {
		t.Errorf("write: %v", err)
		return
	}
	for _, sl := range []*slot{a, b} {
		if err := sl.crash(false, "", false); err != nil {
			t.Errorf("kill node %d: %v", sl.i, err)
			return
		}
	}
	for _, part := range []string{"raft", state.FirstStore, state.PointerFile} { // the identity remains
		if err := os.RemoveAll(filepath.Join(b.data, part)); err != nil {
			t.Error(err)
			return
		}
	}
	s.net.heal()
	if err := b.start(); err == nil {
		t.Error("a node that has forgotten its log and its votes starts under its old id")
		if got, err := addressOf(ctx, &testNode{Node: c.live().Node}, "x"); err != nil || got != "acknowledged:1" {
			t.Errorf("an acknowledged write is lost while a majority of the disks is whole: the others read %q, %v", got, err)
		}
		return
	} else if !strings.Contains(err.Error(), "let the node join as a new node") {
		t.Errorf("the node refuses to start, and does not say what to do: %v", err)
	}
	// Follow the error's advice: with an empty directory, it is a new node that replaces the member of the same name.
	b.data = s.newDir()
	for _, sl := range []*slot{a, b} {
		if err := sl.start(); err != nil {
			t.Error(err)
			return
		}
	}
	if err := s.awaitStable(2 * time.Minute); err != nil {
		t.Errorf("with a new disk: %v", err)
		return
	}
	for _, sl := range s.slots {
		if got, err := addressOf(ctx, &testNode{Node: sl.live().Node}, "x"); err != nil || got != "acknowledged:1" {
			t.Errorf("node %d reads %q, %v", sl.i, got, err)
		}
	}
}
