package loadgen

import (
	"fmt"
	"sync"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// PushAndPullEverywhere pushes an image with a new layer in one region, and immediately pulls it twice from every node. The layer
// must enter each other region once. It must be much larger than the other traffic, which is counted too.
func PushAndPullEverywhere(t *testing.T, c *harness.RegionalCluster, authorization string, origin int, size int64) (layer []byte) {
	t.Helper()
	tag := fmt.Sprint("everywhere-", origin, "-", size)
	layer = harness.RandomBytes(tag, size)
	before := c.BytesInto()
	_, err := harness.PushLayers(t.Context(), c.Clients(authorization)[origin], harness.TeamRepo, tag, tag, layer)
	harness.Must(t, err)
	var pulls sync.WaitGroup
	for i := range 2 * len(c.Nodes) {
		n := c.Nodes[i/2]
		pulls.Go(func() {
			if _, err := c.Client(n).WithAuth(authorization).PullImage(t.Context(), harness.TeamRepo, tag); err != nil {
				t.Errorf("pull from %s right after a push in region %d: %v", n.Name, origin, err)
			}
		})
	}
	pulls.Wait()
	c.WaitCopied(layer)
	c.Nodes[0].WaitFilled()
	for region, after := range c.BytesInto() {
		crossings, want := float64(after-before[region])/float64(size), 1.0
		if region == origin {
			want = 0
		}
		t.Logf("a layer of %d MiB from region %d entered region %d %.2f times", size/harness.MiB, origin, region, crossings)
		overhead := min(0.25, 0.01+harness.MiB/float64(size)) // of headers and probes
		if crossings < want || crossings > want+overhead {
			t.Errorf("the layer must enter region %d %v times", region, want)
		}
	}
	return layer
}
