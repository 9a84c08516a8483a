package soak

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var coldSize = flag.Int64("coldsize", 4, "MiB of each layer in TestConcurrentPullsReadColdLayersFromS3Once, below 32")

func TestConcurrentPullsReadColdLayersFromS3Once(t *testing.T) {
	c := harness.NewCachedCluster(t, harness.Options{})
	layers, began := c.PushLayers("cold", 20, *coldSize*harness.MiB), time.Now()
	c.ExpectOneReadPerLayer(200, layers)
	t.Logf("%v; total for all nodes: %v hits, %v joins, %v fallbacks, %.0f MiB of memory", time.Since(began).Round(time.Millisecond),
		c.SumMetric("pontoon_cache_hits_total", c.Nodes...), c.SumMetric("pontoon_cache_joins_total", c.Nodes...),
		c.SumMetric("pontoon_cache_fallbacks_total", c.Nodes...), c.SumMetric("process_resident_memory_bytes", c.Nodes...)/harness.MiB)
}

// TestCachesSurviveFaultsAndEvictDeletedLayers verifies that pulls survive restarts, corrupt cache files, a paused peer
// and a full disk, and that collected layers leave the caches. Unlike TestChaos, it uses layers that span many blocks.
func TestCachesSurviveFaultsAndEvictDeletedLayers(t *testing.T) {
	c := harness.NewCachedCluster(t, harness.Options{VolumeMiB: 256, ClusterYAML: []string{"log: {size: 1MiB}", "disk: {minfree: 32MiB, ballast: 16MiB}"},
		ExtraYAML: "gc: {unsafeshort: true, grace: 10m, delay: 1s, schedule: never}\ntrash: {keep: 0}\n"})
	layers := c.PushLayers("hot", 6, 8*harness.MiB)
	c.ExpectOneReadPerLayer(6, layers)
	leader := c.Leader(10 * time.Second)
	other, third := c.Others(leader)[0], c.Others(leader)[1]

	other.Proc.Kill()
	other.Start()
	other.WaitReady()
	c.PullConcurrently(2, layers, other)
	if hits := c.SumMetric("pontoon_cache_hits_total", other); hits != 12 {
		t.Errorf("%v of 12 pulls were hits after a restart", hits)
	}

	for _, n := range c.Nodes {
		if err := harness.CorruptFiles(c.CacheDir(n), rand.New(rand.NewPCG(1, 2))); err != nil {
			t.Fatal(err)
		}
	}
	c.PullConcurrently(9, layers, c.Nodes...)
	if damaged := c.SumMetric("pontoon_cache_damaged_total", c.Nodes...); damaged != 18 {
		t.Errorf("%v of 18 corrupt files were detected", damaged)
	}

	cold := c.PushLayers("cold", 6, harness.MiB)
	third.Proc.Pause()
	c.PullConcurrently(4, cold, leader, other)
	third.Proc.Resume()
	third.WaitReady()

	if other.Volume != nil {
		c.PullConcurrently(2, layers, other)
		checkCacheYieldsSpace(c, other, layers)
	}

	c.PullConcurrently(3, layers, c.Nodes...)
	for digest := range layers {
		if _, err := harness.NewClient(leader.URL()).Expect(t.Context(), http.StatusAccepted, http.MethodDelete, "/v2/"+harness.CachedRepo+"/blobs/"+digest, nil, nil); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := leader.CLI("gc", "run", "--wait"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	harness.Eventually(t, 70*time.Second, "collected layers to leave the caches", func() (err error) {
		for digest := range layers {
			if files, _ := filepath.Glob(filepath.Join(c.DataDir, "*", "cache", strings.Replace(digest, ":", "-", 1)+"*")); len(files) > 0 {
				err = errors.Join(err, fmt.Errorf("remaining files: %q", files))
			}
		}
		return err
	})
}

// checkCacheYieldsSpace verifies that a cache larger than cluster.disk.minfree gives up space. It nearly fills the disk
// while the node runs, and fills it completely while the node is stopped.
func checkCacheYieldsSpace(c *harness.CachedCluster, n *harness.Node, layers map[string][]byte) {
	t := c.T
	t.Helper()
	harness.MustFillDisk(t, n.Volume.Path, 40*harness.MiB)
	harness.Eventually(t, 5*time.Second, "the cache to free disk space", func() error {
		if free := c.SumMetric("pontoon_disk_free_bytes", n); free < 72*harness.MiB || free > 100*harness.MiB {
			return fmt.Errorf("%v MiB are free", free/harness.MiB)
		}
		return nil
	})
	c.PullConcurrently(2, layers, n)
	if err := errors.Join(n.Ready(), harness.UnfillDisk(n.Volume.Path)); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, 30*time.Second, "the cache to fill again", func() error {
		c.PullConcurrently(1, layers, n)
		if held := c.SumMetric("pontoon_cache_bytes", n); held < 48*harness.MiB {
			return fmt.Errorf("the cache holds %v MiB", held/harness.MiB)
		}
		return nil
	})
	n.Proc.Kill()
	harness.MustFillDisk(t, n.Volume.Path, 0)
	n.Start()
	n.WaitReady()
	if err := harness.UnfillDisk(n.Volume.Path); err != nil {
		t.Fatal(err)
	}
}
