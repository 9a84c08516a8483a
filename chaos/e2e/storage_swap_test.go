package e2e

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// swapLoad pushes and pulls images until it is stopped. Pushes may fail, but pulls of acknowledged images must not.
type swapLoad struct {
	mu   sync.Mutex
	tags []string
}

func (l *swapLoad) acknowledged() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tags
}

func (l *swapLoad) start(t *testing.T, to, from *harness.Node) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for i, client := 0, harness.NewClient(to.URL()); ctx.Err() == nil; i++ {
			tag := fmt.Sprint("v", i)
			if _, err := harness.PushLayers(ctx, client, "team/app", tag, "", harness.RandomBytes(tag, 50_000)); err == nil {
				l.mu.Lock()
				l.tags = append(l.tags, tag)
				l.mu.Unlock()
			}
			harness.Sleep(ctx, 100*time.Millisecond)
		}
	})
	wg.Go(func() {
		for client := harness.NewClient(from.URL()); ctx.Err() == nil; harness.Sleep(ctx, 20*time.Millisecond) {
			if tags := l.acknowledged(); len(tags) > 0 {
				if _, err := client.PullImage(ctx, "team/app", tags[len(tags)-1]); err != nil && ctx.Err() == nil {
					t.Errorf("a pull failed: %v", err)
					return
				}
			}
		}
	})
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	return stop
}

// waitForPushes waits until three more pushes have been acknowledged.
func (l *swapLoad) waitForPushes(t *testing.T) {
	want := len(l.acknowledged()) + 3
	harness.Eventually(t, time.Minute, "pushes", func() error {
		if got := len(l.acknowledged()); got < want {
			return fmt.Errorf("%d of %d are acknowledged", got, want)
		}
		return nil
	})
}

func expectPrimary(t *testing.T, n *harness.Node, b *harness.Bucket) {
	t.Helper()
	if line, _, _ := strings.Cut(n.MustCLI("storage", "status"), "\n"); !strings.Contains(line, strings.TrimPrefix(b.Endpoint, "http://")) {
		t.Fatalf("%s reports %q, expected the primary store at %s", n.Name, line, b.Endpoint)
	}
}

// TestMoveToAnotherBucketWhileServing follows deploy/docs/admin/move-storage.md with two S3 servers.
func TestMoveToAnotherBucketWhileServing(t *testing.T) {
	t.Parallel()
	old, fresh := harness.NewBucket(t), harness.NewBucket(t)
	replica := harness.ReplicaYAML(fresh)
	extra := "cache: {size: 0}\n" + replica
	d := harness.NewCluster(t, old, harness.Options{NoBalancer: true, DrainDelay: "0s", ExtraYAML: extra})
	leader, followers := d.Roles()
	n, other := followers[0], followers[1]
	var load swapLoad
	stop := load.start(t, n, other)
	load.waitForPushes(t)
	n.MustCLI("storage", "status", "--wait", "50s")
	load.waitForPushes(t)

	// The command gives up and the leader dies before the swap has finished.
	expectFailure(t, n, "and continues", "storage", "swap", "--yes", "--wait", "1ms")
	harness.Eventually(t, time.Minute, "the switch", func() error {
		if log, err := n.LogSince(0); err != nil || !strings.Contains(log, "the stores have swapped roles") {
			return fmt.Errorf("%s has not switched", n.Name)
		}
		return nil
	})
	leader.Proc.Kill()
	load.waitForPushes(t)
	n.WaitForOutput("complete ", "storage", "status")
	n.MustCLI("storage", "status", "--wait", "50s")
	expectPrimary(t, n, fresh)

	// Two more swaps under load end with the same roles.
	d.Revive(leader)
	expectPrimary(t, leader, fresh)
	for _, primary := range []*harness.Bucket{old, fresh} {
		n.MustCLI("storage", "swap", "--yes")
		expectPrimary(t, other, primary)
		load.waitForPushes(t)
		n.MustCLI("storage", "status", "--wait", "50s")
	}
	stop()
	before := load.acknowledged()
	n.MustCLI("storage", "status", "--wait", "50s")
	n.MustCLI("gc", "verify")

	// A node that has only the old store says so.
	d.Stop(other)
	other.EditConfig(replica, "")
	other.Start()
	harness.Eventually(t, time.Minute, "the error", func() error {
		if log, err := other.LogSince(0); err != nil || !strings.Contains(log, "which this node's configuration lacks") {
			return fmt.Errorf("%s has not logged it", other.Name)
		}
		return nil
	})

	// The old store can be removed.
	other.Proc.Kill()
	other.EditConfig(old.Endpoint, fresh.Endpoint)
	other.Start()
	other.WaitReady()
	expectPulls(t, other, "team/app", before...)

	// A restore with the unchanged configuration uses the new primary store.
	for _, n := range d.Nodes {
		n.Proc.Kill()
	}
	restored := d.Sibling("restored", extra)
	restored.Restore("latest")
	old.Server.Kill()
	restored.StartFirst()
	expectPulls(t, restored.Nodes[0], "team/app", before...)
	restored.Nodes[0].PushSmall("team/app", "restored")
}

func TestASwapCopiesTheQueuedLayersToTheNewDirectory(t *testing.T) {
	t.Parallel()
	old, fresh := harness.NewDirectory(t), harness.NewDirectory(t)
	replica := harness.ReplicaYAML(fresh) + "  bandwidth: 1MiB\n"
	d := harness.NewCluster(t, old, harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s", ExtraYAML: "cache: {size: 0}\n" + replica})
	n := d.Nodes[0]
	n.MustCLI("storage", "status", "--wait", "50s")
	layer := harness.RandomBytes("queued", 5<<20)
	_, err := harness.PushLayers(t.Context(), harness.NewClient(n.URL()), "team/app", "v1", "", layer)
	harness.Must(t, err)
	expectSuccess(t, n, "the primary store is filesystem "+fresh.Root, "storage", "swap", "--yes")
	n.MustCLI("storage", "status", "--wait", "50s")
	if !fresh.Contains(t, layer) {
		t.Error("the new primary store lacks a layer that was queued during the swap")
	}

	harness.Must(t, n.Proc.Terminate(time.Minute))
	restored := d.Sibling("restored", "cache: {size: 0}\n"+replica)
	restored.Restore("latest")
	harness.Must(t, os.RemoveAll(old.Root))
	restored.StartFirst()
	expectPulls(t, restored.Nodes[0], "team/app", "v1")
	expectFailure(t, restored.Nodes[0], "cannot swap the stores", "storage", "swap", "--yes")
}
