package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// fault is one kind of harm that the nemesis of TestChaos does. Both functions run on the goroutine of the test, so they may
// use the harness that ends a test; goroutines that they start may not, and have ended when heal returns.
type fault struct {
	name   string
	weight int              // how often it is drawn, compared with the others; 0: only where -chaos.faults names it
	hold   [2]time.Duration // the shortest and the longest time before it is healed; zero: 1 s to 6 s
	// alone says that no other fault may be there meanwhile, because this one takes a disk, a majority or the store away.
	alone bool
	// confined says that it harms nobody but the processes that it takes: all other nodes answer by digest meanwhile (I13).
	confined bool
	// ways says that it is between nodes, or between a node and the store.
	ways bool
	// inject does the harm and returns soon, with what undoes it and whom it hit. It draws from chance the same however the
	// cluster happens to be, so that a seed gives the same sequence. A node that it harms it takes or claims, first. errNobody says that there is nothing to harm just now.
	inject func(ctx context.Context, a *testbed, chance *rand.Rand) (heal func(ctx context.Context) error, detail string, err error)
}

// errNobody is the answer of a fault that finds nothing to harm: no leader, or all nodes are under another fault.
var errNobody = errors.New("nobody to harm")

// faults are all kinds.
func faults() []fault {
	all := slices.Concat(netFaults(), storeFaults())
	for i := range all {
		all[i].ways = true
	}
	all = slices.Concat(killFaults(), all, procFaults(), memberFaults(), stormFaults(), brokenFaults(), cacheFaults())
	for i := range all {
		all[i].confined = all[i].confined || slices.Contains(confinedFaults(), all[i].name)
	}
	return all
}

// confinedFaults are those that end processes and touch no network, store or membership.
func confinedFaults() []string {
	return []string{"kill-majority", "kill-all", "power-cut", "power-cut-leader", "power-cut-all"}
}

// killFaults end or stop one process.
func killFaults() []fault {
	return []fault{
		{name: "kill-leader", weight: 4, confined: true, inject: killOf((*testbed).takeLeader)},
		{name: "kill-node", weight: 3, confined: true, inject: killOf((*testbed).take)},
		{name: "pause-leader", weight: 3, confined: true, hold: [2]time.Duration{200 * time.Millisecond, 15 * time.Second}, inject: pauseOf((*testbed).takeLeader)},
		{name: "pause-node", weight: 1, confined: true, hold: [2]time.Duration{200 * time.Millisecond, 15 * time.Second}, inject: pauseOf((*testbed).take)},
	}
}

// killOf kills a node with SIGKILL and starts it again to heal.
func killOf(whom func(*testbed, *rand.Rand) (*harness.Node, error)) func(context.Context, *testbed, *rand.Rand) (func(context.Context) error, string, error) {
	return func(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
		n, err := whom(a, chance)
		if err != nil {
			return nil, "", err
		}
		n.Proc.Kill()
		return func(context.Context) error { n.Start(); return nil }, n.Name, nil
	}
}

// pauseOf stops a node in the middle of whatever it does, and lets it go on to heal.
func pauseOf(whom func(*testbed, *rand.Rand) (*harness.Node, error)) func(context.Context, *testbed, *rand.Rand) (func(context.Context) error, string, error) {
	return func(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
		n, err := whom(a, chance)
		if err != nil {
			return nil, "", err
		}
		n.Proc.Pause()
		return func(context.Context) error { n.Proc.Resume(); return nil }, n.Name, nil
	}
}

// take chooses a node that is under no fault. The schedule gives it back once the fault is healed.
func (a *testbed) take(chance *rand.Rand) (*harness.Node, error) {
	nodes := a.d.Nodes
	from := chance.IntN(len(nodes))
	for i := range nodes {
		if n := nodes[(from+i)%len(nodes)]; a.free(n) {
			a.claim(n)
			return n, nil
		}
	}
	return nil, errNobody
}

// takeLeader chooses the leader, unless it is under a fault or there is none.
func (a *testbed) takeLeader(*rand.Rand) (*harness.Node, error) {
	n, err := a.leads(3 * time.Second)
	if err != nil || !a.free(n) {
		return nil, errNobody
	}
	a.claim(n)
	return n, nil
}

// free says whether a node is under no fault.
func (a *testbed) free(n *harness.Node) bool { return !slices.Contains(a.taken, n) }

// claim takes a node for the fault that is being injected, and lets all who watch it know before any harm is done.
func (a *testbed) claim(n *harness.Node) {
	defer a.publish()
	n.FaultCount++
	a.taken = append(a.taken, n)
	a.claimed = append(a.claimed, n)
}

// leads asks the nodes that are under no fault who leads.
func (a *testbed) leads(within time.Duration) (*harness.Node, error) {
	for deadline := time.Now().Add(within); ; time.Sleep(20 * time.Millisecond) {
		for _, n := range a.d.Nodes {
			if !a.free(n) {
				continue
			}
			if leads, err := n.Metric("pontoon_raft_leader"); err == nil && leads == 1 {
				return n, nil
			}
		}
		if time.Now().After(deadline) {
			return nil, fmt.Errorf("no node that is under no fault has led for %v", within)
		}
	}
}
