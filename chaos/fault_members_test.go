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

// memberFaults change who is a member, and where. Nothing else is changed meanwhile: the cluster promises to survive the
// loss of a minority, and a member on its way in or out is that already.
func memberFaults() []fault {
	return []fault{
		{name: "join-and-leave", weight: 2, alone: true, inject: joinAndLeave},
		{name: "wipe", weight: 2, alone: true, inject: wipe},
		{name: "lost-directory", weight: 1, alone: true, inject: loseDirectory},
		{name: "remove", weight: 2, alone: true, hold: [2]time.Duration{8 * time.Second, 15 * time.Second}, inject: remove},
		{name: "clone", weight: 1, alone: true, inject: clone},
		{name: "move", weight: 1, alone: true, inject: moveOne},
		{name: "swap-addresses", weight: 1, alone: true, inject: swapTwo},
		{name: "rolling-restart", weight: 1, alone: true, hold: short, inject: rollAll},
		{name: "transfer-loop", weight: 1, alone: true, hold: short, inject: transferLoop},
		{name: "rotate-secret", weight: 1, alone: true, inject: rotateSecret},
	}
}

// settled waits until the cluster is whole, and tells the others who is there.
func (a *testbed) settled() error {
	a.publish()
	a.d.WaitHealthy(harness.SettleTimeout)
	return nil
}

// joinAndLeave lets a new node join, and heals by letting one leave for good: the new one, or one that was there before, which
// may lead.
func joinAndLeave(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
	leaver := chance.IntN(1 << 16)
	if len(a.d.Nodes) >= a.d.Options.MaxNodes {
		return nil, "", errNobody
	}
	n := a.d.Join()
	a.claim(n)
	a.publish()
	gone := a.d.Nodes[leaver%len(a.d.Nodes)]
	heal := func(context.Context) error {
		a.d.Leave(gone)
		return a.settled()
	}
	return heal, n.Name + " joins, " + gone.Name + " leaves", nil
}

// wipe kills a node and takes its disk. It comes back as a new node under its old name and addresses.
func wipe(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
	n, err := a.take(chance)
	if err != nil {
		return nil, "", err
	}
	n.Proc.Kill()
	a.d.Wipe(n)
	heal := func(context.Context) error {
		a.d.Restart(n)
		return a.settled()
	}
	return heal, n.Name, nil
}

// loseDirectory takes the data directory of a node away while it runs: emptied, or gone from where it was. The node must end by
// itself and say so, and comes back as a new one.
func loseDirectory(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
	emptied := chance.IntN(2) == 0
	n, err := a.take(chance)
	if err != nil {
		return nil, "", err
	}
	n.Proc.AllowExit()
	if err := removeDataDir(a.d, n, emptied); err != nil {
		return nil, "", err
	}
	heal := func(context.Context) error {
		err := checkDataDirLossReported(n)
		a.d.Wipe(n)
		a.d.Restart(n)
		return errors.Join(err, a.settled())
	}
	return heal, fmt.Sprintf("%s, emptied: %v", n.Name, emptied), nil
}

// removeDataDir empties the data directory of a node that runs, or lets it vanish with all that is in it.
func removeDataDir(d *harness.Cluster, n *harness.Node, emptied bool) error {
	dir := filepath.Join(d.DataDir, n.Name)
	switch {
	case !emptied && n.Volume != nil:
		return syscall.Unmount(dir, syscall.MNT_DETACH)
	case !emptied:
		return errors.Join(os.RemoveAll(dir+".taken"), os.Rename(dir, dir+".taken"))
	}
	for deadline := time.Now().Add(5 * time.Second); ; { // the node may still write there
		entries, err := os.ReadDir(dir)
		for _, e := range entries {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
		if err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// exitTaken is how a node ends whose data directory was taken away.
const exitTaken = 71

// checkDataDirLossReported waits until such a node has ended, and says what is wrong with how it did. It runs no more then.
func checkDataDirLossReported(n *harness.Node) error {
	err := n.Proc.WaitExit(departs)
	if !n.Proc.Exited() {
		n.Proc.Kill()
		return fmt.Errorf("its data directory was taken away: %w", err)
	}
	if code := n.Proc.Cmd.ProcessState.ExitCode(); code != exitTaken {
		return n.Proc.RecordBadExit("lost its data directory and ended with exit code %d, want %d", code, exitTaken)
	}
	if log := harness.Tail(filepath.Join(n.LogDir, n.Name+".log"), 20); !strings.Contains(log, "the data directory is no longer available") {
		return n.Proc.RecordBadExit("lost its data directory and does not say so: %s", log)
	}
	return nil
}

// moveOne ends a node, which comes back under other addresses.
func moveOne(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
	n, err := a.take(chance)
	if err != nil {
		return nil, "", err
	}
	a.d.Stop(n)
	n.AssignAddrs()
	heal := func(context.Context) error {
		a.d.Restart(n)
		return a.settled()
	}
	return heal, n.Name, nil
}

// swapTwo ends two nodes, which come back each under the addresses of the other: whoever remembers one reaches the other.
func swapTwo(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
	nodes, err := a.crowd(chance, len(a.d.Nodes)-2)
	if err != nil {
		return nil, "", err
	}
	one, other := nodes[0], nodes[1]
	a.d.Stop(one)
	a.d.Stop(other)
	one.Addr, other.Addr = other.Addr, one.Addr
	one.DebugAddr, other.DebugAddr = other.DebugAddr, one.DebugAddr
	one.PeerAddr, other.PeerAddr = other.PeerAddr, one.PeerAddr
	one.GossipAddr, other.GossipAddr = other.GossipAddr, one.GossipAddr
	heal := func(context.Context) error {
		for _, n := range nodes {
			a.d.WriteConfig(n)
			n.Start() // together: of two voters of three, neither is ready alone
		}
		for _, n := range nodes {
			n.WaitReady()
			if a.d.DynamicBalancer != nil {
				a.d.DynamicBalancer.Enable(n.Slot, n.Addr)
			}
		}
		return a.settled()
	}
	return heal, names(nodes), nil
}

// rollAll restarts one node after the other, gracefully, the leader last.
func rollAll(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
	nodes, err := a.crowd(chance, 0)
	if err != nil {
		return nil, "", err
	}
	a.d.RollingRestart(func(*harness.Node) {})
	return func(context.Context) error { return a.settled() }, names(nodes), nil
}

// transferLoop hands leadership on, as fast as it is taken.
func transferLoop(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
	var steps [8][2]int
	for i := range steps {
		steps[i] = [2]int{chance.IntN(1 << 16), chance.IntN(1 << 16)}
	}
	nodes, err := a.crowd(chance, 0)
	if err != nil {
		return nil, "", err
	}
	for _, s := range steps {
		by, to := a.d.Nodes[s[0]%len(a.d.Nodes)], a.d.Nodes[s[1]%len(a.d.Nodes)]
		if err := a.d.TransferLeadership(by, to); err != nil {
			return nil, "", err
		}
	}
	return func(context.Context) error { return nil }, fmt.Sprintf("%d among %s", len(steps), names(nodes)), nil
}

// rotateSecret replaces the secret of the cluster, half of the way at once, the rest to heal.
func rotateSecret(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
	fresh := fmt.Sprintf("rotated-%016x%016x%016x%016x", chance.Uint64(), chance.Uint64(), chance.Uint64(), chance.Uint64())
	nodes, err := a.crowd(chance, 0)
	if err != nil {
		return nil, "", err
	}
	turns := a.d.RotationSteps(fresh)
	turn := func(i int) { a.d.ApplyRotationStep(turns[i], a.d.Nodes[i%len(a.d.Nodes)]) }
	turn(0)
	turn(1)
	heal := func(context.Context) error {
		turn(2)
		turn(3)
		return nil
	}
	return heal, names(nodes), nil
}

// clone starts a second node on a copy of a node's data directory. Where the first answers, the second refuses to start.
// Where it is paused at that moment, the second starts, and ends once both see each other: the younger of the two. Only a
// follower is paused: nothing is promised where both copies of one voter have voted.
func clone(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
	paused := chance.IntN(2) == 0
	n, err := a.take(chance)
	if err != nil {
		return nil, "", err
	}
	if leads, err := n.Metric("pontoon_raft_leader"); err != nil || leads != 0 {
		paused = false
	}
	twin := a.d.NewNodeWithoutVolume(n.Name+"-clone", n.Slot)
	twin.AssignAddrs()
	n.Proc.Pause()
	if err := waitStopped(n.Proc, 5*time.Second); err != nil {
		return nil, "", err
	}
	if err := harness.RunCommand("cp", "-a", filepath.Join(a.d.DataDir, n.Name), filepath.Join(a.d.DataDir, twin.Name)); err != nil {
		return nil, "", err
	}
	if !paused {
		n.Proc.Resume()
	}
	a.d.WriteConfig(twin)
	twin.StartAllowingExit()
	if paused {
		if err := waitCloneCheck(twin, 30*time.Second); err != nil {
			return nil, "", err
		}
		n.Proc.Resume()
	}
	heal := func(context.Context) error {
		defer a.d.Wipe(twin)
		defer func() { _ = a.mesh.Leave(twin.Name) }() // its lines lead nowhere
		if err := twin.Proc.WaitExit(time.Minute); err == nil {
			return twin.Proc.RecordBadExit("is a clone and ended as if nothing were wrong")
		}
		if log := harness.Tail(twin.Proc.Log.Name(), 20); !strings.Contains(log, "the data directory was copied") {
			return fmt.Errorf("%s, a clone, does not say so: %s", twin.Name, log)
		}
		n.WaitReady()
		return a.settled()
	}
	return heal, fmt.Sprintf("%s, paused meanwhile: %v", n.Name, paused), nil
}

// waitCloneCheck waits until a node has looked for its clones, or has ended.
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
