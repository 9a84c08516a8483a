package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/jiramock"
)

// TestLeaderKilledAfterCreatingAJiraIssueCreatesNoDuplicate kills the leader when Jira has created an issue but not yet
// responded. Jira's search does not find the issue for the next leader's first three attempts. The nodes reach Jira only
// through an HTTP proxy, which is the test server too.
func TestLeaderKilledAfterCreatingAJiraIssueCreatesNoDuplicate(t *testing.T) {
	t.Parallel()
	var searches atomic.Int32
	jira := &jiramock.Jira{T: t, Indexed: func(jiramock.Issue) bool { return searches.Add(1) > 3 }}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/issue") {
			jira.ServeHTTP(w, r)
			return
		}
		jira.ServeHTTP(httptest.NewRecorder(), r)
		<-r.Context().Done()
	}))
	t.Cleanup(server.Close)
	closed := "http://" + strings.Replace(harness.FreeAddr(t), "127.0.0.1", "0.0.0.0", 1) // loopback would bypass the proxy
	const report = `{"vulnerabilities": [{"id": "CVE-2024-3094", "package": "xz", "version": "5.6.0", "severity": "Critical"}]}`
	d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{NoBalancer: true, Env: []string{"HTTP_PROXY=" + server.URL}, ExtraYAML: fmt.Sprintf(`egress: {allow: [127.0.0.1, 0.0.0.0]}
scan: {scanners: [{name: fixed, command: [sh, -c, 'echo "$0"', %q]}]}
jira: {url: %q, httpproxy: true, user: %s, token: %s, project: %s, interval: 1s}
`, report, closed, jiramock.User, jiramock.Token, jiramock.Project)})

	leader, _ := d.Roles()
	client, config, layer := harness.NewClient(leader.URL()), []byte(`{"os": "linux", "architecture": "amd64"}`), []byte("layer")
	harness.Must(t, client.PushBlob(t.Context(), "team/app", config))
	harness.Must(t, client.PushBlob(t.Context(), "team/app", layer))
	image := harness.Manifest{
		MediaType: harness.MediaManifest, Config: new(harness.Describe("application/vnd.oci.image.config.v1+json", config)),
		Layers: []harness.Descriptor{harness.Describe("application/vnd.oci.image.layer.v1.tar", layer)},
	}
	harness.Must(t, client.PutManifest(t.Context(), "team/app", "v1", harness.MediaManifest, image.Encode()))
	oneIssue := func() error {
		if all := jira.Issues(); len(all) != 1 || all[0].Summary != "CVE-2024-3094 (critical) in team/app" {
			return fmt.Errorf("the issues are %+v", all)
		}
		return nil
	}
	harness.Eventually(t, time.Minute, "the issue", oneIssue)

	leader, others := d.Roles()
	leader.Proc.Kill()
	harness.Eventually(t, time.Minute, "the next leader to store the key", func() error {
		harness.Must(t, oneIssue())
		for _, n := range others {
			if waiting, err := n.Metric("pontoon_jira_waiting"); err != nil || waiting > 0 || searches.Load() <= 3 {
				return fmt.Errorf("%v waiting after %d searches: %w", waiting, searches.Load(), err)
			}
		}
		return nil
	})
	harness.Must(t, oneIssue())
}
