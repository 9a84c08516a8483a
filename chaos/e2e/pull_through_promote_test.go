package e2e

import (
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestPromotionOutOfACacheFetchesTheWholeImage promotes an image with two platforms of which no client has pulled any.
func TestPromotionOutOfACacheFetchesTheWholeImage(t *testing.T) {
	t.Parallel()
	alone := harness.Options{InitialNodes: 1, NoBalancer: true, NoAccessLog: true, DrainDelay: "0s", ExtraYAML: harness.LoopbackProxyConfig}
	upstream := harness.NewCluster(t, harness.NewDirectory(t), alone).Nodes[0]
	cache := harness.NewCluster(t, harness.NewDirectory(t), alone).Nodes[0]
	image, _ := clienttools.TwoPlatformImage(t, "image", 2, 1<<10)
	harness.Must(t, clienttools.NewCrane(t, upstream.Addr).Push(t.Context(), image, "vendor/app:v1"))
	cache.MustCLI("remote", "create", "up", upstream.URL())
	cache.MustCLI("proxy", "create", "hub", "--remote", "up", "--allow", "**")
	cache.MustCLI("promote", "hub/vendor/app:v1", "prod/app:v1")
	upstream.Proc.Kill()
	clienttools.ExpectPull(t, clienttools.NewCrane(t, cache.Addr), "prod/app:v1", image)
}
