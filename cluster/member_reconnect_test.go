package cluster

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// reconnectLimit is how long a returning node may take to become ready. Raft itself backs off for up to 10 s after
// minutes of failures.
const reconnectLimit = 15 * time.Second

// TestANodeThatWasAwayForMinutesIsFoundAtOnce verifies that peers redial within a second, however long they have been failing
// (TRANSPORT-4). gRPC's default backoff would add up to two minutes. With pipelined appends, Raft may also stop sending after a
// loss until the leader changes (hashicorp/raft #612).
//
//test:norace
func TestANodeThatWasAwayForMinutesIsFoundAtOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates for long: make test has it")
	}
	for name, c := range map[string]struct {
		rounds int
		away   func(*simCluster, *slot) error
	}{"killed": {1, (*simCluster).crashForMinutes}, "out of reach while others write": {sized(4, 1), (*simCluster).partitionDuringWrites}} {
		t.Run(name, func(t *testing.T) {
			defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
			synctest.Test(t, func(t *testing.T) { checkReconnect(t, c.rounds, c.away) })
		})
	}
}

func (s *simCluster) crashForMinutes(sl *slot) error {
	if err := sl.crash(false, "", false); err != nil {
		return err
	}
	time.Sleep(4 * time.Minute)
	return sl.start()
}

func (s *simCluster) partitionDuringWrites(sl *slot) error {
	s.net.set(pairsOf(sl, s.slots, true, true), func(l *link) { l.held = true })
	defer s.net.heal()
	for i := range 400 {
		if _, err := s.slots[0].live().Propose(s.t.Context(), putNode("x", fmt.Sprintf("host-%d:1", i))); err != nil {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
	return nil
}

func checkReconnect(t testing.TB, rounds int, away func(*simCluster, *slot) error) {
	s := newSimCluster(t, 1, 3, nil)
	defer s.end()
	if err := s.form(); err != nil {
		t.Errorf("first start: %v", err)
		return
	}
	s.makeLeader(s.slots[0].live())
	for i := range 2 * rounds {
		sl := s.slots[1+i%2]
		if err := away(s, sl); err != nil {
			t.Errorf("node %d: %v", sl.i, err)
			return
		}
		began := time.Now()
		if err := s.awaitStable(3 * time.Minute); err != nil {
			t.Errorf("three minutes after a node came back: %v", err)
			return
		}
		took := time.Since(began)
		t.Logf("all are ready %v after node %d came back", took, sl.i)
		if took > reconnectLimit {
			t.Errorf("a node that came back was found after %v, want at most %v", took, reconnectLimit)
		}
	}
}
