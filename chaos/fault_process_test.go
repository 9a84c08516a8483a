package chaos

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// injectFunc is the type of fault.inject.
type injectFunc func(ctx context.Context, a *testbed, rng *rand.Rand) (heal func(ctx context.Context) error, detail string, err error)

// shortHold is the hold time of a fault that does all its work during injection.
var shortHold = [2]time.Duration{time.Millisecond, 2 * time.Millisecond}

// processFaults returns the faults of processes and disks. After each, the cluster has as many running, healthy nodes as before.
func processFaults() []fault {
	return []fault{
		{name: "kill-majority", weight: 1, exclusive: true, confined: true, inject: killAllBut(1)},
		{name: "kill-all", weight: 1, exclusive: true, confined: true, inject: killAllBut(0)},
		{name: "power-cut", weight: 2, confined: true, inject: cutPowerOfOne((*testbed).take)},
		{name: "power-cut-leader", weight: 2, confined: true, inject: cutPowerOfOne((*testbed).takeLeader)},
		{name: "power-cut-all", weight: 1, exclusive: true, confined: true, inject: cutPowerOfAll},
		{name: "disk-full", weight: 1, inject: fillDisk((*testbed).take)},
		{name: "disk-full-leader", weight: 1, inject: fillDisk((*testbed).takeLeader)},
		{name: "log-reader-stops", weight: 1, exclusive: true, confined: true, inject: stallLogReader},
	}
}

// takeAllBut claims all nodes except for spare random ones.
func (a *testbed) takeAllBut(rng *rand.Rand, spare int) ([]*harness.Node, error) {
	var nodes []*harness.Node
	for range len(a.cluster.Nodes) - spare {
		n, err := a.take(rng)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// killAllBut returns a fault that kills all nodes at once, except for spare nodes, which are fewer than a majority.
func killAllBut(spare int) injectFunc {
	return func(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		nodes, err := a.takeAllBut(rng, spare)
		if err != nil {
			return nil, "", err
		}
		for _, n := range nodes {
			n.Proc.Kill()
		}
		return startAll(nodes), names(nodes), nil
	}
}

// startAll returns a function that starts the nodes and waits until they are ready.
func startAll(nodes []*harness.Node) func(context.Context) error {
	return func(context.Context) error {
		for _, n := range nodes {
			n.Start()
		}
		for _, n := range nodes {
			n.WaitReady()
		}
		return nil
	}
}

func names(nodes []*harness.Node) string {
	var all []string
	for _, n := range nodes {
		all = append(all, n.Name)
	}
	return strings.Join(all, ", ")
}

// requireVolume returns an error if the node has no volume of its own.
func requireVolume(n *harness.Node) error {
	if n.Volume == nil {
		return fmt.Errorf("NOT RUN, %s has no disk of its own: %w", n.Name, errNoTarget)
	}
	return nil
}

// cutPowerOfOne returns a fault that cuts the power of one node, which loses all unsynced data. It usually strikes between
// two steps of a write, and otherwise at an arbitrary moment.
func cutPowerOfOne(target func(*testbed, *rand.Rand) (*harness.Node, error)) injectFunc {
	return func(ctx context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		points := []string{"", "log.store.before", "log.store.after", "state.apply.after", "state.commit.before", "state.commit.after"}
		point := points[rng.IntN(len(points))]
		n, err := target(a, rng)
		if err == nil {
			err = requireVolume(n)
		}
		if err != nil {
			return nil, "", err
		}
		if point != "" && n.Faults != nil {
			held, err := n.Faults.Pause(ctx, point, "")
			if err == nil {
				err = held.WaitTriggered(ctx, 5*time.Second)
			}
			if err != nil { // no write reached the point
				point = "any moment"
			}
		}
		return startAll([]*harness.Node{n}), n.Name + " at " + cmp.Or(point, "any moment"), cutPower(a.cluster, n)
	}
}

// cutPowerOfAll cuts the power of all nodes at once.
func cutPowerOfAll(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	nodes, err := a.takeAllBut(rng, 0)
	if err == nil {
		err = requireVolume(nodes[0])
	}
	if err != nil {
		return nil, "", err
	}
	return startAll(nodes), names(nodes), cutPower(a.cluster, nodes...)
}

// fillDisk returns a fault that fills a node's disk to one of three levels: it must not lead, it must leave Raft, or the disk
// is completely full and the node may exit. A node that has exited is restarted on the full disk before space is freed.
func fillDisk(target func(*testbed, *rand.Rand) (*harness.Node, error)) injectFunc {
	return func(ctx context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		mib := []int64{20, 6, 0}[rng.IntN(3)]
		n, err := target(a, rng)
		if err == nil && n.Faults == nil {
			err = requireVolume(n)
		}
		if err != nil {
			return nil, "", err
		}
		fill, free := diskFiller(n, mib)
		n.Proc.AllowExit()
		heal := func(ctx context.Context) error {
			if err := n.Supervise(ctx, 45*time.Second, func() error { return n.CheckNotReady("disk full: ") }); err != nil {
				return err
			}
			if err := free(ctx); err != nil {
				return err
			}
			return n.SuperviseUntilReady(ctx, time.Minute)
		}
		return heal, fmt.Sprintf("%s, %d MiB free", n.Name, mib), fill(ctx)
	}
}

// diskFiller returns functions that fill a node's disk up to mib free MiB and free it again. Without a volume, they fake the
// free space instead.
func diskFiller(n *harness.Node, mib int64) (fill, free func(context.Context) error) {
	if n.Volume == nil {
		return func(ctx context.Context) error { return n.Faults.SetFreeSpace(ctx, mib*harness.MiB) },
			func(ctx context.Context) error { return n.Faults.SetFreeSpace(ctx, -1) }
	}
	return func(context.Context) error { return harness.FillDisk(n.Volume.Path, mib*harness.MiB) },
		func(context.Context) error { return harness.UnfillDisk(n.Volume.Path) }
}

// stallLogReader stalls the reader of the leader's log and briefly pauses each other node, which makes the leader log in the
// middle of its work. Every node must accept a write before the log is read again.
func stallLogReader(ctx context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	leader, err := a.takeLeader(rng)
	if err != nil {
		return nil, "", err
	}
	others, err := a.takeAllBut(rng, 1)
	if err != nil {
		return nil, "", err
	}
	if leader.Proc.LogPipe == nil {
		return nil, "", fmt.Errorf("%s writes its log itself", leader.Name)
	}
	read, err := leader.Proc.LogPipe.Stall()
	if err != nil {
		return nil, "", fmt.Errorf("stop the reader of %s: %w", leader.Name, err)
	}
	for _, other := range others {
		other.Proc.Pause()
		harness.Sleep(ctx, 3*harness.LeaseTime) // long enough for the leader to notice
		other.Proc.Resume()
	}
	heal := func(ctx context.Context) error {
		defer read()
		ctx, cancel := context.WithTimeout(ctx, time.Minute) // a busy machine may have no leader for a while
		defer cancel()
		for _, n := range a.cluster.Nodes {
			if err := a.checkWritable(ctx, n); err != nil {
				return fmt.Errorf("while the log of %s is blocked: %s accepts no write: %w", leader.Name, n.Name, err)
			}
		}
		return nil
	}
	return heal, leader.Name, nil
}

// checkWritable retries until the node accepts a write that leaves nothing behind: it starts and cancels an upload.
func (a *testbed) checkWritable(ctx context.Context, n *harness.Node) error {
	client, base := a.httpClient(a.robot, false, false), "https://"+n.Addr
	client.Timeout = 5 * time.Second
	for {
		begun, err := exchange(ctx, client, base, request{method: http.MethodPost, path: "/v2/unread/blobs/uploads/"})
		if err = expectStatus(http.StatusAccepted)(begun, err); err == nil {
			err = expectStatus(http.StatusNoContent)(exchange(ctx, client, base,
				request{method: http.MethodDelete, path: begun.Header.Get("Location")}))
		}
		if err == nil || ctx.Err() != nil {
			return err
		}
		harness.Sleep(ctx, 50*time.Millisecond)
	}
}
