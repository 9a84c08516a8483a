package perf

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// newDistantBucket starts an S3 server that uses only idle CPU time. It represents a store on other machines.
func newDistantBucket(t *testing.T) *harness.Bucket {
	program := filepath.Join(t.TempDir(), "versitygw")
	harness.Must(t, os.WriteFile(program, []byte("#!/bin/sh\nexec chrt --idle 0 \"$SERVER\" \"$@\"\n"), 0o755))
	return harness.NewBucketOn(t, program, "SERVER="+harness.RequireProgram(t, "versitygw"))
}

// TestMeasurePushesWithAReplica compares the p99 latency of image pushes without a replica, while they are copied to a replica,
// and while the scrub also verifies both stores at its default limits. Pushes arrive at a fixed rate. The scenarios alternate
// in short rounds, so that they see the same noise. The baseline is measured twice, to show how much of that noise remains.
func TestMeasurePushesWithAReplica(t *testing.T) {
	if !selected(t) {
		return
	}
	const round, interval, layerSize, limit = 3 * time.Second, 50 * time.Millisecond, 256 << 10, 1.2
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
	push(without, interval/2, 3*round) // The first pass of the scrub must outlast a round.
	push(with, interval/2, 3*round)
	catchUp()

	var base, again, copying, scrubbing []time.Duration
	for range max(1, int(20**benchScale)) {
		base = append(base, push(without, interval, round)...)
		copying = append(copying, push(with, interval, round)...)
		catchUp()
		again = append(again, push(without, interval, round)...)
		admin.MustCLI("storage", "scrub")
		scrubbing = append(scrubbing, push(with, interval, round)...)
		admin.MustCLI("storage", "scrub", "--cancel")
		catchUp()
	}
	for _, percentile := range []int{50, 90, 99} {
		baseline := harness.Percentile(slices.Concat(base, again), percentile)
		ratio := func(took []time.Duration) float64 {
			return float64(harness.Percentile(took, percentile)) / float64(baseline)
		}
		t.Logf("p%v: %v without a replica (its halves: %.2f and %.2f); copying %.2f times, copying and scrubbing %.2f times",
			percentile, baseline, ratio(base), ratio(again), ratio(copying), ratio(scrubbing))
	}
	t.Logf("%d pushes in each scenario; the target for the p99 is at most %v times", len(copying), limit)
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
