package upgrade

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oauth2-proxy/mockoidc"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

const accessFile = `
robots:
  - {name: ci}
  - {name: job, trust: [{issuer: github, claims: {repository_id: "74"}}]}
rules:
  - {name: ann, who: ["user:ann"], role: maintainer, repositories: ["**"]}
  - {name: team, who: ["user:ben", "user:eve", "robot:ci", "robot:job", "group:staff"], role: viewer, repositories: [team/**]}
protect:
  - {name: releases, repositories: [team/**], tags: [v*], move: nobody, delete: ["user:ann"]}
`

// accessRules, like each method in this file, stores one kind of state through a node of the release. It returns a
// function that checks that the state still takes effect, and that writes to it again where that is possible.
func (c *filledCluster) accessRules(n *harness.Node) func(*harness.Node) {
	t := c.t
	c.run(n, "access apply --yes --end initial "+c.file(accessFile))
	image, deleted := c.ann(n).PushTiny(t, harness.TeamRepo, "v1"), c.ann(n).PushTiny(t, harness.TeamRepo, "v0")
	private := c.ann(n).PushTiny(t, "private/app", "v1")
	harness.Must(t, c.ann(n).Check(t.Context(), http.StatusAccepted, http.MethodDelete, deleted.TagPath()))
	robot, token := c.secret(n, "ci", "robot rotate ci"), c.secret(n, "ben", "token create --user ben")
	revoked := c.secret(n, "ben", "token create --user ben")
	c.run(n, "token revoke "+revoked.ID)
	c.run(n, "user disable eve")
	browser := harness.NewConsoleClient(t)
	browser.WaitForPage(n.URL()+"/ui/login", harness.LoginForm(harness.User("ben")), "Log out")
	return func(n *harness.Node) {
		for _, who := range []harness.Account{harness.User("ben"), robot, token, c.secret(n, "ben", "token create --user ben")} {
			harness.Must(t, c.client(n, who).Check(t.Context(), http.StatusOK, http.MethodGet, image.TagPath()))
			harness.Must(t, c.client(n, who).Check(t.Context(), http.StatusForbidden, http.MethodGet, private.TagPath()))
		}
		for _, who := range []harness.Account{revoked, harness.User("eve")} {
			harness.Must(t, c.client(n, who).Check(t.Context(), http.StatusUnauthorized, http.MethodGet, image.TagPath()))
		}
		c.denied(c.ann(n).PutManifest(t.Context(), harness.TeamRepo, "v1", harness.MediaManifest, deleted.Manifest), "releases")
		c.denied(c.ann(n).PutManifest(t.Context(), harness.TeamRepo, "v0", harness.MediaManifest, image.Manifest), "releases")
		browser.WaitForPage(n.URL()+"/ui/repositories/"+harness.TeamRepo, nil, "v1</")
	}
}

func (c *filledCluster) externalIdentities(n *harness.Node) func(*harness.Node) {
	t := c.t
	trade := func(n *harness.Node, idToken string) (harness.Account, error) {
		a, err := c.client(n, harness.Account{}).Expect(t.Context(), http.StatusOK, http.MethodPost, "/auth/login",
			http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}, []byte(url.Values{"id_token": {idToken}}.Encode()))
		var session struct{ Username, Password string }
		if err == nil {
			err = json.Unmarshal(a.Body, &session)
		}
		return harness.Account{Name: session.Username, Password: session.Password}, err
	}
	job, err := trade(n, c.issuers.Token("github"))
	harness.Must(t, err)
	c.people.QueueUser(&mockoidc.MockUser{Subject: "1", Email: "gil@example.com", EmailVerified: true, Groups: []string{"staff"}})
	browser := harness.NewConsoleClient(t)
	harness.Must(t, browser.CheckPage(n.URL()+"/ui/login/oidc?provider=corp", nil, "Log out"))
	return func(n *harness.Node) {
		next, err := trade(n, c.issuers.Token("github"))
		harness.Must(t, err)
		for _, who := range []harness.Account{job, next} {
			harness.Must(t, c.client(n, who).Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+harness.TeamRepo+"/manifests/v1"))
		}
		browser.WaitForPage(n.URL()+"/ui/repositories/"+harness.TeamRepo, nil, "v1</")
	}
}

func (c *filledCluster) webhooks(n *harness.Node) func(*harness.Node) {
	c.run(n, "webhook create hooks/accepts "+c.inbox.URL+"/accepts --secret-file "+c.file("a signing key"))
	selective := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "undeliverable") {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	c.t.Cleanup(selective.Close)
	c.run(n, "webhook create hooks/rejects "+selective.URL)
	for _, tag := range []string{"first", "undeliverable", "last"} {
		c.ann(n).PushTiny(c.t, "hooks/app", tag)
	}
	return func(n *harness.Node) {
		c.shows(n, "webhook list hooks/rejects", "undeliverable")
		c.ann(n).PushTiny(c.t, "hooks/app", c.newTag())
		c.inbox.WaitFor(c.t, "/accepts", c.newTag())
	}
}

// signedIndex pushes an index with one image and a referrer, and returns the digests of the index and the referrer.
func (c *filledCluster) signedIndex(n *harness.Node, repo, tag string) (index, referrer string) {
	r := c.ann(n)
	child := r.PushTiny(c.t, repo, "child-"+tag)
	harness.Must(c.t, r.Check(c.t.Context(), http.StatusAccepted, http.MethodDelete, child.TagPath()))
	body := harness.Manifest{MediaType: harness.MediaIndex, Manifests: []harness.Descriptor{harness.Describe(harness.MediaManifest, child.Manifest)}}.Encode()
	harness.Must(c.t, r.PutManifest(c.t.Context(), repo, tag, harness.MediaIndex, body))
	attached := harness.Manifest{
		MediaType: harness.MediaManifest, ArtifactType: "application/example", Config: new(harness.Describe(harness.MediaConfig, child.Blob)), Subject: new(harness.Describe(harness.MediaIndex, body)),
	}.Encode()
	harness.Must(c.t, r.PutManifest(c.t.Context(), repo, harness.DigestOf(attached), harness.MediaManifest, attached))
	return harness.DigestOf(body), harness.DigestOf(attached)
}

func (c *filledCluster) content(n *harness.Node) func(*harness.Node) {
	t, repo := c.t, "content/app"
	index, referrer := c.signedIndex(n, repo, "index")
	image := c.ann(n).PushTiny(t, repo, "same")
	foreign := harness.Manifest{MediaType: harness.MediaManifest, Config: new(harness.Describe(harness.MediaConfig, image.Blob)),
		Layers: []harness.Descriptor{harness.Describe("application/vnd.oci.image.layer.nondistributable.v1.tar", []byte("not pushed"))}}.Encode()
	harness.Must(t, c.ann(n).PutManifest(t.Context(), repo, "foreign", harness.MediaManifest, foreign))
	c.pull(n, repo, "index", index)
	return func(n *harness.Node) {
		c.pull(n, repo, "index", index)
		harness.Must(t, c.ann(n).Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+repo+"/referrers/"+index, referrer))
		harness.Must(t, c.ann(n).Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+repo+"/manifests/foreign"))
		c.ann(n).PushTiny(t, repo, "same") // a push that changes nothing
		c.run(n, "promote "+repo+":index promoted/app:"+c.newTag())
		c.pull(n, "promoted/app", c.newTag(), index)
	}
}

func (c *filledCluster) trash(n *harness.Node) func(*harness.Node) {
	t := c.t
	index, _ := c.signedIndex(n, "trash/deleted", "index")
	c.run(n, "repo remove trash/deleted --yes")
	departed, _ := c.signedIndex(n, "trash/app", "departed")
	harness.Must(t, c.ann(n).Check(t.Context(), http.StatusAccepted, http.MethodDelete, "/v2/trash/app/manifests/"+departed))
	replaced := c.ann(n).PushTiny(t, "trash/app", "latest")
	harness.Must(t, c.ann(n).PutManifest(t.Context(), "trash/app", "latest", harness.MediaManifest, c.ann(n).PushTiny(t, "trash/app", "next").Manifest))
	return func(n *harness.Node) {
		c.run(n, "repo restore trash/deleted --yes")
		c.pull(n, "trash/deleted", "index", index)
		c.run(n, "repo remove trash/deleted --yes")
		harness.Must(t, c.ann(n).Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/trash/app/_oci/tag-history/latest", harness.DigestOf(replaced.Manifest)))
		harness.Must(t, c.ann(n).PutManifest(t.Context(), "trash/app", "latest", harness.MediaManifest, c.ann(n).PushTiny(t, "trash/app", c.newTag()).Manifest))
	}
}

func (c *filledCluster) retention(n *harness.Node) func(*harness.Node) {
	c.run(n, "retention set --yes "+c.file("rules:\n  - {name: builds, repositories: builds/**, tags: round-*, delete: now}\n"))
	kept := c.ann(n).PushTiny(c.t, "builds/app", "kept")
	check := func(n *harness.Node) {
		build := c.ann(n).PushTiny(c.t, "builds/app", c.newTag())
		c.run(n, "retention apply --yes")
		harness.Must(c.t, c.ann(n).Check(c.t.Context(), http.StatusNotFound, http.MethodGet, build.TagPath()))
		c.pull(n, kept.Repo, kept.Tag, harness.DigestOf(kept.Manifest))
	}
	check(n)
	return check
}

// limits stores a quota, a pin and a freeze.
func (c *filledCluster) limits(n *harness.Node) func(*harness.Node) {
	t := c.t
	limited, pinned, frozen := c.ann(n).PushTiny(t, "limited/app", "one"), c.ann(n).PushTiny(t, "pinned/app", "one"), c.ann(n).PushTiny(t, "frozen/app", "one")
	c.run(n, "quota set limited --tags 1 --held 1GiB")
	c.run(n, "pin pinned/app:one --for 30d")
	c.run(n, "freeze frozen/** --for 1d --reason maintenance")
	return func(n *harness.Node) {
		c.denied(c.ann(n).PutManifest(t.Context(), limited.Repo, "two", harness.MediaManifest, limited.Manifest), "quota")
		c.denied(c.ann(n).Check(t.Context(), http.StatusAccepted, http.MethodDelete, pinned.DigestPath()), "pinned")
		c.denied(c.ann(n).PutManifest(t.Context(), frozen.Repo, "two", harness.MediaManifest, frozen.Manifest), "maintenance")
		c.shows(n, "usage limited", time.Now().UTC().Format("2006-"))
	}
}

func (c *filledCluster) proxies(n *harness.Node) func(*harness.Node) {
	c.run(n, "remote add up "+c.upstream.URL()+" --user someone --password-file "+c.file("an encrypted password"))
	c.run(n, "proxy add hub --remote up --allow library/** --ns docker.io")
	upstream := c.client(c.upstream, harness.Account{})
	cached := upstream.PushTiny(c.t, "library/app", "cached")
	c.pull(n, "hub/library/app", "cached", harness.DigestOf(cached.Manifest))
	return func(n *harness.Node) {
		c.pull(n, "hub/library/app", "cached", harness.DigestOf(cached.Manifest))
		c.pull(n, "hub/library/app", c.newTag(), harness.DigestOf(upstream.PushTiny(c.t, "library/app", c.newTag()).Manifest))
	}
}

func (c *filledCluster) mirrors(n *harness.Node) func(*harness.Node) {
	t, upstream := c.t, c.client(c.upstream, harness.Account{})
	upstream.PushTiny(t, "source/app", "first")
	c.run(n, "mirror create incoming/in up:source/app incoming/app --schedule @daily")
	c.run(n, "mirror create outgoing/out outgoing/** up:")
	c.run(c.upstream, "freeze blocked/** --for 1d --reason unreachable")
	c.run(n, "mirror create blocked/out blocked/** up:")
	c.ann(n).PushTiny(t, "blocked/app", "stuck")
	c.shows(n, "mirror status blocked/out", "unreachable")
	return func(n *harness.Node) {
		incoming := upstream.PushTiny(t, "source/app", c.newTag())
		c.run(n, "mirror run incoming/in")
		c.pull(n, "incoming/app", c.newTag(), harness.DigestOf(incoming.Manifest))
		outgoing := c.ann(n).PushTiny(t, "outgoing/app", c.newTag())
		harness.Eventually(t, time.Minute, "the push to be mirrored", func() error {
			return upstream.Check(t.Context(), http.StatusOK, http.MethodGet, outgoing.TagPath())
		})
		c.shows(n, "mirror status blocked/out", "unreachable")
	}
}

func (c *filledCluster) adoptedStore(n *harness.Node) func(*harness.Node) {
	images := peerregistry.Images{}
	c.former.WriteImage(c.t, peerregistry.Images{}, "adopted/damaged", "v1", "v1", time.Now())
	damaged := strings.TrimPrefix(harness.DigestOf(harness.RandomBytes("adopted/damaged", 1000)), "sha256:")
	harness.Must(c.t, os.WriteFile(filepath.Join(c.former.Root, "docker/registry/v2/blobs/sha256", damaged[:2], damaged, "data"), make([]byte, 1000), 0o644))
	check := func(n *harness.Node) {
		c.former.WriteImage(c.t, images, "adopted/app", c.newTag(), c.newTag(), time.Now().AddDate(0, 0, -30))
		c.run(n, "import adopt old")
		c.shows(n, "import status old", damaged[:12])
		for reference, digest := range images {
			repo, tag, _ := strings.Cut(reference, ":")
			c.pull(n, repo, tag, digest)
		}
	}
	check(n)
	return check
}

// policies stores a signature policy and a vulnerability policy, with verification results, reports, an exemption and a
// revocation.
func (c *filledCluster) policies(n *harness.Node) func(*harness.Node) {
	t, key := c.t, harness.NewSigner(c.t)
	c.run(n, "verdict policy apply --yes "+c.file(fmt.Sprintf(`
signers: [{name: release, key: %q}]
require: [{name: signed, repositories: secure/**, tags: prod-*, signed_by: release}]
gates: [{name: scanned, repositories: secure/**, tags: prod-*, severity: high}]
`, key.PublicKeyFile)))
	push := func(repo, tag string, signed bool) string {
		digest, err := harness.PushLayers(t.Context(), c.ann(n), repo, tag, repo+tag, harness.RandomBytes(repo+tag, 100))
		harness.Must(t, err)
		if signed {
			key.Sign(t, c.ann(n), repo, digest)
		}
		return digest
	}
	good, _, _ := push("secure/exempt", "good", true), push("secure/exempt", "unsigned", false), push("secure/exempt", "revoked", true)
	push("secure/strict", "vulnerable", true)
	c.run(n, "verdict exempt "+fixedVulnerability+" secure/exempt --for 30d --reason accepted")
	c.run(n, "verdict revoke secure/exempt:revoked --reason withdrawn")
	check := func(n *harness.Node) {
		promote := func(repo, tag string) error {
			_, err := c.try(n, fmt.Sprintf("promote %s:%s %[1]s:prod-%[3]s", repo, tag, c.newTag()))
			return err
		}
		c.denied(promote("secure/exempt", "unsigned"), "signed")
		c.denied(promote("secure/exempt", "revoked"), "withdrawn")
		c.denied(promote("secure/strict", "vulnerable"), fixedVulnerability)
		harness.Must(t, promote("secure/exempt", "good"))
		c.pull(n, "secure/exempt", "prod-"+c.newTag(), good)
	}
	c.shows(n, "verdict explain secure/strict:vulnerable", fixedVulnerability)
	check(n)
	return check
}

const fixedVulnerability = "CVE-2026-0001"

// newFixedScanner starts a scanner adapter (goharbor/pluggable-scanner-spec) that reports one vulnerability in every image.
// It returns its URL.
func newFixedScanner(t *testing.T) string {
	s, done := &fakes.Scanner{T: t, Updated: time.Now()}, make(chan struct{})
	close(done)
	routes := http.NewServeMux()
	routes.HandleFunc("GET /api/v1/metadata", s.ServeMetadata)
	routes.HandleFunc("GET /api/v1/scan/{id}/report", s.ServeReport)
	routes.HandleFunc("POST /api/v1/scan", func(w http.ResponseWriter, r *http.Request) {
		scan := &fakes.Scan{Done: done, Found: []map[string]any{{"id": fixedVulnerability, "package": "libc", "version": "1", "severity": "Critical", "description": "It leaks."}}}
		if err := json.NewDecoder(r.Body).Decode(scan); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		s.Mu.Lock()
		defer s.Mu.Unlock()
		s.Scans = append(s.Scans, scan)
		fakes.WriteAdapterResponse(w, http.StatusAccepted, "scan.response", map[string]string{"id": fmt.Sprint(len(s.Scans) - 1)})
	})
	server := httptest.NewServer(routes)
	t.Cleanup(server.Close)
	return server.URL
}

func (c *filledCluster) locks(n *harness.Node) func(*harness.Node) {
	token := strings.TrimSpace(c.run(n, "lock acquire deploy --ttl 1h --holder pipeline"))
	return func(n *harness.Node) {
		_, err := c.try(n, "lock acquire deploy")
		c.denied(err, "pipeline")
		c.run(n, "lock renew --ttl 1h deploy "+token)
	}
}

// uploads keeps one upload open at all times. Each round completes the upload that the previous round started.
func (c *filledCluster) uploads(n *harness.Node) func(*harness.Node) {
	t, repo := c.t, "uploads/app"
	var location string
	var blob []byte
	begin := func(n *harness.Node) {
		opened, err := c.ann(n).OpenUpload(t.Context(), repo)
		harness.Must(t, err)
		blob = harness.RandomBytes(c.newTag(), 2000)
		location, err = c.ann(n).Patch(t.Context(), opened, 0, blob[:1000])
		harness.Must(t, err)
	}
	begin(n)
	return func(n *harness.Node) {
		rest, err := c.ann(n).Patch(t.Context(), location, 1000, blob[1000:])
		harness.Must(t, err)
		harness.Must(t, c.ann(n).CommitUpload(t.Context(), rest, harness.DigestOf(blob)))
		harness.Must(t, c.ann(n).PullBlob(t.Context(), repo, harness.DigestOf(blob)))
		begin(n)
	}
}

func (c *filledCluster) collection(n *harness.Node) func(*harness.Node) {
	check := func(n *harness.Node) { c.run(n, "gc run --wait") }
	check(n)
	return check
}

func (c *filledCluster) audit(n *harness.Node) func(*harness.Node) {
	c.run(n, "audit keep 400d")
	return func(n *harness.Node) {
		c.shows(n, "audit keep", "400")
		c.shows(n, "audit --repository "+harness.TeamRepo+" --action delete", "v0")
		c.run(n, "audit verify")
	}
}

// backups checks that the current build reads the release's snapshots, and the release those of a cluster that may still
// roll back.
func (c *filledCluster) backups(n *harness.Node) func(*harness.Node) {
	c.run(n, "snapshot save")
	return func(n *harness.Node) {
		n.MustCLI("snapshot", "verify", "latest")
		if !c.finalized {
			c.run(n, "snapshot save")
			c.run(n, "snapshot verify latest")
		}
	}
}
