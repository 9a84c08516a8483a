package cluster

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The free bytes of a disk in formWithDisks.
const roomyDisk, lowDisk, fullDisk = 500 * mib, 80 * mib, 10 * mib

// formWithDisks forms a cluster whose spares come last. setFree changes the free bytes of nodes, and waits until they have noticed.
func formWithDisks(t testing.TB, voting, spares int) (nodes []*testNode, setFree func(int64, ...*testNode)) {
	var free sync.Map
	configure := func(c *Config) {
		dir := c.DataDir
		c.MinFree, c.DeadReplace, c.DeadForget = 100*mib, 5*time.Second, 12*time.Second
		c.FreeSpace = func(string) (int64, error) {
			bytes, _ := free.LoadOrStore(dir, int64(roomyDisk))
			return bytes.(int64), nil
		}
	}
	nodes, _ = formWith(t, voting, &testMark{}, func(_ int, c *Config) { configure(c) }, func(*Node) {})
	for range spares {
		nodes = append(nodes, startJoining(t, nodes[0], configure))
	}
	awaitMembers(t, nodes[:voting], nodes[voting:])
	return nodes, func(bytes int64, changed ...*testNode) {
		for _, n := range changed {
			free.Store(n.cfg.DataDir, bytes)
		}
		<-time.After(2 * spaceInterval)
	}
}

// wantVoters checks the voters in the configuration of the first node. Unlike awaitMembers, it accepts unready nodes.
func wantVoters(t testing.TB, want ...*testNode) {
	t.Helper()
	got := voters(want[0].raft.configuration())
	for _, n := range want {
		if len(got) != len(want) || !slices.Contains(got, n.id) {
			t.Fatalf("got the voters %v, want %d with %s", got, len(want), n.id)
		}
	}
}

func TestLeaveDoesNotRelyOnNodesWithAFullDisk(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ voters, spares int }{{5, 0}, {3, 1}} {
		t.Run(fmt.Sprintf("%d+%d", c.voters, c.spares), func(t *testing.T) {
			simulated(t, func(t testing.TB) {
				nodes, setFree := formWithDisks(t, c.voters, c.spares)
				_, followers := leaderOf(t, nodes[:c.voters])
				full := slices.Concat(followers[2:], nodes[c.voters:])
				setFree(fullDisk, full...)
				if err := followers[0].PrepareLeave(t.Context(), false, operator()); meta.KindOf(err) != preconditionKind {
					t.Fatalf("got %v, want a rejection", err)
				}
				if _, err := followers[0].removal.remove(t.Context(), full[0].id, false, true, operator()); err != nil {
					t.Errorf("a full node cannot be removed: %v", err)
				}
			})
		})
	}
}

func TestSpareReplacesAVoterWithAFullDisk(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, setFree := formWithDisks(t, 3, 1)
		leader, followers := leaderOf(t, nodes[:3])
		full, other, spare := followers[0], followers[1], nodes[3]
		setFree(fullDisk, full, spare)
		<-time.After(leader.cfg.DeadForget)
		wantVoters(t, leader, other, full)

		setFree(roomyDisk, spare)
		<-time.After(leader.cfg.DeadForget)
		wantVoters(t, leader, other, spare)
		if _, member := suffrageOf(leader.raft.configuration(), full.id); !member {
			t.Error("the full node was removed")
		}
		other.halt(t)
		roundTrip(t, leader, spare, "without two nodes:1")
	})
}

func TestSpareReplacesADeadVoterBeforeAVoterWithLittleSpace(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, setFree := formWithDisks(t, 3, 1)
		leader, followers := leaderOf(t, nodes[:3])
		low, dead, spare := followers[0], followers[1], nodes[3]
		setFree(lowDisk, low, spare)
		roundTrip(t, leader, low, "low:1")
		dead.halt(t)
		<-time.After(leader.cfg.DeadReplace)
		setFree(roomyDisk, spare)
		<-time.After(leader.cfg.DeadReplace)
		wantVoters(t, leader, low, spare)
	})
}

func TestNodesStayReadyWhenAllAreLowOnSpace(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, setFree := formWithDisks(t, 3, 0)
		setFree(lowDisk, nodes...)
		for _, n := range nodes {
			eventually(t, "ready", func() error { return n.Ready(t.Context()) })
		}
		setFree(roomyDisk, nodes[0])
		<-time.After(lowSpaceTransferTimeout)
		if nodes[1].Ready(t.Context()) == nil || nodes[2].Ready(t.Context()) == nil {
			t.Error("a node that is low on space is ready, although another has space")
		}
	})
}

func TestNodeWithSpaceJoinsWhenAllAreLowOnSpace(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, setFree := formWithDisks(t, 3, 0)
		setFree(lowDisk, nodes...)
		joiner := startJoining(t, nodes[0], asIs)
		eventually(t, "writes resume", func() error {
			_, err := joiner.Propose(t.Context(), ordinaryWrite())
			return err
		})
	})
}

func TestNewNodeIsNotReadyBeforeALowLeaderHasTransferredLeadership(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, setFree := formWithDisks(t, 3, 0)
		setFree(lowDisk, nodes...)
		joiner := startJoining(t, nodes[0], func(c *Config) { c.Hold = 3 * time.Second })
		for _, n := range nodes { // as if the first transfers timed out
			n.transfer.mu.Lock()
			n.transfer.stalled = map[raft.ServerID]time.Time{raft.ServerID(joiner.id): time.Now().Add(30 * time.Second)}
			n.transfer.mu.Unlock()
		}
		eventually(t, "ready", func() error { return joiner.Ready(t.Context()) })
		if _, err := joiner.Propose(t.Context(), ordinaryWrite()); err != nil {
			t.Error(err)
		}
	})
}

func TestMembersAreListedWithoutARequest(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWithDisks(t, 3, 0)
		members := nodes[0].Members()
		if len(members) != 3 || slices.ContainsFunc(members, func(m Member) bool { return m.Reachable || !m.Voter }) {
			t.Errorf("got %+v", members)
		}
	})
}

// ordinaryWrite returns a command that does not change the membership.
func ordinaryWrite() *metav1.Command {
	return systemCommand("", &metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: &metav1.TrimEvents{Limit: 1}}})
}
