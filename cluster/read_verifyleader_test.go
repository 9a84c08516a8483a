package cluster

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
)

// These tests cover a scenario in which Raft.VerifyLeader is unsafe. Heartbeat replies do not identify their request, so
// a deposed leader can mistake a delayed reply for a confirmation. In production, this happens when a reply waits in a
// paused process's socket buffer. Here the old leader has a long lease and heartbeat interval, and the network holds the
// reply:
//
//	1. The old leader sends a heartbeat to a voter, whose reply is held.
//	2. The old leader is isolated. The others elect a leader and acknowledge a write.
//	3. A read calls VerifyLeader. The held reply is delivered and confirms the old leader.

// readOnDeposedLeader returns the value that the old leader reads after the other nodes have acknowledged "new".
func readOnDeposedLeader(t *testing.T, change func(*Node)) (value string, err error) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		s := newSimCluster(t, 1, 3, change)
		s.slots[0].scale, s.slots[1].scale, s.slots[2].scale = 20, 0.4, 0.4
		defer s.end()
		if err := s.form(); err != nil {
			t.Errorf("first start: %v", err)
			return
		}
		value, err = s.readDeposed(t)
	})
	return value, err
}

func (s *simCluster) readDeposed(t testing.TB) (value string, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	old, others := s.slots[0].live(), s.slots[1:]
	s.makeLeader(old)
	if _, err := old.Propose(ctx, putNode("x", "old:1")); err != nil {
		t.Errorf("write on the old leader: %v", err)
		return "", nil
	}
	// Hold the replies first, so that one is in flight, and then the other direction.
	for _, sl := range others {
		s.net.set([][2]string{{sl.ip, old.slot.ip}}, func(l *link) { l.held = true })
	}
	time.Sleep(100 * time.Millisecond) // longer than the append interval, shorter than the election timeout
	for _, sl := range others {
		s.net.set([][2]string{{old.slot.ip, sl.ip}}, func(l *link) { l.held = true })
	}
	if _, err := others[0].live().Propose(ctx, putNode("x", "new:1")); err != nil {
		t.Errorf("write on the others: %v", err)
		return "", nil
	}
	if old.term.opened.Load() == nil {
		t.Error("the old leader has stepped down: the test shows nothing")
		return "", nil
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		value, err = addressOf(ctx, &testNode{Node: old.Node}, "x")
	}()
	synctest.Wait() // the read has started
	for _, sl := range others {
		s.net.releaseReplies(sl.ip, old.slot.ip)
	}
	<-done
	s.net.heal()
	return value, err
}

// makeLeader transfers leadership until p is the leader.
func (s *simCluster) makeLeader(p *process) {
	for p.term.opened.Load() == nil {
		for _, sl := range s.slots {
			_ = sl.live().raft.current().LeadershipTransferToServer(raftID(&testNode{Node: p.Node}), raftAddress(&testNode{Node: p.Node})).Error() // only the leader's call succeeds
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// deposedRuns is how often the scenario runs. Whether a heartbeat reply is in flight when the link closes is random.
const deposedRuns = 10

func TestAHeldBackReplyDoesNotMakeADeposedLeaderReadStaleState(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates for long: make test has it")
	}
	for range deposedRuns / 2 {
		value, err := readOnDeposedLeader(t, nil)
		if err == nil && value != "new:1" {
			t.Errorf("the deposed leader read %q after the others had acknowledged new:1", value)
		}
		t.Logf("read %q, %v", value, err)
	}
}

// TestVerifyLeaderWouldReadStaleState verifies that the scenario can detect the bug: a node that relies on VerifyLeader reads
// stale state.
func TestVerifyLeaderWouldReadStaleState(t *testing.T) {
	for range deposedRuns {
		value, err := readOnDeposedLeader(t, useVerifyLeader)
		if err == nil && value == "old:1" {
			return
		}
		t.Logf("read %q, %v; want the stale old:1", value, err)
	}
	t.Errorf("played %d times, the case never fooled VerifyLeader: it proves nothing", deposedRuns)
}

// useVerifyLeader makes the leader confirm its read index with VerifyLeader, as most users of hashicorp/raft do.
func useVerifyLeader(n *Node) {
	n.ledger.OwnIndex = func() (ledger.ReadIndex, error) {
		at, err := n.term.readIndex()
		if err != nil {
			return at, err
		}
		if err := n.raft.current().VerifyLeader().Error(); err != nil {
			return ledger.ReadIndex{}, fmt.Errorf("verify leader: %w", errors.Join(err, refusal.Unavailable("not verified")))
		}
		at.Voters = []string{n.id} // no other voter is consulted
		return at, nil
	}
}
