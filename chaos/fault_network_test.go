package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// networkFaults returns the faults of the connections between nodes, and from a node to the store. Gossip does not pass through
// the proxies; TestIPNetworkFaults covers it. All are confined: a running node serves manifests by digest whatever it can reach.
func networkFaults() []fault {
	long := [2]time.Duration{time.Second, 12 * time.Second}
	return []fault{
		{name: "net-part-leader", weight: 2, hold: long, confined: true, inject: disruptNode((*testbed).takeLeader, bothWays, blackHole)},
		{name: "net-part-node", weight: 1, hold: long, confined: true, inject: disruptNode((*testbed).take, bothWays, blackHole)},
		{name: "net-asymmetric", weight: 2, hold: long, confined: true, inject: disruptNode((*testbed).takeLeader, oneSide, blackHole)},
		{name: "net-one-way", weight: 1, hold: long, confined: true, inject: disruptNode((*testbed).takeLeader, bothWays, oneWay)},
		{name: "net-half-close", weight: 1, confined: true, inject: disruptNode((*testbed).takeLeader, bothWays, halfClose)},
		{name: "net-reset", weight: 1, confined: true, inject: disruptNode((*testbed).takeLeader, bothWays, resets)},
		{name: "net-slow", weight: 1, confined: true, inject: disruptNode((*testbed).take, bothWays, addLatency)},
		{name: "net-narrow", weight: 1, confined: true, inject: disruptNode((*testbed).take, bothWays, limitBandwidth)},
		{name: "net-flap", weight: 2, hold: long, confined: true, inject: flap},
		{name: "net-halves", weight: 1, hold: long, confined: true, inject: partition(halves)},
		{name: "net-bridge", weight: 1, hold: long, confined: true, inject: partition(bridge)},
		{name: "net-ring", weight: 1, hold: long, confined: true, inject: partition(ring)},
		{name: "net-slow-all", weight: 1, confined: true, inject: partition(all(addLatency))},
		{name: "net-scatter", weight: 1, exclusive: true, confined: true, inject: partition(all(blackHole))},
		{name: "store-part", weight: 1, hold: long, confined: true, inject: disruptNode(anyNode, toStore, blackHole)},
		{name: "store-reset", weight: 1, confined: true, inject: disruptNode(anyNode, toStore, resets)},
		{name: "store-narrow", weight: 1, confined: true, inject: disruptNode(anyNode, toStore, limitBandwidth)},
	}
}

// mode draws a failure mode for connections and returns it with a description.
type mode func(rng *rand.Rand) (proxy.Mode, string)

func blackHole(*rand.Rand) (proxy.Mode, string) { return proxy.Hole(), "hears and says nothing" }

func resets(*rand.Rand) (proxy.Mode, string) { return proxy.Mode{Reset: true}, "is reset" }

// oneWay drops either the requests or the responses.
func oneWay(rng *rand.Rand) (proxy.Mode, string) {
	if rng.IntN(2) == 0 {
		return proxy.OneWay(proxy.Up), "asks and hears no answer"
	}
	return proxy.OneWay(proxy.Down), "hears only what was asked before"
}

func halfClose(rng *rand.Rand) (proxy.Mode, string) {
	if rng.IntN(2) == 0 {
		return proxy.HalfClose(proxy.Up), "is told that its askers have ended"
	}
	return proxy.HalfClose(proxy.Down), "is told that its answerers have ended"
}

func addLatency(rng *rand.Rand) (proxy.Mode, string) {
	delay := 10*time.Millisecond + time.Duration(rng.Int64N(int64(250*time.Millisecond)))
	return proxy.Slow(delay, delay/2), fmt.Sprintf("is slow by %v each way", delay.Round(time.Millisecond))
}

func limitBandwidth(rng *rand.Rand) (proxy.Mode, string) {
	per := int64(16<<10) << rng.IntN(6)
	return proxy.Narrow(per), fmt.Sprintf("has %d KiB a second", per>>10)
}

// side selects which of a node's connections are affected.
type side func(a *testbed, rng *rand.Rand, n *harness.Node) ([]proxy.Pair, string)

func bothWays(a *testbed, _ *rand.Rand, n *harness.Node) ([]proxy.Pair, string) {
	return proxy.Apart([]string{n.Name}, proxy.Without(a.mesh.Nodes(), n.Name)), n.Name
}

// oneSide selects either the incoming or the outgoing connections of a node.
func oneSide(a *testbed, rng *rand.Rand, n *harness.Node) ([]proxy.Pair, string) {
	others := proxy.Without(a.mesh.Nodes(), n.Name)
	if rng.IntN(2) == 0 {
		return proxy.Between(others, []string{n.Name}), "who dials " + n.Name
	}
	return proxy.Between([]string{n.Name}, others), "whom " + n.Name + " dials"
}

func toStore(a *testbed, rng *rand.Rand, n *harness.Node) ([]proxy.Pair, string) {
	store := a.drawStore(rng)
	return []proxy.Pair{{From: n.Name, To: store.name}}, n.Name + " to the store " + store.name
}

// anyNode returns a random node without claiming it, because a node that cannot reach the store must still serve everything
// else.
func anyNode(a *testbed, rng *rand.Rand) (*harness.Node, error) {
	return a.cluster.Nodes[rng.IntN(len(a.cluster.Nodes))], nil
}

// injection is the type of fault.inject.
type injection func(ctx context.Context, a *testbed, rng *rand.Rand) (heal func(context.Context) error, detail string, err error)

// disruptNode returns a fault that applies a mode to connections of one node.
func disruptNode(target func(*testbed, *rand.Rand) (*harness.Node, error), which side, how mode) injection {
	return func(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		m, does := how(rng)
		n, err := target(a, rng)
		if err != nil {
			return nil, "", err
		}
		pairs, who := which(a, rng, n)
		heal, err := a.mesh.Set(pairs, m)
		return healFunc(heal), who + " " + does, err
	}
}

func healFunc(heal func()) func(context.Context) error {
	return func(context.Context) error {
		if heal != nil {
			heal()
		}
		return nil
	}
}

// partition returns a fault that applies a mode to connections among all nodes.
func partition(of func(nodes []string, rng *rand.Rand) ([]proxy.Pair, proxy.Mode, string)) injection {
	return func(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		nodes := a.mesh.Nodes()
		rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		pairs, m, detail := of(nodes, rng)
		heal, err := a.mesh.Set(pairs, m)
		return healFunc(heal), detail, err
	}
}

func halves(nodes []string, _ *rand.Rand) ([]proxy.Pair, proxy.Mode, string) {
	left, right := nodes[:len(nodes)/2], nodes[len(nodes)/2:]
	return proxy.Apart(left, right), proxy.Hole(), fmt.Sprintf("%v and %v", left, right)
}

// bridge splits the nodes into two halves and one node that reaches both.
func bridge(nodes []string, _ *rand.Rand) ([]proxy.Pair, proxy.Mode, string) {
	left, right := nodes[1:1+len(nodes)/2], nodes[1+len(nodes)/2:]
	return proxy.Apart(left, right), proxy.Hole(), fmt.Sprintf("%v and %v, %s is between", left, right, nodes[0])
}

// ring lets each node dial only the next one.
func ring(nodes []string, _ *rand.Rand) ([]proxy.Pair, proxy.Mode, string) {
	return proxy.Ring(nodes), proxy.Hole(), fmt.Sprintf("each dials the next of %v", nodes)
}

func all(how mode) func([]string, *rand.Rand) ([]proxy.Pair, proxy.Mode, string) {
	return func(nodes []string, rng *rand.Rand) ([]proxy.Pair, proxy.Mode, string) {
		m, does := how(rng)
		return proxy.Between(nodes, nodes), m, "every node " + does
	}
}

// flap disconnects and reconnects the leader repeatedly, at intervals between 50 ms and about two seconds.
func flap(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	bad := 50*time.Millisecond + time.Duration(rng.Int64N(int64(2*time.Second)))
	good := 50*time.Millisecond + time.Duration(rng.Int64N(int64(2*time.Second)))
	n, err := a.takeLeader(rng)
	if err != nil {
		return nil, "", err
	}
	pairs, _ := bothWays(a, rng, n)
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- a.mesh.Flap(ctx, pairs, proxy.Hole(), bad, good) }()
	return func(context.Context) error { stop(); return <-done },
		fmt.Sprintf("%s is away for %v, back for %v", n.Name, bad.Round(time.Millisecond), good.Round(time.Millisecond)), nil
}
