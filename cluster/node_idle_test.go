package cluster

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// withIdleCluster calls with on a simulated cluster of three nodes that has been idle for a minute, and then stops it.
func withIdleCluster(t *testing.T, with func(s *simCluster)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		s := newSimCluster(t, 1, 3, nil)
		defer s.end()
		if err := s.form(); err != nil {
			t.Errorf("first start: %v", err)
			return
		}
		time.Sleep(time.Minute)
		with(s)
	})
}

// ioCounts returns the cluster's total number of network sends and Raft log writes.
func (s *simCluster) ioCounts() (sent, writes int) {
	s.net.mu.Lock()
	sent = s.net.sent
	s.net.mu.Unlock()
	for _, sl := range s.slots {
		d := sl.live().disk
		d.mu.Lock()
		writes += d.writes
		d.mu.Unlock()
	}
	return sent, writes
}

// TestAnIdleClusterIsIdle limits the background activity, because a registry shares its machine. Idle nodes send only Raft and
// gossip heartbeats and a freshness check every two seconds, and write only the clock.
func TestAnIdleClusterIsIdle(t *testing.T) {
	const minutes, packets, entries = 4, 25, 2
	withIdleCluster(t, func(s *simCluster) {
		sent, writes := s.ioCounts()
		time.Sleep(minutes * time.Minute)
		sentNow, writesNow := s.ioCounts()
		perSecond, perMinute := float64(sentNow-sent)/minutes/60, float64(writesNow-writes)/minutes/float64(len(s.slots))
		t.Logf("three nodes send %.1f packets a second, and each writes %.2f times a minute", perSecond, perMinute)
		if perSecond > packets {
			t.Errorf("an idle cluster sends %.1f packets a second, want at most %d", perSecond, packets)
		}
		if perMinute > entries {
			t.Errorf("an idle node writes %.2f entries a minute, want at most %d", perMinute, entries)
		}
	})
}

// TestAFollowerHearsOfEveryCommitSoon verifies that followers learn of a commit even if no request waits for it and no later
// write carries the commit index.
func TestAFollowerHearsOfEveryCommitSoon(t *testing.T) {
	const soon = 100 * time.Millisecond
	withIdleCluster(t, func(s *simCluster) {
		leader := s.slots[0].live()
		s.makeLeader(leader)
		for i := range 20 {
			if _, err := leader.Propose(context.Background(), putNode("x", fmt.Sprintf("host-%d:1", i))); err != nil {
				t.Errorf("write: %v", err)
				return
			}
			index, began := leader.applied(), time.Now()
			for _, sl := range s.slots {
				if err := sl.live().state.Wait(context.Background(), index); err != nil {
					t.Errorf("node %d: %v", sl.i, err)
				}
			}
			if late := time.Since(began); late > soon {
				t.Errorf("all followers have write %d after %v, want at most %v", i, late, soon)
			}
			time.Sleep(730 * time.Millisecond)
		}
	})
}
