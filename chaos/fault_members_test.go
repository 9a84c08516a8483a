package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// memberFaults returns the faults that change the membership or addresses. They never overlap with others: the cluster
// survives the loss of a minority, and a joining or leaving member already counts as one.
func memberFaults() []fault {
	return []fault{
		{name: "join-and-leave", weight: 2, exclusive: true, inject: joinAndLeave},
		{name: "wipe", weight: 2, exclusive: true, inject: wipe},
		{name: "lost-directory", weight: 1, exclusive: true, inject: loseDirectory},
		{name: "remove", weight: 2, exclusive: true, hold: [2]time.Duration{8 * time.Second, 15 * time.Second}, inject: remove},
		{name: "clone", weight: 1, exclusive: true, inject: clone},
		{name: "move", weight: 1, exclusive: true, inject: moveOne},
		{name: "swap-addresses", weight: 1, exclusive: true, inject: swapTwo},
		{name: "rolling-restart", weight: 1, exclusive: true, hold: shortHold, inject: rollAll},
		{name: "transfer-loop", weight: 1, exclusive: true, hold: shortHold, inject: transferLoop},
		{name: "rotate-secret", weight: 1, exclusive: true, inject: rotateSecret},
	}
}

// waitHealthy publishes the current nodes and waits until the cluster is healthy.
func (a *testbed) waitHealthy() error {
	a.publish()
	a.cluster.WaitHealthy(harness.SettleTimeout)
	return nil
}

// joinAndLeave adds a node. Healing removes a random node, which may be the new one or the leader.
func joinAndLeave(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	leaver := rng.IntN(1 << 16)
	if len(a.cluster.Nodes) >= a.cluster.Options.MaxNodes {
		return nil, "", errNoTarget
	}
	n := a.cluster.Join()
	a.claim(n)
	a.publish()
	candidates := a.cluster.Nodes
	if hasRegions() { // every region keeps a node
		candidates = a.cluster.InRegion(n.Region())
	}
	gone := candidates[leaver%len(candidates)]
	heal := func(context.Context) error {
		a.cluster.Leave(gone)
		return a.waitHealthy()
	}
	return heal, n.Name + " joins, " + gone.Name + " leaves", nil
}

// wipe kills a node and erases its disk. It comes back as a new member with its old name and addresses.
func wipe(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	n, err := a.take(rng)
	if err != nil {
		return nil, "", err
	}
	n.Proc.Kill()
	a.cluster.Wipe(n)
	heal := func(context.Context) error {
		a.cluster.Restart(n)
		return a.waitHealthy()
	}
	return heal, n.Name, nil
}

// loseDirectory empties or removes the data directory of a running node. The node must report that and exit, and comes back
// as a new member.
func loseDirectory(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	emptied := rng.IntN(2) == 0
	n, err := a.take(rng)
	if err != nil {
		return nil, "", err
	}
	n.Proc.AllowExit()
	if err := removeDataDir(a.cluster, n, emptied); err != nil {
		return nil, "", err
	}
	heal := func(context.Context) error {
		err := checkDataDirLossReported(n)
		a.cluster.Wipe(n)
		a.cluster.Restart(n)
		return errors.Join(err, a.waitHealthy())
	}
	return heal, fmt.Sprintf("%s, emptied: %v", n.Name, emptied), nil
}

// removeDataDir empties the data directory of a running node, or makes the whole directory disappear.
func removeDataDir(d *harness.Cluster, n *harness.Node, emptied bool) error {
	dir := filepath.Join(d.DataDir, n.Name)
	switch {
	case !emptied && n.Volume != nil:
		return syscall.Unmount(dir, syscall.MNT_DETACH)
	case !emptied:
		return errors.Join(os.RemoveAll(dir+".taken"), os.Rename(dir, dir+".taken"))
	}
	for deadline := time.Now().Add(5 * time.Second); ; { // retried, because the node may still be writing
		entries, err := os.ReadDir(dir)
		for _, e := range entries {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
		if err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// exitDataDirLost is the exit code of a node that has lost its data directory.
const exitDataDirLost = 71

// checkDataDirLossReported waits for the node to exit, and checks its exit code and last messages. The node never runs
// afterwards.
func checkDataDirLossReported(n *harness.Node) error {
	err := n.Proc.WaitExit(exitTimeout)
	if !n.Proc.Exited() {
		n.Proc.Kill()
		return fmt.Errorf("its data directory was taken away: %w", err)
	}
	if code := n.Proc.Cmd.ProcessState.ExitCode(); code != exitDataDirLost {
		return n.Proc.RecordBadExit("lost its data directory and ended with exit code %d, want %d", code, exitDataDirLost)
	}
	if log := harness.Tail(filepath.Join(n.LogDir, n.Name+".log"), 20); !strings.Contains(log, "the data directory is no longer available") {
		return n.Proc.RecordBadExit("lost its data directory and does not say so: %s", log)
	}
	return nil
}

// moveOne stops a node, which comes back with new addresses.
func moveOne(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	n, err := a.take(rng)
	if err != nil {
		return nil, "", err
	}
	a.cluster.Stop(n)
	n.AssignAddrs()
	heal := func(context.Context) error {
		a.cluster.Restart(n)
		return a.waitHealthy()
	}
	return heal, n.Name, nil
}

// swapTwo stops two nodes, which come back with each other's addresses, so that a peer that dials one reaches the other.
func swapTwo(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	nodes, err := a.takeAllBut(rng, len(a.cluster.Nodes)-2)
	if err != nil {
		return nil, "", err
	}
	one, other := nodes[0], nodes[1]
	a.cluster.Stop(one)
	a.cluster.Stop(other)
	one.Addr, other.Addr = other.Addr, one.Addr
	one.DebugAddr, other.DebugAddr = other.DebugAddr, one.DebugAddr
	one.PeerAddr, other.PeerAddr = other.PeerAddr, one.PeerAddr
	one.GossipAddr, other.GossipAddr = other.GossipAddr, one.GossipAddr
	heal := func(context.Context) error {
		for _, n := range nodes {
			a.cluster.WriteConfig(n)
			n.Start() // start both first: neither may be ready without the other
		}
		for _, n := range nodes {
			n.WaitReady()
			if a.cluster.DynamicBalancer != nil {
				a.cluster.DynamicBalancer.Enable(n.Slot, n.Addr)
			}
		}
		return a.waitHealthy()
	}
	return heal, names(nodes), nil
}

// rollAll restarts the nodes gracefully, one at a time and the leader last.
func rollAll(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	nodes, err := a.takeAllBut(rng, 0)
	if err != nil {
		return nil, "", err
	}
	a.cluster.RollingRestart(func(*harness.Node) {})
	return func(context.Context) error { return a.waitHealthy() }, names(nodes), nil
}

// transferLoop transfers leadership repeatedly without a pause.
func transferLoop(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	var steps [8][2]int
	for i := range steps {
		steps[i] = [2]int{rng.IntN(1 << 16), rng.IntN(1 << 16)}
	}
	nodes, err := a.takeAllBut(rng, 0)
	if err != nil {
		return nil, "", err
	}
	for _, s := range steps {
		by, to := a.cluster.Nodes[s[0]%len(a.cluster.Nodes)], a.cluster.Nodes[s[1]%len(a.cluster.Nodes)]
		if err := a.cluster.TransferLeadership(by, to); err != nil {
			return nil, "", err
		}
	}
	return func(context.Context) error { return nil }, fmt.Sprintf("%d among %s", len(steps), names(nodes)), nil
}

// rotateSecret performs the first half of a rotation of the cluster secret. Healing performs the rest. As for a stolen
// secret, it does not wait until the registry tokens have expired, so clients must replace them.
func rotateSecret(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	fresh := fmt.Sprintf("rotated-%016x%016x%016x%016x", rng.Uint64(), rng.Uint64(), rng.Uint64(), rng.Uint64())
	nodes, err := a.takeAllBut(rng, 0)
	if err != nil {
		return nil, "", err
	}
	a.registryClient(nodes[0].Addr, false).Bearer(a.t, a.robot) // so that a token exists under any workload
	turns := a.cluster.RotationSteps(fresh)
	turns[2].Advice = "registry token signed with"
	turn := func(i int) { a.cluster.ApplyRotationStep(turns[i], a.cluster.Nodes[i%len(a.cluster.Nodes)]) }
	turn(0)
	turn(1)
	heal := func(context.Context) error {
		turn(2)
		turn(3)
		return nil
	}
	return heal, names(nodes), nil
}

// clone starts a second node on a copy of a node's data directory. If the original responds, the clone must refuse to start.
// If the original is paused at that moment, the clone starts, and must exit once the two see each other, because it is the
// younger one. Only a follower is paused: there is no guarantee if both copies of a voter have voted.
func clone(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	paused := rng.IntN(2) == 0
	n, err := a.take(rng)
	if err != nil {
		return nil, "", err
	}
	if leads, err := n.Metric("pontoon_raft_leader"); err != nil || leads != 0 {
		paused = false
	}
	twin := a.cluster.NewNodeWithoutVolume(n.Name+"-clone", n.Slot)
	twin.AssignAddrs()
	n.Proc.Pause()
	if err := n.Proc.WaitStopped(5 * time.Second); err != nil {
		return nil, "", err
	}
	if err := harness.RunCommand("cp", "-a", filepath.Join(a.cluster.DataDir, n.Name), filepath.Join(a.cluster.DataDir, twin.Name)); err != nil {
		return nil, "", err
	}
	if !paused {
		n.Proc.Resume()
	}
	a.cluster.WriteConfig(twin)
	twin.StartAllowingExit()
	if paused {
		if err := waitCloneCheck(twin, 30*time.Second); err != nil {
			return nil, "", err
		}
		n.Proc.Resume()
	}
	heal := func(context.Context) error {
		defer a.cluster.Wipe(twin)
		defer func() { _ = a.mesh.Leave(twin.Name) }() // its proxies are no longer needed
		if err := twin.Proc.WaitExit(time.Minute); err == nil {
			return twin.Proc.RecordBadExit("is a clone and ended as if nothing were wrong")
		}
		if log := harness.Tail(twin.Proc.Log.Name(), 20); !strings.Contains(log, "the data directory was copied") {
			return fmt.Errorf("%s does not report that it is a clone: %s", twin.Name, log)
		}
		n.WaitReady()
		return a.waitHealthy()
	}
	return heal, fmt.Sprintf("%s, paused meanwhile: %v", n.Name, paused), nil
}

// waitCloneCheck waits until a node has passed its check for clones, or has exited.
func waitCloneCheck(n *harness.Node, within time.Duration) error {
	for deadline := time.Now().Add(within); ; time.Sleep(20 * time.Millisecond) {
		if n.Proc.Exited() {
			return nil
		}
		if _, err := n.Metric("pontoon_raft_applied_index"); err == nil {
			return nil
		} else if time.Now().After(deadline) {
			return err
		}
	}
}
