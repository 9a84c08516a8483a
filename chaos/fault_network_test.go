package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// netFaults returns the faults of the connections between nodes, and from a node to the store. Gossip does not pass through
// the proxies; TestTheNetworkItself covers it. All are confined: a running node serves manifests by digest whatever it can reach.
func netFaults() []fault {
	long := [2]time.Duration{time.Second, 12 * time.Second}
	return []fault{
		{name: "net-part-leader", weight: 2, hold: long, confined: true, inject: spoil((*testbed).takeLeader, bothWays, hole)},
		{name: "net-part-node", weight: 1, hold: long, confined: true, inject: spoil((*testbed).take, bothWays, hole)},
		{name: "net-asymmetric", weight: 2, hold: long, confined: true, inject: spoil((*testbed).takeLeader, oneSide, hole)},
		{name: "net-one-way", weight: 1, hold: long, confined: true, inject: spoil((*testbed).takeLeader, bothWays, oneWay)},
		{name: "net-half-close", weight: 1, confined: true, inject: spoil((*testbed).takeLeader, bothWays, halfClose)},
		{name: "net-reset", weight: 1, confined: true, inject: spoil((*testbed).takeLeader, bothWays, resets)},
		{name: "net-slow", weight: 1, confined: true, inject: spoil((*testbed).take, bothWays, slowness)},
		{name: "net-narrow", weight: 1, confined: true, inject: spoil((*testbed).take, bothWays, narrowness)},
		{name: "net-flap", weight: 2, hold: long, confined: true, inject: flap},
		{name: "net-halves", weight: 1, hold: long, confined: true, inject: partition(halves)},
		{name: "net-bridge", weight: 1, hold: long, confined: true, inject: partition(bridge)},
		{name: "net-ring", weight: 1, hold: long, confined: true, inject: partition(ring)},
		{name: "net-slow-all", weight: 1, confined: true, inject: partition(all(slowness))},
		{name: "net-scatter", weight: 1, alone: true, confined: true, inject: partition(all(hole))},
		{name: "store-part", weight: 1, hold: long, confined: true, inject: spoil(anyNode, toStore, hole)},
		{name: "store-reset", weight: 1, confined: true, inject: spoil(anyNode, toStore, resets)},
		{name: "store-narrow", weight: 1, confined: true, inject: spoil(anyNode, toStore, narrowness)},
	}
}

// mode draws what is done to lines, and says what that is.
type mode func(chance *rand.Rand) (proxy.Mode, string)

func hole(*rand.Rand) (proxy.Mode, string) { return proxy.Hole(), "hears and says nothing" }

func resets(*rand.Rand) (proxy.Mode, string) { return proxy.Mode{Reset: true}, "is reset" }

// oneWay loses either what is asked or what is answered.
func oneWay(chance *rand.Rand) (proxy.Mode, string) {
	if chance.IntN(2) == 0 {
		return proxy.OneWay(proxy.Up), "asks and hears no answer"
	}
	return proxy.OneWay(proxy.Down), "hears only what was asked before"
}

func halfClose(chance *rand.Rand) (proxy.Mode, string) {
	if chance.IntN(2) == 0 {
		return proxy.HalfClose(proxy.Up), "is told that its askers have ended"
	}
	return proxy.HalfClose(proxy.Down), "is told that its answerers have ended"
}

func slowness(chance *rand.Rand) (proxy.Mode, string) {
	delay := 10*time.Millisecond + time.Duration(chance.Int64N(int64(250*time.Millisecond)))
	return proxy.Slow(delay, delay/2), fmt.Sprintf("is slow by %v each way", delay.Round(time.Millisecond))
}

func narrowness(chance *rand.Rand) (proxy.Mode, string) {
	per := int64(16<<10) << chance.IntN(6)
	return proxy.Narrow(per), fmt.Sprintf("has %d KiB a second", per>>10)
}

// side draws which lines of a node are meant.
type side func(a *testbed, chance *rand.Rand, n *harness.Node) ([]proxy.Pair, string)

func bothWays(a *testbed, _ *rand.Rand, n *harness.Node) ([]proxy.Pair, string) {
	return proxy.Apart([]string{n.Name}, proxy.Without(a.mesh.Nodes(), n.Name)), n.Name
}

// oneSide is either the lines by which the others reach a node, or its own.
func oneSide(a *testbed, chance *rand.Rand, n *harness.Node) ([]proxy.Pair, string) {
	others := proxy.Without(a.mesh.Nodes(), n.Name)
	if chance.IntN(2) == 0 {
		return proxy.Between(others, []string{n.Name}), "who dials " + n.Name
	}
	return proxy.Between([]string{n.Name}, others), "whom " + n.Name + " dials"
}

func toStore(_ *testbed, _ *rand.Rand, n *harness.Node) ([]proxy.Pair, string) {
	return []proxy.Pair{{From: n.Name, To: storeName}}, n.Name + " to the store"
}

// anyNode is one that is not taken, and is not by this: without the store it does all that needs none.
func anyNode(a *testbed, chance *rand.Rand) (*harness.Node, error) {
	return a.d.Nodes[chance.IntN(len(a.d.Nodes))], nil
}

// injection is what a fault does.
type injection func(ctx context.Context, a *testbed, chance *rand.Rand) (heal func(context.Context) error, detail string, err error)

// spoil puts a mode on lines of one node.
func spoil(whom func(*testbed, *rand.Rand) (*harness.Node, error), which side, how mode) injection {
	return func(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
		m, does := how(chance)
		n, err := whom(a, chance)
		if err != nil {
			return nil, "", err
		}
		pairs, who := which(a, chance, n)
		heal, err := a.mesh.Set(pairs, m)
		return healing(heal), who + " " + does, err
	}
}

func healing(heal func()) func(context.Context) error {
	return func(context.Context) error {
		if heal != nil {
			heal()
		}
		return nil
	}
}

// partition puts a mode on lines of all nodes.
func partition(of func(nodes []string, chance *rand.Rand) ([]proxy.Pair, proxy.Mode, string)) injection {
	return func(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
		nodes := a.mesh.Nodes()
		chance.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		pairs, m, detail := of(nodes, chance)
		heal, err := a.mesh.Set(pairs, m)
		return healing(heal), detail, err
	}
}

func halves(nodes []string, _ *rand.Rand) ([]proxy.Pair, proxy.Mode, string) {
	left, right := nodes[:len(nodes)/2], nodes[len(nodes)/2:]
	return proxy.Apart(left, right), proxy.Hole(), fmt.Sprintf("%v and %v", left, right)
}

// bridge leaves one node that reaches both halves.
func bridge(nodes []string, _ *rand.Rand) ([]proxy.Pair, proxy.Mode, string) {
	left, right := nodes[1:1+len(nodes)/2], nodes[1+len(nodes)/2:]
	return proxy.Apart(left, right), proxy.Hole(), fmt.Sprintf("%v and %v, %s is between", left, right, nodes[0])
}

// ring leaves each node one that it dials.
func ring(nodes []string, _ *rand.Rand) ([]proxy.Pair, proxy.Mode, string) {
	return proxy.Ring(nodes), proxy.Hole(), fmt.Sprintf("each dials the next of %v", nodes)
}

func all(how mode) func([]string, *rand.Rand) ([]proxy.Pair, proxy.Mode, string) {
	return func(nodes []string, chance *rand.Rand) ([]proxy.Pair, proxy.Mode, string) {
		m, does := how(chance)
		return proxy.Between(nodes, nodes), m, "every node " + does
	}
}

// flap takes the leader away and gives it back, several times a second or every few seconds.
func flap(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
	bad := 50*time.Millisecond + time.Duration(chance.Int64N(int64(2*time.Second)))
	good := 50*time.Millisecond + time.Duration(chance.Int64N(int64(2*time.Second)))
	n, err := a.takeLeader(chance)
	if err != nil {
		return nil, "", err
	}
	pairs, _ := bothWays(a, chance, n)
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- a.mesh.Flap(ctx, pairs, proxy.Hole(), bad, good) }()
	return func(context.Context) error { stop(); return <-done },
		fmt.Sprintf("%s is away for %v, back for %v", n.Name, bad.Round(time.Millisecond), good.Round(time.Millisecond)), nil
}
