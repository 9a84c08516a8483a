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

// The case that fools Raft.VerifyLeader. A leader asks whether
// it still leads, and takes the late reply to an earlier heartbeat for an answer:
// replies do not say to which question. In production a paused process does it,
// whose reply waits in the socket's buffer. Here the pause is a long lease and
// heartbeat of the old leader, and a reply that the network holds back:
//
//	old leader ──heartbeat──► voter            the reply is held
//	           cut off         others elect, and acknowledge a write
//	read begins (VerifyLeader registers) ◄── the reply is let through: "still leader"

// readOfADeposedLeader answers what the old leader reads after the others have
// acknowledged "new", and whether it still believed to lead when the read began.
func readOfADeposedLeader(t *testing.T, change func(*Node)) (value string, err error) {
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
	s.enthrone(old)
	if _, err := old.Propose(ctx, putNode("x", "old:1")); err != nil {
		t.Errorf("write on the old leader: %v", err)
		return "", nil
	}
	// First the replies are held, so that one is under way; then the rest.
	for _, sl := range others {
		s.net.set([][2]string{{sl.ip, old.slot.ip}}, func(l *link) { l.held = true })
	}
	time.Sleep(100 * time.Millisecond) // longer than between two appends, shorter than until an election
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
		value, err = addressOf(ctx, &running{Node: old.Node}, "x")
	}()
	synctest.Wait() // the question is asked
	for _, sl := range others {
		s.net.releaseReplies(sl.ip, old.slot.ip)
	}
	<-done
	s.net.heal()
	return value, err
}

// enthrone makes a node lead.
func (s *simCluster) enthrone(p *process) {
	for p.term.opened.Load() == nil {
		for _, sl := range s.slots {
			_ = sl.live().raft.current().LeadershipTransferToServer(raftID(&running{Node: p.Node}), raftAddress(&running{Node: p.Node})).Error() // only the leader's succeeds
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// deposed is how often the case is played: chance decides whether a heartbeat's reply is under way when the way closes.
const deposed = 10

func TestAHeldBackReplyDoesNotMakeADeposedLeaderReadStaleState(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates for long: make test has it")
	}
	for range deposed / 2 {
		value, err := readOfADeposedLeader(t, nil)
		if err == nil && value != "new:1" {
			t.Errorf("the deposed leader read %q after the others had acknowledged new:1", value)
		}
		t.Logf("read %q, %v", value, err)
	}
}

// TestVerifyLeaderWouldReadStaleState shows that the test above sees what it is
// for: the same node with VerifyLeader as its read index answers old state.
func TestVerifyLeaderWouldReadStaleState(t *testing.T) {
	for range deposed {
		value, err := readOfADeposedLeader(t, useVerifyLeader)
		if err == nil && value == "old:1" {
			return
		}
		t.Logf("read %q, %v; want the stale old:1", value, err)
	}
	t.Errorf("played %d times, the case never fooled VerifyLeader: it proves nothing", deposed)
}

// useVerifyLeader makes the leader's own read index what most systems on this library have.
func useVerifyLeader(n *Node) {
	n.ledger.OwnIndex = func() (ledger.ReadIndex, error) {
		at, err := n.term.readIndex()
		if err != nil {
			return at, err
		}
		if err := n.raft.current().VerifyLeader().Error(); err != nil {
			return ledger.ReadIndex{}, fmt.Errorf("verify leader: %w", errors.Join(err, refusal.Unavailable("not verified")))
		}
		at.Voters = []string{n.id} // nobody else is asked
		return at, nil
	}
}
