package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestMinimumAgeHoldsOnEveryNodeAfterLeaderChange checks a moved tag, a new tag and a digest.
func TestMinimumAgeHoldsOnEveryNodeAfterLeaderChange(t *testing.T) {
	t.Parallel()
	ctx, upstream := t.Context(), remotetest.New(remotetest.Options{})
	server := httptest.NewServer(upstream)
	t.Cleanup(server.Close)
	cluster := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{NoBalancer: true, NoAccessLog: true, DrainDelay: "0s", ExtraYAML: "egress: {allow: [127.0.0.1/32]}\n"})
	leader, others := cluster.Roles()
	leader.MustCLI("remote", "create", "up", server.URL)
	leader.MustCLI("proxy", "create", "hub", "--remote", "up", "--allow", "**", "--tag-ttl", "0")
	// expect waits until a node serves the digest, or denies the pull if the digest is empty. It retries only while the
	// node is unavailable, unless the pull is allowed to become due.
	expect := func(n *harness.Node, reference, digest string, mayWait bool) {
		t.Helper()
		harness.Eventually(t, time.Minute, reference+" on "+n.Name, func() error {
			res, err := harness.NewClient(n.URL()).Do(ctx, http.MethodGet, "/v2/hub/app/manifests/"+reference, nil, nil)
			if err != nil {
				return err
			}
			got := res.Header.Get("Docker-Content-Digest")
			if got == digest && (digest != "" || res.Status == http.StatusForbidden && strings.Contains(string(res.Body), "cannot be pulled until")) {
				return nil
			}
			if err = fmt.Errorf("%s on %s: got %d %s, want the digest %q", reference, n.Name, res.Status, res.Body, digest); !mayWait && res.Status != http.StatusServiceUnavailable {
				t.Fatal(err)
			}
			return err
		})
	}
	old := upstream.AddImage("app", "v1", []byte("old")).Digest.String()
	expect(leader, "v1", old, false)
	leader.MustCLI("proxy", "update", "hub", "--min-age", "3d")
	moved, added := upstream.AddImage("app", "v1", []byte("moved")).Digest.String(), upstream.AddImage("app", "v2", []byte("added")).Digest.String()
	holds := func(nodes []*harness.Node) {
		t.Helper()
		for _, n := range nodes {
			expect(n, "v1", old, false)
			expect(n, "v2", "", false)
			expect(n, moved, "", false)
		}
	}
	holds(cluster.Nodes)
	leader.Proc.Kill()
	holds(others)

	others[0].WaitForOutput(moved, "proxy", "waiting", "hub")
	others[0].WaitForOutput("released hub/app@"+moved, "proxy", "release", "hub/app:v1")
	for _, n := range others {
		expect(n, "v1", moved, true)
		expect(n, "v2", "", false)
	}
	others[1].WaitForOutput("no: a pull-through cache", "tag", "history", "hub/app:v1")
	others[1].MustCLI("proxy", "update", "hub", "--min-age", "1s")
	for _, n := range others {
		expect(n, "v2", added, true)
	}
	leader.Start()
	leader.WaitReady()
	expect(leader, "v1", moved, false)
	leader.WaitForOutput("proxy.release", "audit", "--action", "proxy.release")
}
