package upgrade

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/jiramock"
	"github.com/pontoon-registry/pontoon/chaos/slapd"
)

// startVersion10Servers starts the servers that the state of command version 10 refers to, and returns the settings of that
// version. They begin inside the section auth.
func (c *filledCluster) startVersion10Servers() string {
	c.replica, c.jira = harness.NewDirectory(c.t), &jiramock.Jira{T: c.t}
	jira := httptest.NewServer(c.jira)
	c.t.Cleanup(jira.Close)
	ldap := slapd.Start(c.t, slapd.Person("lea"))
	return fmt.Sprintf(`  ldap: {url: "ldap://%s", plain: true, binddn: %q, password: %q, users: {base: %q}, maxfailures: 1}
admin: {allow: [127.0.0.0/8]}
projects: {personal: true}
anomaly: {enabled: true, interval: 1s, decoys: [team/decoy]}
jira: {url: %q, user: %s, token: %s, project: %s, repositories: [tickets/**], interval: 1s}
`, ldap.Addr, slapd.Service, slapd.ServicePassword, slapd.People, jira.URL, jiramock.User, jiramock.Token, jiramock.Project) +
		harness.ReplicaYAML(c.replica)
}

// swappedStores exchanges the roles of the primary store and the replica. Like the methods below, it needs command version 10.
// See state_kinds_test.go for their form.
func (c *filledCluster) swappedStores(n *harness.Node) func(*harness.Node) {
	c.run(n, "storage status --wait 1m")
	c.run(n, "storage swap --yes")
	return func(n *harness.Node) {
		primary, _, _ := strings.Cut(c.run(n, "storage status"), "\n")
		if !strings.Contains(primary, c.replica.Root) {
			c.t.Fatalf("round %d: got %q, want the primary store %s", c.round, primary, c.replica.Root)
		}
		c.awaitBothCopies(c.ann(n).PushTiny(c.t, "replicated/app", c.newTag()).Blob)
	}
}

func (c *filledCluster) awaitBothCopies(layer []byte) {
	harness.Eventually(c.t, time.Minute, "the layer to be replicated", func() error {
		if !c.store.Contains(c.t, layer) || !c.replica.Contains(c.t, layer) {
			return fmt.Errorf("a store lacks %s", layer)
		}
		return nil
	})
}

// scrub stores the scrub's findings on two damaged layers. A push heals one, which leaves a pending deletion in the replica.
func (c *filledCluster) scrub(n *harness.Node) func(*harness.Node) {
	damaged, healed := c.ann(n).PushTiny(c.t, "scrubbed/app", "damaged"), c.ann(n).PushTiny(c.t, "scrubbed/app", "healed")
	c.run(n, "storage status --wait 1m")
	c.damageBothCopies(damaged.Blob)
	c.damageBothCopies(healed.Blob)
	_, err := c.try(n, "storage scrub --wait")
	c.denied(err, "scrubbed/app:healed")
	harness.Must(c.t, c.ann(n).PushBlob(c.t.Context(), healed.Repo, healed.Blob))
	return func(n *harness.Node) {
		c.shows(n, "storage status", "scrubbed/app:damaged")
		c.pull(n, healed.Repo, healed.Tag, harness.DigestOf(healed.Manifest))
		c.run(n, "storage scrub")
	}
}

func (c *filledCluster) damageBothCopies(layer []byte) {
	for _, store := range []*harness.Directory{c.store, c.replica} {
		harness.Must(c.t, filepath.WalkDir(store.Root, func(path string, _ os.DirEntry, _ error) error {
			content, _ := os.ReadFile(path) // fails for a directory, or a file that was just deleted
			if bytes.Equal(content, layer) {
				harness.ReplaceFile(c.t, path, strings.Repeat("x", len(layer)))
				return os.Chmod(path, 0o444)
			}
			return nil
		}))
	}
}

func (c *filledCluster) failedBinds(n *harness.Node) func(*harness.Node) {
	// The attempt is reserved for an address without failed logins.
	login := func(n *harness.Node, password string, status int) {
		lea := harness.NewClientFrom(harness.ListedIP, n.URL()).WithAuth(harness.Account{Name: "lea", Password: password}.BasicAuth())
		defer lea.HTTP.CloseIdleConnections()
		harness.Must(c.t, lea.Check(c.t.Context(), status, http.MethodGet, "/v2/"))
	}
	login(n, "mistyped", http.StatusUnauthorized)
	return func(n *harness.Node) { login(n, "lea-password", http.StatusTooManyRequests) }
}

func (c *filledCluster) anomalies(n *harness.Node) func(*harness.Node) {
	decoy := c.ann(n).PushTiny(c.t, "team/decoy", "latest")
	c.pull(n, decoy.Repo, decoy.Tag, harness.DigestOf(decoy.Manifest))
	return func(n *harness.Node) { c.shows(n, "anomaly list --limit 0", "user:ann pulled the decoy repository") }
}

// scanResults stores a Jira issue, an attached VEX document and the search index of vulnerabilities.
func (c *filledCluster) scanResults(n *harness.Node) func(*harness.Node) {
	t := c.t
	push := func(n *harness.Node, repo string) string {
		digest, err := harness.PushLayers(t.Context(), c.ann(n), repo, "v1", repo, harness.RandomBytes(repo, 100))
		harness.Must(t, err)
		return digest
	}
	const repo, mediaVEX = "documented/app", "application/vnd.openvex+json"
	image, err := c.ann(n).Expect(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+repo+"/manifests/"+push(n, repo), nil, nil)
	harness.Must(t, err)
	vex := fmt.Appendf(nil, `{"statements": [{"vulnerability": {"name": %q}, "status": "not_affected"}]}`, fixedVulnerability)
	harness.Must(t, c.ann(n).PushBlob(t.Context(), repo, vex))
	harness.Must(t, c.ann(n).PushBlob(t.Context(), repo, harness.EmptyConfig))
	attached := harness.Manifest{
		MediaType: harness.MediaManifest, ArtifactType: mediaVEX, Subject: new(harness.Describe(harness.MediaManifest, image.Body)),
		Config: new(harness.Describe(harness.MediaEmpty, harness.EmptyConfig)), Layers: []harness.Descriptor{harness.Describe(mediaVEX, vex)},
	}.Encode()
	harness.Must(t, c.ann(n).PutManifest(t.Context(), repo, harness.DigestOf(attached), harness.MediaManifest, attached))
	push(n, "tickets/"+c.newTag())
	return func(n *harness.Node) {
		push(n, "tickets/"+c.newTag())
		c.shows(n, "policy explain "+repo+":v1", "not_affected")
		c.shows(n, "vulnerability search libc --project documented", repo)
		harness.Eventually(t, time.Minute, "one Jira issue for each repository", func() error {
			if issues := c.jira.Issues(); len(issues) != c.round+1 {
				return fmt.Errorf("round %d: got %+v", c.round, issues)
			}
			return nil
		})
	}
}

// upstreamResponses stores an image that waits for its minimum age, and the responses that a cache repeats during an outage.
func (c *filledCluster) upstreamResponses(n *harness.Node) func(*harness.Node) {
	t, upstream := c.t, remotetest.New(remotetest.Options{})
	var down atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		upstream.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	c.run(n, "remote create failing "+server.URL)
	c.run(n, "proxy create vendor --remote failing --allow ** --tag-ttl 1h")
	c.run(n, "proxy create delayed --remote up --allow library/** --min-age 3d")
	c.pull(n, "vendor/app", "cached", upstream.AddImage("app", "cached", []byte("cached")).Digest.String())
	upstream.AddImage("app", "resolved", []byte("resolved"))
	upstream.AddImage("app", "listed", []byte("listed"))
	var waiting string
	check := func(n *harness.Node) {
		harness.Must(t, c.ann(n).Check(t.Context(), http.StatusOK, http.MethodHead, "/v2/vendor/app/manifests/resolved"))
		harness.Must(t, c.ann(n).Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/vendor/app/tags/list", "listed"))
		waiting = harness.DigestOf(c.client(c.upstream, harness.Account{}).PushTiny(t, "library/new", c.newTag()).Manifest)
		_, err := c.ann(n).PullImage(t.Context(), "delayed/library/new", c.newTag())
		c.denied(err, "cannot be pulled until")
	}
	check(n)
	down.Store(true)
	return func(n *harness.Node) {
		c.shows(n, "proxy waiting delayed", waiting)
		c.run(n, "proxy release delayed/library/new@"+waiting)
		c.pull(n, "delayed/library/new", waiting, waiting)
		check(n)
	}
}

// deliveries checks that the webhook has a table of recent deliveries.
func (c *filledCluster) deliveries(*harness.Node) func(*harness.Node) {
	return func(n *harness.Node) { c.shows(n, "webhook show hooks/accepts", "RESULT") }
}
