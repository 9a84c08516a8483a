package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// TestClientsResumeTransfers pushes and pulls with real clients through a proxy that cuts the first large transfers.
// Clients that support resuming must use range requests, and all must end up with the complete image.
//
//test:docker
func TestClientsResumeTransfers(t *testing.T) {
	t.Parallel()
	d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()

	each := func(name string, resumes bool, roundTrip func(y *clienttools.Tally, registry string, image *clienttools.Layout)) {
		t.Run(name, func(t *testing.T) {
			cuts := proxy.Flow{CutAfter: 2 << 20, Cuts: 2}
			line := harness.NewLine(t, d.BalancerAddr, proxy.Mode{Up: cuts, Down: cuts})
			partial := countResponses(t, d, "206")
			y := &clienttools.Tally{T: t}
			roundTrip(y, line.Addr(), clienttools.RandomImage(t, name, 3, 12<<20)) // a unique image, so that no layer is mounted
			partial = countResponses(t, d, "206") - partial
			up, down := line.Counts().CutUp, line.Counts().CutDown
			t.Logf("cut %d uploads and %d downloads; %d pushes and %d pulls failed and were retried; %.0f partial layer requests",
				up, down, y.PushFailures, y.PullFailures, partial)
			if up == 0 || down == 0 {
				t.Error("no connection was cut in one of the directions, so the test proves nothing")
			}
			if resumes && partial == 0 {
				t.Errorf("%s never requested the rest of a layer", name)
			}
		})
	}
	layouts := func(name string, resumes bool, open func(registry string) clienttools.Copier) {
		each(name, resumes, func(y *clienttools.Tally, registry string, image *clienttools.Layout) {
			y.RoundTrip(ctx, open(registry), image, fmt.Sprintf("resume/%s:v1", name))
		})
	}
	layouts("skopeo", false, func(registry string) clienttools.Copier { return clienttools.NewSkopeo(t, registry) })
	layouts("crane", false, func(registry string) clienttools.Copier { return clienttools.NewCrane(t, registry) })
	if harness.Long {
		s := clienttools.StartDaemons(t)
		layouts("regctl", true, func(registry string) clienttools.Copier { return clienttools.NewRegctl(t, registry) })
		layouts("ctr", true, func(registry string) clienttools.Copier { return clienttools.NewCtr(t, s, registry) })
		each("docker", true, func(y *clienttools.Tally, registry string, image *clienttools.Layout) {
			clienttools.NewDocker(t, s, registry).RoundTrip(ctx, y, image, "resume/docker:v1")
		})
	}
	d.WaitConverged()
}

// countResponses returns the number of responses with the given status, summed over all nodes.
func countResponses(t testing.TB, d *harness.Cluster, code string) (sum float64) {
	t.Helper()
	for _, n := range d.Nodes {
		count, err := n.MetricWith("registry_http_requests_total", `code="`+code+`"`)
		if err != nil {
			t.Fatal(err)
		}
		sum += count
	}
	return sum
}
