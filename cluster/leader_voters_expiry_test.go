package cluster

import (
	"fmt"
	"testing"
	"time"
)

// shortDeadForget makes dead voters expire soon.
func shortDeadForget(_ int, c *Config) {
	c.Voters, c.DeadReplace, c.DeadForget = 7, 2*time.Second, 12*time.Second
}

// awaitSize waits until the node's configuration has the given numbers of voters and members.
func awaitSize(t testing.TB, n *testNode, voting, members int) {
	t.Helper()
	eventually(t, fmt.Sprintf("%d of %d members vote", voting, members), func() error {
		config := n.raft.configuration()
		if len(voters(config)) != voting || len(config.Servers) != members {
			return fmt.Errorf("%d of %d do", len(voters(config)), len(config.Servers))
		}
		return nil
	})
}

func TestDeadVotersExpireDownToThree(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ nodes, dead, voters, members int }{{3, 1, 3, 3}, {5, 1, 3, 4}, {5, 2, 3, 3}, {7, 3, 3, 4}} {
		t.Run(fmt.Sprintf("%d of %d", c.dead, c.nodes), func(t *testing.T) {
			simulated(t, func(t testing.TB) {
				nodes, _ := formWith(t, c.nodes, &testMark{}, shortDeadForget, func(*Node) {})
				leader, followers := leaderOf(t, nodes)
				for _, n := range followers[:c.dead] {
					n.halt(t)
				}
				<-time.After(2 * leader.cfg.DeadReplace)
				awaitSize(t, leader, c.nodes, c.nodes)
				<-time.After(leader.cfg.DeadForget)
				awaitSize(t, leader, c.voters, c.members)
			})
		})
	}
}

func TestDeadVotersExpireAlthoughLeadersChange(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 5, &testMark{}, shortDeadForget, func(*Node) {})
		nodes[3].halt(t)
		nodes[4].halt(t)
		for _, next := range nodes[:3] {
			eventually(t, "the leader changes", func() error {
				_, err := next.Transfer(t.Context(), next.id, operator())
				return err
			})
			<-time.After(next.cfg.DeadForget / 2)
		}
		nodes[0].halt(t)
		mustWrite(t, nodes[1], putNode("probe", "two of three:1"))
	})
}

func TestUnreachableRegionLosesItsVotesButKeepsItsMembers(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := formRegions(t, "aabcc", func(c *Config) { shortDeadForget(0, c) })
		awaitPlacement(t, nodes[0], "aabcc", 5)
		cfg := nodes[3].cfg
		nodes[3].halt(t)
		nodes[4].halt(t)
		<-time.After(2 * cfg.DeadForget)
		awaitPlacement(t, nodes[0], "aab", 5)
		start(t, cfg)
		awaitPlacement(t, nodes[0], "abc", 4)
	})
}
