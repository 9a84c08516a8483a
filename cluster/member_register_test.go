package cluster

import (
	"slices"
	"strings"
	"testing"
)

// TestDuplicateHostNamesAreDisambiguated verifies that nodes with the same host name are distinguished by address, and that a
// wiped node regains its previous name.
func TestDuplicateHostNamesAreDisambiguated(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		clone := func(_ int, cfg *Config) { cfg.Name, cfg.HostName = "debian", true }
		nodes, _ := formWith(t, 3, &testMark{}, clone, func(*Node) {})
		awaitMembers(t, nodes, nil)
		var names []string
		for _, m := range nodes[0].roster.nodes() {
			names = append(names, m.GetName())
		}
		slices.Sort(names)
		if len(slices.Compact(names)) != 3 || slices.ContainsFunc(names, func(s string) bool { return !strings.HasPrefix(s, "debian") }) {
			t.Errorf("the nodes are called %q", names)
		}

		_, followers := leaderOf(t, nodes)
		lost := followers[0]
		lost.halt(t)
		rest := slices.DeleteFunc(slices.Clone(nodes), func(n *testNode) bool { return n == lost })
		fresh := startJoining(t, rest[0], func(c *Config) {
			clone(0, c)
			c.Listen = lost.advertise
		})
		awaitMembers(t, append(rest, fresh), nil) // DeadReplace is a minute, so only the name can trigger the replacement
	})
}
