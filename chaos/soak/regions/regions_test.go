package regions

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

const rules = `rules: [{name: team, who: ["user:ann"], role: maintainer, repositories: [team/**]}]`

// newCluster starts a cluster that serves stale tags when cut off, and returns it with a client in each region.
func newCluster(t *testing.T, perRegion int, extraYAML string) (*harness.RegionalCluster, []*harness.Client) {
	t.Helper()
	options := harness.Options{ClusterYAML: []string{"reads: {stale: 10m}"}, ExtraYAML: extraYAML}
	c := harness.NewRegionalCluster(t, nil, perRegion, options, rules, "ann")
	return c, c.Clients(harness.User("ann").BasicAuth())
}

func TestALayerIsPulledEverywhereAtOnceAndCrossesOnce(t *testing.T) {
	c, _ := newCluster(t, 2, "")
	for origin, size := range []int64{4 * harness.MiB, 40 * harness.MiB, 6 * harness.MiB} {
		loadgen.PushAndPullEverywhere(t, c, harness.User("ann").BasicAuth(), origin, size)
	}
}

// TestEachRegionIsDestroyedUnderLoad ends with none of the original disks and buckets, so it also proves the refills.
func TestEachRegionIsDestroyedUnderLoad(t *testing.T) {
	c, clients := newCluster(t, 1, "")
	pushers := loadgen.StartPushers(t, "load", clients)
	for region := range clients {
		pushers.Await(region, time.Now())
		destroyed := time.Now()
		rebuild := c.Destroy(c.Cluster, region)
		one, other := (region+1)%len(clients), (region+2)%len(clients)
		t.Logf("without region %d, pushes waited up to %v", region, max(pushers.Await(one, destroyed), pushers.Await(other, destroyed)))
		pushers.Verify(clients[one], clients[other])
		c.Replace(region, rebuild)
	}
	pushers.Stop()
	pushers.Verify(clients...)
	c.Nodes[0].MustCLI("gc", "verify")
}

// TestACutOffRegionServesWhatItHadAndCatchesUp also deletes and collects an image that the region still serves.
func TestACutOffRegionServesWhatItHadAndCatchesUp(t *testing.T) {
	t.Run("nodes", func(t *testing.T) { testCutOff(t, (*harness.Regions).CutOffNodes) })
	t.Run("everything", func(t *testing.T) { testCutOff(t, (*harness.Regions).CutOff) })
}

func testCutOff(t *testing.T, cutOff func(*harness.Regions, int) (heal func())) {
	c, clients := newCluster(t, 1, harness.NoBackupsConfig)
	near, far := c.Nodes[0], c.Nodes[2]
	kept, deleted := clients[0].PushTiny(t, harness.TeamRepo, "kept"), clients[1].PushTiny(t, harness.TeamRepo, "deleted")
	c.WaitCopied(kept.Blob, deleted.Blob)
	far.WaitNonePending()
	heal := cutOff(c.Regions, 2)

	newer := clients[0].PushTiny(t, harness.TeamRepo, "newer")
	harness.Must(t, clients[0].Check(t.Context(), http.StatusAccepted, http.MethodDelete, deleted.DigestPath()))
	finder := harness.CopyFinder{Buckets: c.Buckets}
	collectUntil := func(remaining int) {
		harness.Eventually(t, harness.SettleTimeout, "garbage collection", func() error {
			_, err := near.CLI("gc", "run", "--wait")
			if copies := finder.Find()[harness.DigestOf(deleted.Blob)]; len(copies) > remaining {
				return fmt.Errorf("the deleted layer has the copies %v; the last error is %w", copies, err)
			}
			return nil
		})
	}
	collectUntil(1)
	if len(finder.Find()[harness.DigestOf(deleted.Blob)]) == 0 {
		t.Fatal("garbage collection deleted a copy that the cut-off region still needs")
	}
	expectStalePulls(t, clients[2], kept, deleted)
	c.Stop(far)
	far.Start()
	expectStalePulls(t, clients[2], kept, deleted)

	heal()
	far.WaitReady()
	c.WaitCopied(newer.Blob) // without a pull
	harness.Must(t, clients[2].Check(t.Context(), http.StatusNotFound, http.MethodGet, deleted.TagPath()))
	collectUntil(0)
	c.CutOff(2)
	expectStalePulls(t, clients[2], kept, newer)
}

func expectStalePulls(t *testing.T, client *harness.Client, images ...harness.TinyImage) {
	t.Helper()
	harness.Eventually(t, time.Minute, "readiness for pulls", func() error {
		return client.Check(t.Context(), http.StatusOK, http.MethodGet, "/readyz/pulls")
	})
	for _, image := range images {
		for path, content := range map[string][]byte{image.TagPath(): image.Manifest, image.BlobPath(): image.Blob} {
			response, err := client.Expect(t.Context(), http.StatusOK, http.MethodGet, path, nil, nil)
			harness.Must(t, err)
			if string(response.Body) != string(content) || !strings.Contains(response.Header.Get("Warning"), "Stale") {
				t.Errorf("%s: got %q with the warning %q", path, response.Body, response.Header.Get("Warning"))
			}
		}
	}
}

// TestABackupIsRestoredWithoutTheFirstRegion loses the store of the leader that took the backup, and the disks of all nodes.
func TestABackupIsRestoredWithoutTheFirstRegion(t *testing.T) {
	c, clients := newCluster(t, 1, "")
	pushers := loadgen.StartPushers(t, "load", clients)
	pushers.Await(2, time.Now())
	pushers.Stop()
	c.Nodes[0].MustCLI("snapshot", "save")
	c.Destroy(c.Cluster, 0)
	for _, n := range c.Nodes[1:] {
		n.Proc.Kill()
		c.Wipe(n)
	}

	c.Nodes = c.Nodes[2:]
	c.WriteConfig(c.Nodes[0])
	c.Restore("latest")
	c.StartFirst()
	c.CutOff(2) // the restore has copied every layer
	pushers.Verify(clients[2])
	clients[2].PushTiny(t, harness.TeamRepo, "restored")
}
