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

// TestALeaderThatIsLateStays where a machine stands still for a moment, every now and then, and where answers take long.
func TestALeaderThatIsLateStays(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	withIdleCluster(t, func(s *simCluster) {
		s.enthrone(s.slots[0].live())
		term := s.slots[0].live().raft.current().CurrentTerm()
		stays := func(after string) {
			if now := s.slots[1].live().raft.current().CurrentTerm(); now != term {
				t.Errorf("there were %d elections after %s, want none", now-term, after)
				term = now
			}
		}
		for i := range 20 {
			// The silence is the pause and the rest before it. So the first pause, of which nobody has learnt, must be shorter.
			pause := 700 * time.Millisecond
			if i < len(s.slots) {
				pause = 500 * time.Millisecond
			}
			time.Sleep(pace.Next(400*time.Millisecond) - time.Millisecond) // the worst instant: a heartbeat is due
			beLate(s.slots[i%3].live(), pause)
			stays(fmt.Sprintf("pause %d, of node %d", i, i%3))
		}
		for wait := 100 * time.Millisecond; wait < 500*time.Millisecond; wait += 200 * time.Millisecond { // as load grows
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

// TestPatienceEndsWithTheLeadersProcess: one that was late for as long as is borne, and then ends, is replaced as soon as any other.
func TestPatienceEndsWithTheLeadersProcess(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	withIdleCluster(t, func(s *simCluster) {
		s.enthrone(s.slots[0].live())
		beLate(s.slots[0].live(), 700*time.Millisecond, 700*time.Millisecond, 700*time.Millisecond)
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

// beLate pauses a node now and then, each time for a while: the others get used to it.
func beLate(p *process, whiles ...time.Duration) {
	for _, d := range whiles {
		p.freeze()
		time.Sleep(d)
		p.unfreeze()
		time.Sleep(5 * time.Second)
	}
}

// TestPatienceEndsWithALeaderThatWasSilentBefore: the kernel may end a process that has waited for memory for seconds.
func TestPatienceEndsWithALeaderThatWasSilentBefore(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	withIdleCluster(t, func(s *simCluster) {
		leader := s.slots[0].live()
		s.enthrone(leader)
		for d := 600 * time.Millisecond; d < 2*time.Second; d += 200 * time.Millisecond {
			beLate(leader, d)
		}
		leader.freeze()
		time.Sleep(2 * time.Second)
		if err := s.slots[0].crash(false, "", false); err != nil {
			t.Error(err)
			return
		}
		leader.host.resume()
		for _, sl := range s.slots[1:] {
			s.net.reset(sl.ip, s.slots[0].ip) // as its machine does now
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

// TestALateLeaderStaysWhereNewConnectionsAreRefused, as by a firewall: those that stand say that it lives.
func TestALateLeaderStaysWhereNewConnectionsAreRefused(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	withIdleCluster(t, func(s *simCluster) {
		leader := s.slots[0].live()
		s.enthrone(leader)
		beLate(leader, 700*time.Millisecond, 700*time.Millisecond, 700*time.Millisecond)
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

// TestWhoLacksEntriesIsNotLetWin though its id comes first: it would ask in vain, again and again, while the other one waits.
func TestWhoLacksEntriesIsNotLetWin(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	withIdleCluster(t, func(s *simCluster) {
		byID := slices.SortedFunc(slices.Values(s.slots), func(a, b *slot) int { return strings.Compare(a.live().id, b.live().id) })
		behind, ahead, leader := byID[0], byID[1], byID[2]
		s.enthrone(leader.live())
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

// TestAHandOverIsOneElection: whoever hands leadership over does not want it back.
func TestAHandOverIsOneElection(t *testing.T) {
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

// TestStatusRemembersLeadersThatCrashed, as those do whose machine is too small for them.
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
			time.Sleep(5 * time.Second) // until it has heard the leader, and all have dialled it again
		}
		all := s.slots[0].live().Status(s.t.Context()).Elections
		if len(all) <= crashes || slices.ContainsFunc(all[:crashes], func(e Election) bool { return e.Cause != pulse.Silence || e.Silence == 0 }) {
			t.Errorf("after %d crashes of leaders status tells of %+v", crashes, all)
		}
	})
}

// TestANewLeaderStaysWhereAnswersAreSlow although it has not heard yet how slow they are.
func TestANewLeaderStaysWhereAnswersAreSlow(t *testing.T) {
	withIdleCluster(t, func(s *simCluster) {
		s.enthrone(s.slots[0].live())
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
		term := s.slots[1].live().raft.current().CurrentTerm()
		time.Sleep(time.Minute)
		if now := s.slots[1].live().raft.current().CurrentTerm(); now != term {
			t.Errorf("there were %d elections in a minute, want none", now-term)
		}
	})
}

// writesPause is the longest that a write may take while a leader is replaced. One that others hear, and that hears nobody, has to
// fall silent first, and is borne with longer each time that its followers were heard again within a minute.
const (
	writesPause     = 1500 * time.Millisecond
	writesPauseDeaf = 4 * time.Second
)

// followersArePatient says whether all have learnt to bear more than a second of silence.
func followersArePatient(s *simCluster) bool {
	leader := newDriver(s).leader()
	return !slices.ContainsFunc(s.slots, func(sl *slot) bool {
		return sl != leader && sl.live().raft.current().ReloadableConfig().HeartbeatTimeout <= time.Second
	})
}

// TestWritesPauseShortlyWhenALeaderIsGone however it goes.
//
//test:norace
func TestWritesPauseShortlyWhenALeaderIsGone(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	for name, fault := range map[string]func(*simCluster, *slot) (mend func() error){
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
					// Now and then a node that is back misses heartbeats once more, and is patient for up to two minutes.
					// Where that is the rule, the pauses show it.
					if name != "deaf" && waits < 2 && followersArePatient(s) {
						waits++
						time.Sleep(2 * time.Minute)
					}
					leader := newDriver(s).leader()
					if leader == nil {
						t.Error("nobody leads")
						return
					}
					other := s.slots[(leader.i+1+i%2)%3]
					mend := fault(s, leader)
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
					if err := mend(); err != nil {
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
				// A vote may be split, and then another election follows.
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
