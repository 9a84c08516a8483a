package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/pulse"
)

// TestSlowLeaderKeepsLeadership verifies that short, repeated pauses and slow responses cause no election.
func TestSlowLeaderKeepsLeadership(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	withIdleCluster(t, func(s *simCluster) {
		s.makeLeader(s.slots[0].live())
		term := s.slots[0].live().raft.current().CurrentTerm()
		stays := func(after string) {
			if now := s.slots[1].live().raft.current().CurrentTerm(); now != term {
				t.Errorf("there were %d elections after %s, want none", now-term, after)
				term = now
			}
		}
		for i := range 20 {
			// Followers see the pause plus the preceding heartbeat interval. The first pauses must be shorter, because
			// the timeouts have not adapted yet.
			pause := 700 * time.Millisecond
			if i < len(s.slots) {
				pause = 500 * time.Millisecond
			}
			time.Sleep(pace.Next(400*time.Millisecond) - time.Millisecond) // the worst moment: a heartbeat is due
			pauseRepeatedly(s.slots[i%3].live(), pause)
			stays(fmt.Sprintf("pause %d, of node %d", i, i%3))
		}
		for wait := 100 * time.Millisecond; wait < 500*time.Millisecond; wait += 200 * time.Millisecond { // simulates growing load
			for _, sl := range s.slots {
				s.net.set(pairsOf(sl, s.slots, true, false), func(l *link) { l.slow = wait })
			}
			time.Sleep(10 * time.Second)
			if _, err := s.slots[1].live().Propose(s.t.Context(), putNode("x", fmt.Sprintf("host-%v:1", wait))); err != nil {
				t.Errorf("write with answers after %v: %v", 2*wait, err)
			}
			stays(fmt.Sprintf("answers that took %v", 2*wait))
		}
	})
}

// TestLeaderCrashOverridesExtendedTimeout verifies that a crashed leader is replaced quickly, even if earlier pauses have
// extended the followers' timeouts.
func TestLeaderCrashOverridesExtendedTimeout(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	withIdleCluster(t, func(s *simCluster) {
		s.makeLeader(s.slots[0].live())
		pauseRepeatedly(s.slots[0].live(), 700*time.Millisecond, 700*time.Millisecond, 700*time.Millisecond)
		if err := s.slots[0].crash(false, "", false); err != nil {
			t.Error(err)
			return
		}
		began := time.Now()
		if _, err := s.slots[1].live().Propose(s.t.Context(), putNode("x", "host:1")); err != nil {
			t.Errorf("write: %v", err)
		}
		if took := time.Since(began); took > writesPause {
			t.Errorf("writes paused for %v, want at most %v", took, writesPause)
		}
	})
}

// pauseRepeatedly pauses a node once for each duration, so that the other nodes extend their timeouts.
func pauseRepeatedly(p *process, durations ...time.Duration) {
	for _, d := range durations {
		p.freeze()
		time.Sleep(d)
		p.unfreeze()
		time.Sleep(5 * time.Second)
	}
}

// TestCrashOfStalledLeaderOverridesExtendedTimeout covers a leader that stalls before it dies, like a process that waits for
// memory for seconds and is then killed by the kernel.
func TestCrashOfStalledLeaderOverridesExtendedTimeout(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	withIdleCluster(t, func(s *simCluster) {
		leader := s.slots[0].live()
		s.makeLeader(leader)
		for d := 600 * time.Millisecond; d < 2*time.Second; d += 200 * time.Millisecond {
			pauseRepeatedly(leader, d)
		}
		leader.freeze()
		time.Sleep(2 * time.Second)
		if err := s.slots[0].crash(false, "", false); err != nil {
			t.Error(err)
			return
		}
		leader.host.resume()
		for _, sl := range s.slots[1:] {
			s.net.reset(sl.ip, s.slots[0].ip) // as the dead process's kernel would
		}
		began := time.Now()
		if _, err := s.slots[1].live().Propose(s.t.Context(), putNode("x", "host:1")); err != nil {
			t.Errorf("write: %v", err)
		}
		if took := time.Since(began); took > writesPause {
			t.Errorf("writes paused for %v after the end of the leader, want at most %v", took, writesPause)
		}
	})
}

// TestSlowLeaderSurvivesRefusedConnections verifies that existing connections prove the leader alive when new ones are refused,
// for example by a firewall.
func TestSlowLeaderSurvivesRefusedConnections(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	withIdleCluster(t, func(s *simCluster) {
		leader := s.slots[0].live()
		s.makeLeader(leader)
		pauseRepeatedly(leader, 700*time.Millisecond, 700*time.Millisecond, 700*time.Millisecond)
		term := leader.raft.current().CurrentTerm()
		s.net.mu.Lock()
		clear(leader.host.listeners)
		s.net.mu.Unlock()
		for range 3 {
			for _, wait := range []time.Duration{900 * time.Millisecond, 0} {
				s.net.set(pairsOf(s.slots[0], s.slots, true, false), func(l *link) { l.slow = wait })
				time.Sleep(time.Second)
			}
			time.Sleep(4 * time.Second)
		}
		if now := s.slots[1].live().raft.current().CurrentTerm(); now != term {
			t.Errorf("there were %d elections, want none", now-term)
		}
	})
}

// TestLaggingCandidateDoesNotDelayElection verifies that a candidate that lacks entries gets no priority, even if its ID sorts
// first. It would keep losing elections while the other node waited.
func TestLaggingCandidateDoesNotDelayElection(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	withIdleCluster(t, func(s *simCluster) {
		byID := slices.SortedFunc(slices.Values(s.slots), func(a, b *slot) int { return strings.Compare(a.live().id, b.live().id) })
		behind, ahead, leader := byID[0], byID[1], byID[2]
		s.makeLeader(leader.live())
		s.net.set(pairsOf(leader, []*slot{behind}, true, false), func(l *link) { l.held = true })
		if _, err := leader.live().Propose(s.t.Context(), putNode("x", "host:1")); err != nil {
			t.Errorf("write: %v", err)
		}
		if err := leader.crash(false, "", false); err != nil {
			t.Error(err)
			return
		}
		s.net.heal()
		began := time.Now()
		if _, err := ahead.live().Propose(s.t.Context(), putNode("x", "host:2")); err != nil {
			t.Errorf("write: %v", err)
		}
		if took := time.Since(began); took > writesPause {
			t.Errorf("writes paused for %v, want at most %v", took, writesPause)
		}
	})
}

// TestTransferTakesOneElection verifies that the previous leader does not campaign again after a transfer.
func TestTransferTakesOneElection(t *testing.T) {
	withIdleCluster(t, func(s *simCluster) {
		for i := range 10 {
			leader := newDriver(s).leader().live()
			term := leader.raft.current().CurrentTerm()
			if err := leader.StepDown(context.Background()); err != nil {
				t.Errorf("hand-over %d: %v", i, err)
			}
			time.Sleep(3 * time.Second)
			if now := leader.raft.current().CurrentTerm(); now != term+1 {
				t.Errorf("hand-over %d took %d elections, want 1", i, now-term)
			}
			if reason := s.slots[0].live().Status(context.Background()).Elections[0].Cause; reason != pulse.HandedOver {
				t.Errorf("hand-over %d is told as %q", i, reason)
			}
		}
	})
}

// TestStatusRemembersLeadersThatCrashed covers repeated leader crashes, which occur on undersized machines.
func TestStatusRemembersLeadersThatCrashed(t *testing.T) {
	const crashes = 3
	withIdleCluster(t, func(s *simCluster) {
		for i := range crashes {
			leader := newDriver(s).leader()
			if err := leader.crash(false, "", false); err != nil {
				t.Errorf("crash %d: %v", i, err)
				return
			}
			time.Sleep(3 * time.Second)
			if err := errors.Join(leader.start(), s.awaitStable(time.Minute)); err != nil {
				t.Errorf("after crash %d: %v", i, err)
				return
			}
			time.Sleep(5 * time.Second) // until it has heard from the leader and all nodes have reconnected
		}
		all := s.slots[0].live().Status(s.t.Context()).Elections
		if len(all) <= crashes || slices.ContainsFunc(all[:crashes], func(e Election) bool { return e.Cause != pulse.Silence || e.Silence == 0 }) {
			t.Errorf("after %d crashes of leaders status tells of %+v", crashes, all)
		}
	})
}

// TestNewLeaderSurvivesHighLatency verifies that a new leader keeps its leadership before it has measured the latency.
func TestNewLeaderSurvivesHighLatency(t *testing.T) {
	withIdleCluster(t, func(s *simCluster) {
		s.makeLeader(s.slots[0].live())
		for wait := 50 * time.Millisecond; wait <= 450*time.Millisecond; wait += 100 * time.Millisecond {
			for _, sl := range s.slots {
				s.net.set(pairsOf(sl, s.slots, true, false), func(l *link) { l.slow = wait })
			}
			time.Sleep(5 * time.Second)
		}
		if err := s.slots[0].crash(false, "", false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second)
		// At this latency, the first election takes a random number of terms, and may still be running.
		for waited := 0; s.slots[1].live().LeaderID() == ""; waited++ {
			if waited == 30 {
				t.Fatal("no leader was elected")
			}
			time.Sleep(time.Second)
		}
		term := s.slots[1].live().raft.current().CurrentTerm()
		time.Sleep(time.Minute)
		if now := s.slots[1].live().raft.current().CurrentTerm(); now != term {
			t.Errorf("there were %d elections in a minute, want none", now-term)
		}
	})
}

// These are the longest that a write may take during a failover. A deaf leader, which can send but not receive, takes
// longer: it must first stop sending, and its timeout grows each time that its followers become reachable again within a
// minute.
const (
	writesPause     = 1500 * time.Millisecond
	writesPauseDeaf = 4 * time.Second
)

// followerTimeoutsExtended reports whether every follower's heartbeat timeout exceeds one second.
func followerTimeoutsExtended(s *simCluster) bool {
	leader := newDriver(s).leader()
	return !slices.ContainsFunc(s.slots, func(sl *slot) bool {
		return sl != leader && sl.live().raft.current().ReloadableConfig().HeartbeatTimeout <= time.Second
	})
}

// TestWritesPauseShortlyWhenALeaderIsGone measures how long writes pause for each kind of leader failure.
//
//test:norace
func TestWritesPauseShortlyWhenALeaderIsGone(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	for name, fault := range map[string]func(*simCluster, *slot) (repair func() error){
		"killed": func(_ *simCluster, sl *slot) func() error {
			if err := sl.crash(false, "", false); err != nil {
				return func() error { return err }
			}
			return sl.start
		},
		"paused": func(_ *simCluster, sl *slot) func() error {
			p := sl.live()
			p.freeze()
			return func() error { p.unfreeze(); return nil }
		},
		"cut off": func(s *simCluster, sl *slot) func() error {
			s.net.set(pairsOf(sl, s.slots, true, true), func(l *link) { l.held = true })
			return func() error { s.net.heal(); return nil }
		},
		"deaf": func(s *simCluster, sl *slot) func() error {
			s.net.set(pairsOf(sl, s.slots, false, true), func(l *link) { l.held = true })
			return func() error { s.net.heal(); return nil }
		},
	} {
		t.Run(name, func(t *testing.T) {
			withIdleCluster(t, func(s *simCluster) {
				var pauses []time.Duration
				waits := 0
				for i := range 20 {
					// A node that has returned occasionally misses heartbeats again and extends its timeout for up to two
					// minutes. The test waits at most twice, so a systematic problem still shows in the pauses.
					if name != "deaf" && waits < 2 && followerTimeoutsExtended(s) {
						waits++
						time.Sleep(2 * time.Minute)
					}
					leader := newDriver(s).leader()
					if leader == nil {
						t.Error("nobody leads")
						return
					}
					other := s.slots[(leader.i+1+i%2)%3]
					repair := fault(s, leader)
					began := time.Now()
					for try := 0; ; try++ { // as clients do
						_, err := other.live().Propose(s.t.Context(), putNode("x", fmt.Sprintf("host-%d:1", i)))
						if err == nil {
							break
						}
						if try == 2 {
							t.Errorf("write %d: %v", i, err)
							break
						}
					}
					pauses = append(pauses, time.Since(began))
					if err := repair(); err != nil {
						t.Errorf("mend: %v", err)
						return
					}
					if err := s.awaitStable(time.Minute); err != nil {
						t.Errorf("after fault %d: %v", i, err)
						return
					}
					time.Sleep(3 * time.Second)
				}
				slices.Sort(pauses)
				t.Logf("writes paused for %v, median %v", pauses, pauses[len(pauses)/2])
				most := writesPause
				if name == "deaf" {
					most = writesPauseDeaf
				}
				// A split vote causes a second election.
				if usual := pauses[len(pauses)*17/20]; usual > most {
					t.Errorf("more than two of %d writes took %v or longer, want at most %v", len(pauses), usual, most)
				}
				if longest := pauses[len(pauses)-1]; longest > 4*writesPause {
					t.Errorf("a write took %v, want at most %v", longest, 4*writesPause)
				}
			})
		})
	}
}
