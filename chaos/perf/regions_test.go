package perf

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestMeasureRegions measures three regions that each have a voter, a non-voter and an S3 server. Clients use the non-voters,
// with a robot's token.
func TestMeasureRegions(t *testing.T) {
	if !selected(t) {
		return
	}
	options := harness.Options{ClusterYAML: []string{"reads: {recent: true, stale: 10m}"}}
	c := harness.NewRegionalCluster(t, nil, 2, options, harness.TeamRules, "ann", "ben")
	token := c.Client(c.Nodes[0]).Bearer(t, c.Nodes[0].RotateRobot("ci"), harness.TeamRepo)
	during := max(time.Duration(*benchScale*float64(6*time.Second)), time.Second)
	t.Run("requests", func(t *testing.T) { measureRegionRequests(t, c, c.Clients(token), during) })
	t.Run("layers", func(t *testing.T) { measureRegionLayers(t, c, token, during) })
	measureRegionLoss(t, c, c.Clients(token))
}

// measureRegionRequests measures reads and small pushes. During the pushes, one client in each region pushes continuously.
func measureRegionRequests(t *testing.T, c *harness.RegionalCluster, clients []*harness.Client, during time.Duration) {
	image := clients[0].PushTiny(t, harness.TeamRepo, "latest")
	measure := func(what, path string, readers int) {
		for region, trip := range []time.Duration{harness.NearTrip, harness.NearTrip, harness.FarTrip} {
			times := readCurrent(t, clients[region], path, readers, during)
			median := harness.Percentile(times, 50)
			t.Logf("region %d, %s: p50 %v (%.2f round trips of %v), p99 %v",
				region, what, median, float64(median)/float64(trip), trip, harness.Percentile(times, 99))
		}
	}
	readCurrent(t, clients[2], image.TagPath(), 16, 15*time.Second) // the nodes started without delays, and must measure them
	measure("16 readers of a tag (goal: 1.2)", image.TagPath(), 16)
	measure("one reader of a digest", image.DigestPath(), 1)

	push := func(ctx context.Context, region int, phase string) {
		var times []time.Duration
		for ctx.Err() == nil {
			began := time.Now()
			if err := harness.PushSmall(t.Context(), clients[region], harness.TeamRepo, fmt.Sprint(phase, region, "-", len(times))); err != nil {
				t.Error(err)
				return
			}
			times = append(times, time.Since(began))
		}
		t.Logf("region %d, push of two blobs and a manifest (goal: 1.6s), %s: p50 %v", region, phase, harness.Percentile(times, 50))
	}
	for region := range clients {
		ctx, cancel := context.WithTimeout(t.Context(), during)
		push(ctx, region, "alone")
		cancel()
	}
	ctx, stop := context.WithCancel(t.Context())
	var pushers sync.WaitGroup
	defer pushers.Wait()
	defer stop()
	for region := range clients {
		pushers.Go(func() { push(ctx, region, "concurrent") })
	}
	measure("16 readers of a tag during pushes (goal: 1.6)", image.TagPath(), 16)
	if leader := c.Leader(time.Minute); leader != c.Nodes[0] {
		t.Errorf("the leadership moved to %s, so the round trips are wrong", leader.Name)
	}
}

// readCurrent returns the durations of concurrent reads. None may fail or be stale.
func readCurrent(t *testing.T, client *harness.Client, path string, readers int, during time.Duration) []time.Duration {
	times, end := make([][]time.Duration, readers), time.Now().Add(during)
	var group sync.WaitGroup
	for i := range times {
		group.Go(func() {
			for began := time.Now(); began.Before(end); began = time.Now() {
				response, err := client.Expect(t.Context(), http.StatusOK, http.MethodGet, path, nil, nil)
				if err != nil || response.Header.Get("Warning") != "" {
					t.Errorf("%s: %v, Warning: %q", path, err, response.Header.Get("Warning"))
					return
				}
				times[i] = append(times[i], time.Since(began))
			}
		})
	}
	group.Wait()
	return slices.Concat(times...)
}
