package perf

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

// newDistantBucket starts an S3 server that uses only idle CPU time. It represents a store on other machines.
func newDistantBucket(t *testing.T) *harness.Bucket {
	program := filepath.Join(t.TempDir(), "versitygw")
	harness.Must(t, os.WriteFile(program, []byte("#!/bin/sh\nexec chrt --idle 0 \"$SERVER\" \"$@\"\n"), 0o755))
	return harness.NewBucketOn(t, program, "SERVER="+harness.RequireProgram(t, "versitygw"))
}

// TestMeasurePushesWithAReplica compares the p99 latency of image pushes without a replica, while they are copied to a replica,
// and while the scrub also verifies both stores at its default limits. Pushes arrive at a fixed rate. The scenarios alternate
// in short rounds, so that they see the same noise.
func TestMeasurePushesWithAReplica(t *testing.T) {
	if !selected(t) {
		return
	}
	// The interval does not divide the periods of the background jobs. Otherwise all ticks of a round would hit a push, or none.
	const round, interval, layerSize = 6 * time.Second, 49 * time.Millisecond, 256 << 10
	without := harness.NewCluster(t, harness.NewBucket(t), harness.Options{NoAccessLog: true})
	with := harness.NewCluster(t, harness.NewBucket(t), harness.Options{NoAccessLog: true, ExtraYAML: "replica:\n" + newDistantBucket(t).YAML()})
	var images atomic.Int64
	push := func(d *harness.Cluster, interval, during time.Duration) (took []time.Duration) {
		client := harness.NewClient(d.URL())
		defer client.HTTP.CloseIdleConnections()
		var mu sync.Mutex // guards took
		paced(interval, during, func(int) {
			tag := fmt.Sprint("v", images.Add(1))
			layer, began := harness.RandomBytes(tag, layerSize), time.Now()
			if _, err := harness.PushLayers(t.Context(), client, "bench/replica", tag, tag, layer); err != nil {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			took = append(took, time.Since(began))
		})
		return took
	}
	admin := with.Nodes[0]
	catchUp := func() { admin.MustCLI("storage", "status", "--wait", "100s") }
	push(without, interval/2, 3*round/2) // The first pass of the scrub must outlast a round.
	push(with, interval/2, 3*round/2)
	catchUp()

	var base, copying, scrubbing loadgen.Rounds
	for range max(1, int(11**benchScale)) {
		base = append(base, push(without, interval, round))
		copying = append(copying, push(with, interval, round))
		catchUp()
		admin.MustCLI("storage", "scrub")
		scrubbing = append(scrubbing, push(with, interval, round))
		admin.MustCLI("storage", "scrub", "--cancel")
		catchUp()
	}
	t.Logf("pushes while copying (the target for the p99 is 1.2): %s", copying.Compare(base))
	t.Logf("pushes while copying and scrubbing: %s", scrubbing.Compare(base))
}

// TestMeasureMemoryOfCopyingAndScrubbing reports the peak heap of a node that fills a new replica and then scrubs both stores, for
// two numbers of layers. The garbage collector runs often, so that the heap is close to the live data.
func TestMeasureMemoryOfCopyingAndScrubbing(t *testing.T) {
	if !selected(t) {
		return
	}
	for _, layers := range []int{int(2000 * *benchScale), int(20_000 * *benchScale)} {
		d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true, NoAccessLog: true})
		n := d.Nodes[0]
		client := harness.NewClient(n.URL())
		var pushes errgroup.Group
		pushes.SetLimit(16)
		for i := range layers {
			pushes.Go(func() error { return client.PushBlob(t.Context(), "bench/memory", fmt.Append(nil, "layer ", i)) })
		}
		harness.Must(t, pushes.Wait())
		d.Stop(n)
		d.Options.ExtraYAML, n.Env = "replica:\n"+harness.NewDirectory(t).YAML(), append(n.Env, "GOGC=10")
		d.Restart(n)
		peakDuring := func(args ...string) (peak float64) {
			done := make(chan error, 1)
			go func() { _, _, err := n.MeasureCLI(args...); done <- err }()
			for {
				heap, err := n.Metric("go_memstats_heap_alloc_bytes")
				harness.Must(t, err)
				peak = max(peak, heap/(1<<20))
				select {
				case err := <-done:
					harness.Must(t, err)
					return peak
				case <-time.After(100 * time.Millisecond):
				}
			}
		}
		t.Logf("%d layers: the heap peaks at %.0f MiB while copying and %.0f MiB while scrubbing",
			layers, peakDuring("storage", "status", "--wait", "10m"), peakDuring("storage", "scrub", "--wait"))
		d.Stop(n)
	}
}
