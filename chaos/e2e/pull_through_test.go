package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestAnEdgeServesWhileCutOff verifies the documented behavior of a pull-through cache whose upstream is unreachable. The
// cache is configured with distribution's proxy settings.
func TestAnEdgeServesWhileCutOff(t *testing.T) {
	t.Parallel()
	ctx, alone := t.Context(), harness.Options{InitialNodes: 1, NoBalancer: true, NoAccessLog: true, DrainDelay: "0s"}
	centre := harness.NewCluster(t, harness.NewDirectory(t), alone).Nodes[0]
	alone.ExtraYAML = fmt.Sprintf("proxy: {remoteurl: %q, allow: ['prod/**']}\n", centre.URL())
	edge := harness.NewCluster(t, harness.NewDirectory(t), alone).Nodes[0]
	client := harness.NewClient(edge.URL())
	for _, tag := range []string{"pulled", "unpulled"} {
		harness.Must(t, harness.PushSmall(ctx, harness.NewClient(centre.URL()), "prod/app", tag))
	}
	var digest string
	harness.Eventually(t, time.Minute, "a first pull", func() (err error) { digest, err = client.PullImage(ctx, "prod/app", "pulled"); return err })
	harness.WaitCached(t, edge, "prod/app", harness.DigestOf(harness.RandomBytes("prod/apppulled", 4<<10)))
	harness.WaitCached(t, edge, "prod/app", harness.DigestOf([]byte(`{"tag":"pulled"}`)))
	harness.Must(t, client.Check(ctx, http.StatusForbidden, http.MethodPost, "/v2/prod/app/blobs/uploads/"))
	harness.Must(t, client.Check(ctx, http.StatusOK, http.MethodGet, "/v2/prod/app/tags/list"))
	restart := func(env ...string) {
		edge.Proc.Kill()
		edge.Env = append(edge.Env, env...)
		edge.Start()
		edge.WaitReady()
	}

	centre.Proc.Pause() // like a broken link, a paused process does not refuse connections
	restart()
	_, err := client.PullImage(ctx, "prod/app", digest)
	harness.Must(t, err)
	a, err := client.Expect(ctx, http.StatusOK, http.MethodGet, "/v2/prod/app/manifests/pulled", nil, nil)
	if harness.Must(t, err); a.Header.Get("Age") == "" || !strings.Contains(a.Header.Get("Warning"), "Stale") {
		t.Errorf("an unconfirmed tag is not marked: %v", a.Header)
	}
	centre.Proc.Kill()
	a, err = client.Expect(ctx, http.StatusOK, http.MethodGet, "/v2/prod/app/tags/list", nil, nil)
	if harness.Must(t, err); !bytes.Contains(a.Body, []byte(`["pulled","unpulled"]`)) || a.Header.Get("Warning") == "" {
		t.Errorf("the list: %s %v", a.Body, a.Header)
	}
	harness.Must(t, client.Check(ctx, http.StatusServiceUnavailable, http.MethodGet, "/v2/prod/app/manifests/unpulled"))

	restart("REGISTRY_PROXY_STALE=1s", "REGISTRY_PROXY_TTL=1s")
	harness.Eventually(t, time.Minute, "the tag to be too old", func() error {
		return client.Check(ctx, http.StatusServiceUnavailable, http.MethodGet, "/v2/prod/app/manifests/pulled")
	})
	_, err = client.PullImage(ctx, "prod/app", digest)
	harness.Must(t, err)

	centre.Start()
	centre.WaitReady()
	harness.Eventually(t, time.Minute, "the centre to be asked again", func() error { _, err := client.PullImage(ctx, "prod/app", "unpulled"); return err })
}
