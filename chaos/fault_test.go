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

// fault is one kind of fault that the nemesis injects. Injection and healing run on the test's goroutine, so they may call
// helpers that fail the test fatally. Goroutines that they start must not, and must have exited when heal returns.
type fault struct {
	name   string
	weight int              // relative frequency; 0: only if -chaos.faults names it
	hold   [2]time.Duration // minimum and maximum time until it is healed; zero: 1 s to 6 s
	// firstSeed is the lowest seed that has the fault by default, so that the seeds of earlier runs keep their plans.
	firstSeed uint64
	// exclusive means that no other fault may overlap, because this one removes a disk, a majority or the store.
	exclusive bool
	// confined means that only the claimed nodes are affected, so all others must keep serving manifests by digest (I13).
	confined bool
	// network means that the fault affects the network between nodes, or between a node and the store.
	network bool
	// replica means that the cluster needs a replica to survive the fault.
	replica bool
	// regions means that the fault needs regions, and stores that it needs a store in each of them.
	regions, stores bool
	// inject starts the fault and returns promptly, with a function that heals it and a description of the target. It must
	// draw the same random numbers whatever the state of the cluster, so that a seed is reproducible. It claims a node
	// before affecting it. It returns errNoTarget if there is no target at the moment.
	inject func(ctx context.Context, a *testbed, rng *rand.Rand) (heal func(ctx context.Context) error, detail string, err error)
}

// isUnsupported reports whether the run's regions and stores rule out the fault. Regional stores cannot have a replica.
func (f fault) isUnsupported() bool {
	if hasRegionStores() {
		return f.replica
	}
	return f.stores || (f.regions && !hasRegions())
}

// errNoTarget means that a fault has no target: there is no leader, or all nodes are under another fault.
var errNoTarget = errors.New("the fault has no target")

// faults returns all kinds of fault.
func faults() []fault {
	all := slices.Concat(networkFaults(), storeFaults())
	for i := range all {
		all[i].network = true
	}
	all = slices.Concat(killFaults(), all, processFaults(), memberFaults(), snapshotFaults(), internalFaults(), cacheFaults(),
		replicaFaults(), regionFaults(), degradedFaults())
	for i := range all {
		all[i].confined = all[i].confined || slices.Contains(confinedFaults(), all[i].name)
	}
	return all
}

// confinedFaults returns the names of faults that kill processes and do not touch the network, the store or the membership.
func confinedFaults() []string {
	return []string{"kill-majority", "kill-all", "power-cut", "power-cut-leader", "power-cut-all"}
}

// killFaults returns the faults that kill or pause one process.
func killFaults() []fault {
	return []fault{
		{name: "kill-leader", weight: 4, confined: true, inject: killNode((*testbed).takeLeader)},
		{name: "kill-node", weight: 3, confined: true, inject: killNode((*testbed).take)},
		{name: "pause-leader", weight: 3, confined: true, hold: [2]time.Duration{200 * time.Millisecond, 15 * time.Second}, inject: pauseNode((*testbed).takeLeader)},
		{name: "pause-node", weight: 1, confined: true, hold: [2]time.Duration{200 * time.Millisecond, 15 * time.Second}, inject: pauseNode((*testbed).take)},
	}
}

// killNode returns a fault that kills a node with SIGKILL. Healing restarts it.
func killNode(target func(*testbed, *rand.Rand) (*harness.Node, error)) func(context.Context, *testbed, *rand.Rand) (func(context.Context) error, string, error) {
	return func(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		n, err := target(a, rng)
		if err != nil {
			return nil, "", err
		}
		n.Proc.Kill()
		return func(context.Context) error { n.Start(); return nil }, n.Name, nil
	}
}

// pauseNode returns a fault that pauses a node with SIGSTOP. Healing resumes it.
func pauseNode(target func(*testbed, *rand.Rand) (*harness.Node, error)) func(context.Context, *testbed, *rand.Rand) (func(context.Context) error, string, error) {
	return func(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		n, err := target(a, rng)
		if err != nil {
			return nil, "", err
		}
		n.Proc.Pause()
		return func(context.Context) error { n.Proc.Resume(); return nil }, n.Name, nil
	}
}

// take claims a random node that is not under a fault. The nemesis releases it when the fault is healed.
func (a *testbed) take(rng *rand.Rand) (*harness.Node, error) {
	nodes := a.cluster.Nodes
	from := rng.IntN(len(nodes))
	for i := range nodes {
		if n := nodes[(from+i)%len(nodes)]; a.isFree(n) {
			a.claim(n)
			return n, nil
		}
	}
	return nil, errNoTarget
}

// takeLeader claims the leader. It returns errNoTarget if there is none or it is already under a fault.
func (a *testbed) takeLeader(*rand.Rand) (*harness.Node, error) {
	n, err := a.findLeader(3 * time.Second)
	if err != nil || !a.isFree(n) {
		return nil, errNoTarget
	}
	a.claim(n)
	return n, nil
}

// isFree reports whether a node is not under a fault.
func (a *testbed) isFree(n *harness.Node) bool { return !slices.Contains(a.taken, n) }

// claim reserves a node for the fault that is being injected, and informs the watcher before the fault starts.
func (a *testbed) claim(n *harness.Node) {
	defer a.publish()
	n.FaultCount++
	a.taken = append(a.taken, n)
	a.claimed = append(a.claimed, n)
}

// findLeader waits until a node that is not under a fault is the leader, and returns it.
func (a *testbed) findLeader(within time.Duration) (*harness.Node, error) {
	for deadline := time.Now().Add(within); ; time.Sleep(20 * time.Millisecond) {
		for _, n := range a.cluster.Nodes {
			if !a.isFree(n) {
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
