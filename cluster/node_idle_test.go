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

// spent is what the cluster has sent, and written to the disks of its logs.
func (s *simCluster) spent() (sent, writes int) {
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

// TestAnIdleClusterIsIdle: a registry shares its machine. What three nodes send each other while nobody asks them for anything
// are heartbeats, of Raft and of gossip, and a proof every two seconds that their states are fresh; what they write is the clock.
func TestAnIdleClusterIsIdle(t *testing.T) {
	const minutes, packets, entries = 4, 25, 2
	withIdleCluster(t, func(s *simCluster) {
		sent, writes := s.spent()
		time.Sleep(minutes * time.Minute)
		sentNow, writesNow := s.spent()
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

// TestAFollowerHearsOfEveryCommitSoon although nobody there waits for it, and no later write brings the news.
func TestAFollowerHearsOfEveryCommitSoon(t *testing.T) {
	const soon = 100 * time.Millisecond
	withIdleCluster(t, func(s *simCluster) {
		leader := s.slots[0].live()
		s.enthrone(leader)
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
