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

// harm is the shape of fault.inject.
type harm func(ctx context.Context, a *testbed, chance *rand.Rand) (heal func(ctx context.Context) error, detail string, err error)

// short is how long a fault is held that does its work while it is injected.
var short = [2]time.Duration{time.Millisecond, 2 * time.Millisecond}

// procFaults returns the faults of processes and disks. After each, the cluster has as many running, healthy nodes as before.
func procFaults() []fault {
	return []fault{
		{name: "kill-majority", weight: 1, alone: true, confined: true, inject: killOut(1)},
		{name: "kill-all", weight: 1, alone: true, confined: true, inject: killOut(0)},
		{name: "power-cut", weight: 2, confined: true, inject: cutOf((*testbed).take)},
		{name: "power-cut-leader", weight: 2, confined: true, inject: cutOf((*testbed).takeLeader)},
		{name: "power-cut-all", weight: 1, alone: true, confined: true, inject: cutAll},
		{name: "disk-full", weight: 1, inject: fullOf((*testbed).take)},
		{name: "disk-full-leader", weight: 1, inject: fullOf((*testbed).takeLeader)},
		{name: "log-reader-stops", weight: 1, alone: true, confined: true, inject: unread},
	}
}

// crowd takes all nodes but so many, which ones the chance says.
func (a *testbed) crowd(chance *rand.Rand, spare int) ([]*harness.Node, error) {
	var nodes []*harness.Node
	for range len(a.d.Nodes) - spare {
		n, err := a.take(chance)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// killOut kills all nodes but so many, which are fewer than a majority, at once.
func killOut(spare int) harm {
	return func(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
		nodes, err := a.crowd(chance, spare)
		if err != nil {
			return nil, "", err
		}
		for _, n := range nodes {
			n.Proc.Kill()
		}
		return startAll(nodes), names(nodes), nil
	}
}

// startAll starts nodes that have ended and waits until they serve.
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

// noVolume is the answer of a fault of disks where nodes have none.
func noVolume(n *harness.Node) error {
	if n.Volume == nil {
		return fmt.Errorf("NOT RUN, %s has no disk of its own: %w", n.Name, errNobody)
	}
	return nil
}

// cutOf takes the power from one node: what it did not sync is gone. Mostly that happens between two steps of a write, the
// rest of the time at any moment.
func cutOf(whom func(*testbed, *rand.Rand) (*harness.Node, error)) harm {
	return func(ctx context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
		points := []string{"", "log.store.before", "log.store.after", "state.apply.after", "state.commit.before", "state.commit.after"}
		point := points[chance.IntN(len(points))]
		n, err := whom(a, chance)
		if err == nil {
			err = noVolume(n)
		}
		if err != nil {
			return nil, "", err
		}
		if point != "" && n.Faults != nil {
			held, err := n.Faults.Pause(ctx, point, "")
			if err == nil {
				err = held.WaitTriggered(ctx, 5*time.Second)
			}
			if err != nil { // nobody wrote
				point = "any moment"
			}
		}
		return startAll([]*harness.Node{n}), n.Name + " at " + cmp.Or(point, "any moment"), cutPower(a.d, n)
	}
}

// cutAll takes the power from all nodes at one moment.
func cutAll(_ context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
	nodes, err := a.crowd(chance, 0)
	if err == nil {
		err = noVolume(nodes[0])
	}
	if err != nil {
		return nil, "", err
	}
	return startAll(nodes), names(nodes), cutPower(a.d, nodes...)
}

// fullOf fills the disk of one node: so that it must not lead, so that it must leave Raft, or to the last block, at which it
// may end by itself. A node that has ended is started on the full disk before there is space again.
func fullOf(whom func(*testbed, *rand.Rand) (*harness.Node, error)) harm {
	return func(ctx context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
		mib := []int64{20, 6, 0}[chance.IntN(3)]
		n, err := whom(a, chance)
		if err == nil && n.Faults == nil {
			err = noVolume(n)
		}
		if err != nil {
			return nil, "", err
		}
		fill, free := fullDisk(n, mib)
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

// fullDisk answers how a node's disk is filled, but for so many MiB, and emptied: in truth, or where it has no disk of its own,
// in its belief.
func fullDisk(n *harness.Node, mib int64) (fill, free func(context.Context) error) {
	if n.Volume == nil {
		return func(ctx context.Context) error { return n.Faults.SetFreeSpace(ctx, mib*harness.MiB) },
			func(ctx context.Context) error { return n.Faults.SetFreeSpace(ctx, -1) }
	}
	return func(context.Context) error { return harness.FillDisk(n.Volume.Path, mib*harness.MiB) },
		func(context.Context) error { return harness.UnfillDisk(n.Volume.Path) }
}

// unread lets nobody read the log of the leader, and stops the other nodes for a moment, one after the other: then a leader logs
// in the middle of its work. Each node must take a write before the log is read again.
func unread(ctx context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
	leader, err := a.takeLeader(chance)
	if err != nil {
		return nil, "", err
	}
	others, err := a.crowd(chance, 1)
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
		harness.Sleep(ctx, 3*harness.LeaseTime) // so that the leader misses it
		other.Proc.Resume()
	}
	heal := func(ctx context.Context) error {
		defer read()
		ctx, cancel := context.WithTimeout(ctx, time.Minute) // a busy machine loses leaders for a while
		defer cancel()
		for _, n := range a.d.Nodes {
			if err := checkWritable(ctx, n); err != nil {
				return fmt.Errorf("while nobody reads the log of %s: %s takes no write: %w", leader.Name, n.Name, err)
			}
		}
		return nil
	}
	return heal, leader.Name, nil
}

// checkWritable is nil once the node has taken a write, which leaves nothing behind: an upload that is begun and given up.
func checkWritable(ctx context.Context, n *harness.Node) error {
	client := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	for {
		begun, err := exchange(ctx, client, n.URL(), request{method: http.MethodPost, path: "/v2/unread/blobs/uploads/"})
		if err = wanted(http.StatusAccepted)(begun, err); err == nil {
			err = wanted(http.StatusNoContent)(exchange(ctx, client, n.URL(), request{method: http.MethodDelete, path: begun.Header.Get("Location")}))
		}
		if err == nil || ctx.Err() != nil {
			return err
		}
		harness.Sleep(ctx, 50*time.Millisecond)
	}
}
