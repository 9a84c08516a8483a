package e2e

import (
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestNodesShareTheirReadsOfLayers(t *testing.T) {
	t.Parallel()
	c := harness.NewCachedCluster(t, harness.Options{})
	c.ExpectOneReadPerLayer(9, c.PushLayers("cold", 6, 700_000))
}
