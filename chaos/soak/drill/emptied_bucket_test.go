package drill

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

// TestAnEmptiedBucketIsServedAndRefilledFromTheReplica empties the primary bucket while clients push and pull. No pull of a
// replicated image may fail, and the bucket is refilled only after an operator confirms, also across a change of leader.
func TestAnEmptiedBucketIsServedAndRefilledFromTheReplica(t *testing.T) {
	t.Parallel()
	during := 5 * time.Second
	if harness.Long {
		during = 2 * time.Minute
	}
	primary := harness.NewBucket(t)
	d := harness.NewCluster(t, primary, harness.Options{ExtraYAML: harness.ReplicaYAML(harness.NewBucket(t))})
	n := d.Nodes[0]

	before := &loadgen.Traffic{URL: d.URL(), PushInterval: 50 * time.Millisecond}
	pushing, stopPushing := context.WithTimeout(t.Context(), during)
	defer stopPushing()
	var clients sync.WaitGroup
	for i := range 4 {
		clients.Go(func() { before.RunPusher(pushing, i) })
	}
	clients.Wait()
	n.MustCLI("storage", "status", "--wait", "100s")
	replicated, err := primary.LayerKeys(t.Context())
	harness.Must(t, err)

	// Pushes may fail from here on, and may lose layers that were deleted before they were copied.
	working, stop := context.WithCancel(t.Context())
	defer clients.Wait()
	defer stop()
	before.PullInterval = 20 * time.Millisecond
	for i := range 4 {
		clients.Go(func() { before.RunPuller(working, i) })
	}
	var lateTags atomic.Int64
	clients.Go(func() {
		for r := harness.NewClient(d.URL()); working.Err() == nil; harness.Sleep(working, 200*time.Millisecond) {
			if _, err := loadgen.PushImage(working, r, "late/app", fmt.Sprint("t", lateTags.Load())); err == nil {
				lateTags.Add(1)
			}
		}
	})

	primary.Empty(t)
	harness.Sleep(t.Context(), max(during, 15*time.Second)) // Every node checks its bucket in this time.
	if out, err := n.CLI("storage", "scrub", "--wait"); err == nil {
		t.Errorf("a scrub of the emptied bucket succeeded:\n%s", out)
	}
	n.MustCLI("storage", "scrub", "--cancel")
	keys, err := primary.LayerKeys(t.Context())
	harness.Must(t, err)
	for key := range keys {
		if _, old := replicated[key]; old {
			t.Fatalf("%s was refilled without a confirmation", key)
		}
	}

	began := time.Now()
	n.MustCLI("gc", "take-ownership", "--new-store", "--yes")
	d.Leader(time.Minute).MustCLI("cluster", "transfer")
	harness.Eventually(t, 10*time.Minute, "the refill", func() error {
		harness.Sleep(t.Context(), time.Second)
		keys, err := primary.LayerKeys(t.Context())
		for key, size := range replicated {
			if got, found := keys[key]; err == nil && (!found || got != size) {
				return fmt.Errorf("%s has %d bytes, want %d", key, got, size)
			}
		}
		return err
	})
	t.Logf("%d layers were refilled in %v", len(replicated), time.Since(began).Round(time.Millisecond))
	stop()
	clients.Wait()
	if t.Logf("%d pulls of %d images; %d later pushes", before.Pulls, len(before.Images), lateTags.Load()); before.Pulls == 0 || len(before.Violations) > 0 {
		t.Errorf("%d failures, such as %v", len(before.Violations), harness.FirstN(before.Violations, 5))
	}

	// The scrub may report only late layers, and pushing them again repairs all images.
	out, _, _ := n.MeasureCLI("storage", "scrub", "--wait")
	if slices.ContainsFunc(before.Images, func(i loadgen.PushedImage) bool { return strings.Contains(out, i.Repo) }) {
		t.Errorf("the scrub reports replicated images:\n%s", out)
	}
	for i := range lateTags.Load() + 1 {
		_, err := loadgen.PushImage(t.Context(), harness.NewClient(d.URL()), "late/app", fmt.Sprint("t", i))
		harness.Must(t, err)
	}
	n.MustCLI("storage", "scrub", "--wait")
	n.MustCLI("storage", "status", "--wait", "100s")
	n.MustCLI("snapshot", "verify", "latest", "--deep")
	n.MustCLI("gc", "verify")
	d.WaitConverged()
}
