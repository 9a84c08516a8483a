package perf

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestMeasurePushesWithAReplica compares the p99 latency of image pushes to a cluster that copies them to a replica, and to a
// cluster without a replica. Pushes arrive at a fixed rate. The clusters alternate, and the ratio is the median over the rounds.
// The replica's S3 server shares the machine, so its CPU time counts against the pushes.
func TestMeasurePushesWithAReplica(t *testing.T) {
	if !selected(t) {
		return
	}
	const rounds, interval, layerSize, limit = 7, 50 * time.Millisecond, 256 << 10, 1.2
	during := max(time.Second, time.Duration(float64(15*time.Second)**benchScale))
	without := harness.NewCluster(t, harness.NewBucket(t), harness.Options{NoAccessLog: true})
	with := harness.NewCluster(t, harness.NewBucket(t), harness.Options{NoAccessLog: true, ExtraYAML: "replica:\n" + harness.NewBucket(t).YAML()})
	var images atomic.Int64
	p99 := func(d *harness.Cluster) time.Duration {
		with.Nodes[0].MustCLI("storage", "status", "--wait", "100s") // No round pays for the copies of the previous one.
		client := harness.NewClient(d.URL())
		defer client.HTTP.CloseIdleConnections()
		var mu sync.Mutex // guards took
		var took []time.Duration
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
		return harness.Percentile(took, 99)
	}
	var ratios []float64
	for round := range rounds {
		base, copying := p99(without), p99(with)
		ratios = append(ratios, float64(copying)/float64(base))
		t.Logf("round %d: p99 %v without a replica, %v with one", round+1, base, copying)
	}
	slices.Sort(ratios)
	t.Logf("a replica multiplies the p99 of pushes by %.2f (%.2f to %.2f); the target is at most %v", ratios[rounds/2], ratios[0], ratios[rounds-1], limit)
}
