package perf

import (
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

// measureRegionLayers counts how often a layer crosses to each region. It then pulls layers of region 0 in the farthest region,
// alternating with a cluster that has the same settings, one store and no delays.
func measureRegionLayers(t *testing.T, c *harness.RegionalCluster, token string, during time.Duration) {
	layers := [][]byte{ // The round trip of a current read matters less for a larger layer.
		loadgen.PushAndPullEverywhere(t, c, token, 0, 32*harness.MiB),
		loadgen.PushAndPullEverywhere(t, c, token, 0, 256*harness.MiB),
	}
	loadgen.PushAndPullEverywhere(t, c, token, 2, 4*harness.MiB)

	single := harness.NewAuthCluster(t, harness.NewBucket(t), harness.Options{InitialNodes: 4, NoBalancer: true,
		TLS: true, Certificate: c.Options.Certificate, ClusterYAML: c.Options.ClusterYAML}, "ann", "ben")
	single.MustApplyRules(harness.TeamRules)
	_, followers := single.Roles()
	baseline := c.Client(followers[0])
	baseline = baseline.WithAuth(baseline.Bearer(t, followers[0].RotateRobot("ci"), harness.TeamRepo))
	_, err := harness.PushLayers(t.Context(), baseline, harness.TeamRepo, "layer", "", layers...)
	harness.Must(t, err)

	const rounds = 5
	far := c.Clients(token)[2]
	compare := func(mode string) {
		for _, layer := range layers {
			path := "/v2/" + harness.TeamRepo + "/blobs/" + harness.DigestOf(layer)
			var regional, alone float64
			for range rounds {
				regional += pullRate(t, far, path, during/rounds) / rounds
				alone += pullRate(t, baseline, path, during/rounds) / rounds
			}
			t.Logf("4 clients pull a local layer of %d MiB, %s reads: %.0f MB/s, %.2f of a single region's %.0f MB/s (goal: 0.9)",
				len(layer)/harness.MiB, mode, regional, regional/alone, alone)
		}
	}
	compare("recent")
	for _, n := range []*harness.Node{c.Nodes[len(c.Nodes)-1], followers[0]} {
		c.Stop(n)
		n.EditConfig("recent: true", "recent: false")
		n.Start()
		n.WaitReady()
	}
	compare("current")
}

// pullRate returns the MB per second at which four clients download a layer.
func pullRate(t *testing.T, client *harness.Client, path string, during time.Duration) float64 {
	var bytes atomic.Int64
	var group sync.WaitGroup
	began := time.Now()
	for range 4 {
		group.Go(func() {
			for time.Since(began) < during {
				response, err := client.HTTP.Get(client.BaseURL + path)
				if err != nil {
					t.Error(err)
					return
				}
				n, err := io.Copy(io.Discard, response.Body)
				response.Body.Close()
				if err != nil || response.StatusCode != http.StatusOK {
					t.Errorf("%s: %s, %v", path, response.Status, err)
					return
				}
				bytes.Add(n)
			}
		})
	}
	group.Wait()
	return rate(bytes.Load(), time.Since(began))
}

// measureRegionLoss destroys the leader's region, whose store is also the nearest one for region 1.
func measureRegionLoss(t *testing.T, c *harness.RegionalCluster, clients []*harness.Client) {
	pushers := loadgen.StartPushers(t, "loss", clients)
	pushers.Await(2, time.Now())
	destroyed := time.Now()
	c.Destroy(c.Cluster, 0)
	for _, region := range []int{1, 2} {
		t.Logf("region %d, longest wait for a complete push after region 0 was destroyed (goal: 10s): %v",
			region, pushers.Await(region, destroyed))
	}
	pushers.Stop()
	pushers.Verify(clients[1:]...)
}
