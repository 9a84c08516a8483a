package cluster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// parseRegionalCandidates is parseCandidates with one letter for each member's region, or a dash for none.
func parseRegionalCandidates(members, regions string) []candidate {
	all := parseCandidates(members)
	for i := range all {
		all[i].region = strings.Trim(regions[i:i+1], "-")
	}
	return all
}

func TestVotersAreChosenByRegion(t *testing.T) {
	for _, c := range []struct {
		members, regions     string
		limit                int
		promote, demote, why string
	}{
		{"lvvs", "aabc", 3, "s3", "", "the promotion comes first"},
		{"lvvv", "aabc", 3, "", "v1", "the demotion follows"},
		{"vlvv", "aabc", 3, "", "v0", "the leader keeps its vote"},
		{"lvvn", "aabc", 3, "", "", "the region has only just returned"},
		{"lvus", "aabc", 3, "", "", "no vote moves while a voter restarts"},
		{"lvdss", "abcac", 3, "s4", "d2", "a replacement from the same region"},
		{"lvdsx", "abcac", 3, "s3", "d2", "or else from any region"},
		{"lvvsss", "abcaab", 5, "s3 s5", "", "2+2+1"},
		{"lvvss", "abcaa", 5, "", "", "five voters would give a the majority"},
		{"lvuss", "abcaa", 5, "", "", "also during a restart"},
		{"lvvvv", "abcaa", 5, "", "v4", "five become three, one at a time"},
		{"luuvv", "abcaa", 5, "", "", "unless the three would have no quorum"},
		{"lvvs", "aaab", 3, "", "", "one of two regions always has the majority"},
		{"lvvss", "aabc-", 3, "", "", "a node has no region"},
		{"lvvssn", "abcaa-", 5, "", "", "a joining node has not registered its region yet"},
		{"lvvee", "aabcc", 5, "", "e4 e3", "the votes of an unreachable region expire"},
		{"lvvve", "aabcb", 5, "", "e4", "shrinking keeps a vote in each region"},
		{"lvvue", "aabcb", 5, "", "", "and waits for the only voter of a region"},
		{"lss", "abc", 1, "", "", "one voter"},
	} {
		promote, demote := chooseVoters(parseRegionalCandidates(c.members, c.regions), c.limit)
		if p, d := strings.Join(promote, " "), strings.Join(demote, " "); p != c.promote || d != c.demote {
			t.Errorf("%s in %s (%s): promote %q, demote %q; expected %q and %q", c.members, c.regions, c.why, p, d, c.promote, c.demote)
		}
	}
}

// toleranceWithout returns the failure tolerance after the loss of a region.
func toleranceWithout(members []candidate, region string) int {
	up, all := 0, 0
	for _, c := range members {
		if c.voter {
			all++
		}
		if c.voter && c.healthy && c.region != region {
			up++
		}
	}
	return failureTolerance(up, all)
}

// TestPlacementConvergesAndKeepsTheQuorum applies one change at a time to random memberships, as if every pass were interrupted.
func TestPlacementConvergesAndKeepsTheQuorum(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 20000 {
		kinds, regions := []byte("l"), []byte("a")
		for range 2 + random.IntN(10) {
			kinds, regions = append(kinds, "vvvvsssudenx"[random.IntN(12)]), append(regions, "aaabbccd"[random.IntN(8)])
		}
		members, limit := parseRegionalCandidates(string(kinds), string(regions)), 3+2*random.IntN(4)
		name := fmt.Sprintf("%s in %s, limit %d", kinds, regions, limit)
		if toleranceWithout(members, "") < 0 {
			continue
		}
		for step := 0; ; step++ {
			promote, demote := chooseVoters(members, limit)
			next := slices.Concat(promote, demote[:min(1, len(demote))])
			if len(next) == 0 {
				break
			}
			id, before := next[random.IntN(len(next))], toleranceWithout(members, "")
			members[slices.IndexFunc(members, func(c candidate) bool { return c.id == id })].voter = slices.Contains(promote, id)
			if after := toleranceWithout(members, ""); after < min(before, 1) || step > 2*len(members) || !members[0].voter {
				t.Fatalf("%s: step %d changes %s, and the tolerance from %d to %d", name, step, id, before, after)
			}
		}
		live := map[string]bool{}
		for _, c := range members {
			if c.ready {
				live[c.region] = true
			}
		}
		for region := range live {
			if len(live) >= 3 && !slices.Contains(kinds, 'u') && toleranceWithout(members, region) < 0 {
				t.Fatalf("%s: no quorum without %s", name, region)
			}
		}
	}
}

// formRegions starts a node for each letter of regions. The first three nodes form the cluster, which has at most three voters.
func formRegions(t testing.TB, regions string, change func(*Config)) []*testNode {
	t.Helper()
	configure := func(i int, c *Config) {
		c.Region, c.Voters, c.DeadReplace, c.DeadForget = regions[i:i+1], 3, 4*time.Second, 20*time.Second
		change(c)
	}
	nodes, _ := formWith(t, 3, &testMark{}, configure, func(*Node) {})
	for i := 3; i < len(regions); i++ {
		n := startJoining(t, nodes[0], func(c *Config) { configure(i, c) })
		eventually(t, "the new node is ready", func() error { return n.Ready(t.Context()) })
		nodes = append(nodes, n)
	}
	return nodes
}

// votingRegions returns the sorted regions of the voters.
func votingRegions(n *testNode) string {
	var all []string
	regions := n.roster.regions()
	for _, id := range voters(n.raft.configuration()) {
		all = append(all, regions[id])
	}
	slices.Sort(all)
	return strings.Join(all, "")
}

func awaitPlacement(t testing.TB, n *testNode, want string, members int) {
	t.Helper()
	eventually(t, fmt.Sprintf("%d members with voters in %q", members, want), func() error {
		if got, all := votingRegions(n), len(n.raft.configuration().Servers); got != want || all != members {
			return fmt.Errorf("%d members with voters in %q", all, got)
		}
		return nil
	})
}

func TestRegionKeepsItsMembersAndRegainsItsVote(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := formRegions(t, "aabcc", asIs)
		at, cfg := nodes[0], nodes[3].cfg
		awaitPlacement(t, at, "abc", 5)

		if got := nodes[4].roster.regions()[nodes[4].id]; got != "c" {
			t.Fatalf("a new node is ready with the region %q", got)
		}
		unlabeled := startJoining(t, at, func(c *Config) { c.Voters = 3 })
		awaitPlacement(t, unlabeled, "abc", 6)

		unlabeled.halt(t) // only this member is removed
		nodes[3].halt(t)
		nodes[4].halt(t)
		<-time.After(2 * cfg.DeadForget)
		awaitPlacement(t, at, "aab", 5)

		// The second node of the region has another DeadForget to return.
		returned := start(t, cfg)
		<-time.After(cfg.DeadForget / 2)
		awaitPlacement(t, at, "abc", 5)
		awaitPlacement(t, returned, "abc", 4)

		nodes[0].halt(t)
		nodes[1].halt(t)
		mustWrite(t, returned, putNode("probe", "without region a:1"))
	})
}

func TestRemovedVoterIsReplacedFromItsRegion(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := formRegions(t, "abcac", asIs)
		leader, _ := leaderOf(t, nodes)
		eventually(t, "the replacement is in the same region", func() error {
			spare, err := leader.removal.plan(t.Context(), nodes[2].id, false)
			if err == nil && spare != nodes[4].id {
				return fmt.Errorf("it is %q", spare)
			}
			return err
		})
	})
}

func TestRegionsTakeEffectAfterTheUpgrade(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := formRegions(t, "aabc", func(c *Config) { c.minVersion, c.maxVersion = 1, versionOfRegions-1 })
		awaitMembers(t, nodes[:3], nodes[3:])
		for i := range nodes {
			awaitPlacement(t, nodes[i], "", 4)
			nodes[i] = restartUpgraded(t, nodes[i], nodes[(i+1)%4], asIs)
			eventually(t, "the upgraded node is ready", func() error { return nodes[i].Ready(t.Context()) })
		}
		awaitPlacement(t, nodes[0], "abc", 4)
	})
}
