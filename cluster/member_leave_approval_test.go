package cluster

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// drainTime is how long the nodes in these tests drain. It spans several of autopilot's rounds.
const drainTime = 3 * time.Second

// leaveTogether makes all nodes leave at once, as a server does, and returns those that the leader rejected. It calls drain for the others.
func leaveTogether(t testing.TB, nodes []*testNode, drain func()) (rejected []*testNode) {
	t.Helper()
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			errs[i] = n.PrepareLeave(t.Context(), false, operator())
			if errs[i] != nil {
				return
			}
			drain()
			if err := n.Leave(t.Context(), false, operator()); err != nil {
				t.Errorf("a drained node could not leave: %v", err)
			}
		})
	}
	wg.Wait()
	for i, err := range errs {
		if meta.KindOf(err) == preconditionKind {
			rejected = append(rejected, nodes[i])
		} else if err != nil {
			t.Error(err)
		}
	}
	return rejected
}

func TestThreeNodesRemainWhenAllLeaveAtOnce(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ voters, spares int }{{5, 0}, {3, 1}} {
		t.Run(fmt.Sprintf("%d+%d", c.voters, c.spares), func(t *testing.T) {
			simulated(t, func(t testing.TB) {
				nodes := form(t, c.voters, &testMark{})
				for range c.spares {
					nodes = append(nodes, startJoining(t, nodes[0], asIs))
				}
				awaitMembers(t, nodes[:c.voters], nodes[c.voters:])
				rejected := leaveTogether(t, nodes, func() { <-time.After(drainTime) })
				if len(rejected) != 3 {
					t.Fatalf("%d nodes remain", len(rejected))
				}
				awaitMembers(t, rejected, nil)
				if slices.ContainsFunc(rejected, func(n *testNode) bool { return n.health.isLeaving() }) {
					t.Error("a rejected node can no longer be promoted")
				}
			})
		})
	}
}

func TestNodesLeaveOneAtATimeDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		earlier := func(_ int, c *Config) { c.minVersion, c.maxVersion = 1, versionOfLeaveApproval-1 }
		nodes, _ := formWith(t, 5, &testMark{}, earlier, func(*Node) {})
		var draining sync.Mutex
		rejected := leaveTogether(t, nodes, func() {
			if !draining.TryLock() {
				t.Error("two nodes drain at once")
				return
			}
			defer draining.Unlock()
			<-time.After(drainTime)
		})
		if len(rejected) != 3 {
			t.Errorf("%d nodes remain", len(rejected))
		}
	})
}

func TestApprovedLeaveOutlastsTheLeaderButNotARestart(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		leaver, rest := leaderOf(t, form(t, 5, &testMark{}))
		if err := leaver.PrepareLeave(t.Context(), false, operator()); err != nil {
			t.Fatal(err)
		}
		awaitSize(t, leaver, 3, 5)
		if _, err := leaver.Transfer(t.Context(), "", operator()); err != nil {
			t.Fatal(err)
		}
		<-time.After(drainTime)
		if slices.Contains(voters(leaver.raft.configuration()), leaver.id) {
			t.Fatal("the new leader promoted the leaving node")
		}
		roundTrip(t, leaver, leaver, "while draining:1")

		_, gossip := rest[0].Addresses()
		awaitSize(t, leaver.restart(t, gossip), 5, 5)
	})
}

// TestLeaveCancelsAPlannedDemotion covers two leaves in a row. After the first, autopilot plans to demote one of four voters.
func TestLeaveCancelsAPlannedDemotion(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		leader, followers := leaderOf(t, form(t, 5, &testMark{}))
		for _, n := range followers[:2] {
			if err := n.PrepareLeave(t.Context(), false, operator()); err != nil {
				t.Fatal(err)
			}
		}
		late := autopilotRaft{leader.voterJob}
		if err := late.DemoteVoter(raftID(followers[2]), 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		if v := voters(leader.raft.configuration()); len(v) != 3 {
			t.Errorf("the voters are %v", v)
		}
	})
}

func TestNewNodeDoesNotWaitForThePromotionOfALeavingNode(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		leaver := startJoining(t, nodes[0], asIs)
		awaitMembers(t, nodes, []*testNode{leaver})
		if err := leaver.PrepareLeave(t.Context(), false, operator()); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		awaitMembers(t, nodes, []*testNode{leaver, startJoining(t, nodes[0], asIs)})
		if waited := time.Since(began); waited > time.Minute {
			t.Errorf("the new node became ready only by its timeout, after %v", waited)
		}
	})
}

func TestSoleVoterLeavesItsVoteToAStandby(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 1, &testMark{}, func(_ int, c *Config) { c.Voters = 1 }, func(*Node) {})
		standby := []*testNode{startJoining(t, nodes[0], func(c *Config) { c.Voters = 1 })}
		awaitMembers(t, nodes, standby)
		leaveTogether(t, nodes, func() {})
		awaitMembers(t, standby, nil)
	})
}
