package cluster

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// These tests cover a reader that counts a majority by its own configuration. That is unsafe while the reader lacks the
// entries that added voters:
//
//	1. a leads a, b and c. The disk of b hangs. d and e become voters, which the log of b lacks.
//	2. a and b are partitioned from c, d and e, which elect a leader and acknowledge a write.
//	3. b sees two of three voters in the term of a. Its disk recovers, and it catches up with a.
//
// Waiting for the leader's index does not help: b reaches it, but the nodes that it counted are no longer a majority.

// readOnLaggingNode returns the value that b reads after the other nodes have acknowledged "new".
func readOnLaggingNode(t *testing.T) (value string, err error) {
	if testing.Short() {
		t.Skip("simulates for long: make test has it")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		s := newSimCluster(t, 1, 3, func(n *Node) { n.cfg.Voters = 3 })
		s.slots[0].scale, s.slots[1].scale, s.slots[2].scale = 20, 20, 0.4
		defer s.end()
		if err := s.form(); err != nil {
			t.Errorf("first start: %v", err)
			return
		}
		value, err = s.readBehind(t)
	})
	return value, err
}

func (s *simCluster) readBehind(t testing.TB) (value string, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	a, b, c := s.slots[0].live(), s.slots[1].live(), s.slots[2].live()
	d, e := s.addNonvoter(t), s.addNonvoter(t)
	if t.Failed() {
		return "", nil
	}
	s.makeLeader(a)
	if _, err := a.Propose(ctx, putNode("x", "old:1")); err != nil {
		t.Errorf("write on the old leader: %v", err)
		return "", nil
	}
	b.disk.hang()
	for _, p := range []*process{d, e} {
		r := &testNode{Node: p.Node}
		if err := a.raft.current().AddVoter(raftID(r), raftAddress(r), 0, time.Second).Error(); err != nil {
			t.Errorf("give a vote: %v", err)
			return "", nil
		}
	}
	var cut [][2]string
	for _, p := range []*process{a, b} {
		for _, q := range []*process{c, d, e} {
			cut = append(cut, [2]string{p.slot.ip, q.slot.ip}, [2]string{q.slot.ip, p.slot.ip})
		}
	}
	s.net.set(cut, func(l *link) { l.held = true })
	defer s.net.heal()
	defer b.disk.resume()
	if _, err := c.Propose(ctx, putNode("x", "new:1")); err != nil {
		t.Errorf("write on the others: %v", err)
		return "", nil
	}
	if leader, _ := b.leaders.Now(); leader != a.id || a.term.opened.Load() == nil || len(voters(b.raft.configuration())) != 3 {
		t.Error("b has heard of what happened, or a has stepped down: the test shows nothing")
		return "", nil
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		value, err = addressOf(ctx, &testNode{Node: b.Node}, "x")
	}()
	time.Sleep(10 * time.Millisecond) // a has responded
	b.disk.resume()
	<-done
	return value, err
}

// addNonvoter starts another node and waits until it is a ready non-voter.
func (s *simCluster) addNonvoter(t testing.TB) *process { return s.addNonvoterAt(t, 0.4) }

// addNonvoterAt is addNonvoter with the given Config.TimeScale.
func (s *simCluster) addNonvoterAt(t testing.TB, scale float64) *process {
	sl := &slot{sim: s, i: len(s.slots), ip: s.newAddress(), data: s.newDir(), scale: scale}
	s.slots = append(s.slots, sl)
	if err := sl.start(); err != nil {
		t.Errorf("start another node: %v", err)
		return nil
	}
	for deadline := time.Now().Add(time.Minute); sl.live().Ready(t.Context()) != nil; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Errorf("node %d does not follow: %v", sl.i, sl.live().Ready(t.Context()))
			return nil
		}
	}
	return sl.live()
}

// TestAnAskerThatLagsBehindDoesNotReadStaleState runs the scenario three times.
//
//test:norace
func TestAnAskerThatLagsBehindDoesNotReadStaleState(t *testing.T) {
	for range 3 {
		value, err := readOnLaggingNode(t)
		if err == nil && value != "new:1" {
			t.Errorf("an asker that knows three voters of five read %q after the others had acknowledged new:1", value)
		}
		t.Logf("read %q, %v", value, fmt.Sprint(err))
	}
}
