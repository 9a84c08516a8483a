package cluster

import "testing"

//test:norace
func TestUnreachableMemberDoesNotBlockJoin(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, wires := formWith(t, 3, &testMark{}, shortDeadReplace, func(*Node) {})
		// Gossip still reaches the node, but RPCs do not.
		wires.isolate(nodes[2].advertise)
		leader, _ := leaderOf(t, nodes[:2])
		cfg := testConfig(t, nil)
		_, gossip := leader.Addresses()
		own := new(string)
		cfg.Join, cfg.Expect, cfg.Dial = []string{gossip}, 3, wires.dialer(own)
		late, err := startWith(t, cfg, func(n *Node) { wires.setAddress(own, n.advertise) })
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "the late node is ready", func() error { return late.Ready(t.Context()) })
		roundTrip(t, late, late, "joined:1")
	})
}
