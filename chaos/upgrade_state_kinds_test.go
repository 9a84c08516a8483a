package chaos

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
)

// Each method in this file stores one kind of state through a node of the latest release. It returns a function that checks
// that the state still takes effect, and that writes to it again where that is possible.

func (c *filledCluster) accessRules(n *node) func(*node) {
	t := c.t
	c.run(n, "access apply --yes --end initial "+c.file(`
robots:
  - {name: ci}
  - {name: job, trust: [{issuer: github, claims: {repository_id: "74"}}]}
rules:
  - {name: ann, who: ["user:ann"], role: maintainer, repositories: ["**"]}
  - {name: team, who: ["user:ben", "user:eve", "robot:ci", "robot:job", "group:staff"], role: viewer, repositories: [team/**]}
protect:
  - {name: releases, repositories: [team/**], tags: [v*], move: nobody, delete: ["user:ann"]}
`))
	image, deleted := c.ann(n).stock(t, teamRepo, "v1"), c.ann(n).stock(t, teamRepo, "v0")
	private := c.ann(n).stock(t, "private/app", "v1")
	must(t, c.ann(n).says(t.Context(), http.StatusAccepted, http.MethodDelete, deleted.byTag()))
	robot, token := c.secret(n, "ci", "robot rotate ci"), c.secret(n, "ben", "token create --user ben")
	revoked := c.secret(n, "ben", "token create --user ben")
	c.run(n, "token revoke "+revoked.id)
	c.run(n, "user disable eve")
	browser := newCookieHolder(t)
	browser.sees(n.url()+"/ui/login", loginForm(person("ben")), "Log out")
	return func(n *node) {
		for _, who := range []account{person("ben"), robot, token, c.secret(n, "ben", "token create --user ben")} {
			must(t, c.client(n, who).says(t.Context(), http.StatusOK, http.MethodGet, image.byTag()))
			must(t, c.client(n, who).says(t.Context(), http.StatusForbidden, http.MethodGet, private.byTag()))
		}
		for _, who := range []account{revoked, person("eve")} {
			must(t, c.client(n, who).says(t.Context(), http.StatusUnauthorized, http.MethodGet, image.byTag()))
		}
		c.denied(c.ann(n).putManifest(t.Context(), teamRepo, "v1", mediaManifest, deleted.manifest), "releases")
		c.denied(c.ann(n).putManifest(t.Context(), teamRepo, "v0", mediaManifest, image.manifest), "releases")
		browser.sees(n.url()+"/ui/repositories/"+teamRepo, nil, "v1</")
	}
}

func (c *filledCluster) externalIdentities(n *node) func(*node) {
	t := c.t
	trade := func(n *node, idToken string) (account, error) {
		a, err := c.client(n, account{}).want(t.Context(), http.StatusOK, http.MethodPost, "/auth/login",
			http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}, []byte(url.Values{"id_token": {idToken}}.Encode()))
		var session struct{ Username, Password string }
		if err == nil {
			err = json.Unmarshal(a.body, &session)
		}
		return account{name: session.Username, password: session.Password}, err
	}
	job, err := trade(n, c.issuers.token("github"))
	must(t, err)
	c.people.QueueUser(&mockoidc.MockUser{Subject: "1", Email: "gil@example.com", EmailVerified: true, Groups: []string{"staff"}})
	browser := newCookieHolder(t)
	must(t, browser.shows(n.url()+"/ui/login/oidc?provider=corp", nil, "Log out"))
	return func(n *node) {
		next, err := trade(n, c.issuers.token("github"))
		must(t, err)
		for _, who := range []account{job, next} {
			must(t, c.client(n, who).says(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+teamRepo+"/manifests/v1"))
		}
		browser.sees(n.url()+"/ui/repositories/"+teamRepo, nil, "v1</")
	}
}

func (c *filledCluster) webhooks(n *node) func(*node) {
	c.run(n, "webhook create hooks/accepts "+c.inbox.URL+"/accepts --secret-file "+c.file("a signing key"))
	selective := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "undeliverable") {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	c.t.Cleanup(selective.Close)
	c.run(n, "webhook create hooks/rejects "+selective.URL)
	for _, tag := range []string{"first", "undeliverable", "last"} {
		c.ann(n).stock(c.t, "hooks/app", tag)
	}
	return func(n *node) {
		c.shows(n, "webhook list hooks/rejects", "undeliverable")
		c.ann(n).stock(c.t, "hooks/app", c.newTag())
		c.inbox.await(c.t, "/accepts", c.newTag())
	}
}

// signedIndex pushes an index with one image and a referrer, and returns the digests of the index and the referrer.
func (c *filledCluster) signedIndex(n *node, repo, tag string) (index, referrer string) {
	r := c.ann(n)
	child := r.stock(c.t, repo, "child-"+tag)
	must(c.t, r.says(c.t.Context(), http.StatusAccepted, http.MethodDelete, child.byTag()))
	body := manifest{MediaType: mediaIndex, Manifests: []descriptor{describe(mediaManifest, child.manifest)}}.encode()
	must(c.t, r.putManifest(c.t.Context(), repo, tag, mediaIndex, body))
	attached := manifest{
		MediaType: mediaManifest, ArtifactType: "application/example", Config: new(describe(mediaConfig, child.blob)), Subject: new(describe(mediaIndex, body)),
	}.encode()
	must(c.t, r.putManifest(c.t.Context(), repo, digestOf(attached), mediaManifest, attached))
	return digestOf(body), digestOf(attached)
}

func (c *filledCluster) content(n *node) func(*node) {
	t, repo := c.t, "content/app"
	index, referrer := c.signedIndex(n, repo, "index")
	image := c.ann(n).stock(t, repo, "same")
	foreign := manifest{MediaType: mediaManifest, Config: new(describe(mediaConfig, image.blob)),
		Layers: []descriptor{describe("application/vnd.oci.image.layer.nondistributable.v1.tar", []byte("not pushed"))}}.encode()
	must(t, c.ann(n).putManifest(t.Context(), repo, "foreign", mediaManifest, foreign))
	c.pull(n, repo, "index", index)
	return func(n *node) {
		c.pull(n, repo, "index", index)
		must(t, c.ann(n).says(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+repo+"/referrers/"+index, referrer))
		must(t, c.ann(n).says(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+repo+"/manifests/foreign"))
		c.ann(n).stock(t, repo, "same") // a push that changes nothing
		c.run(n, "promote "+repo+":index promoted/app:"+c.newTag())
		c.pull(n, "promoted/app", c.newTag(), index)
	}
}

func (c *filledCluster) trash(n *node) func(*node) {
	t := c.t
	index, _ := c.signedIndex(n, "trash/deleted", "index")
	c.run(n, "repo remove trash/deleted --yes")
	departed, _ := c.signedIndex(n, "trash/app", "departed")
	must(t, c.ann(n).says(t.Context(), http.StatusAccepted, http.MethodDelete, "/v2/trash/app/manifests/"+departed))
	replaced := c.ann(n).stock(t, "trash/app", "latest")
	must(t, c.ann(n).putManifest(t.Context(), "trash/app", "latest", mediaManifest, c.ann(n).stock(t, "trash/app", "next").manifest))
	return func(n *node) {
		c.run(n, "repo restore trash/deleted --yes")
		c.pull(n, "trash/deleted", "index", index)
		c.run(n, "repo remove trash/deleted --yes")
		must(t, c.ann(n).says(t.Context(), http.StatusOK, http.MethodGet, "/v2/trash/app/_oci/tag-history/latest", digestOf(replaced.manifest)))
		must(t, c.ann(n).putManifest(t.Context(), "trash/app", "latest", mediaManifest, c.ann(n).stock(t, "trash/app", c.newTag()).manifest))
	}
}

func (c *filledCluster) retention(n *node) func(*node) {
	c.run(n, "retention set --yes "+c.file("rules:\n  - {name: builds, repositories: builds/**, tags: round-*, delete: now}\n"))
	kept := c.ann(n).stock(c.t, "builds/app", "kept")
	check := func(n *node) {
		build := c.ann(n).stock(c.t, "builds/app", c.newTag())
		c.run(n, "retention apply --yes")
		must(c.t, c.ann(n).says(c.t.Context(), http.StatusNotFound, http.MethodGet, build.byTag()))
		c.pull(n, kept.repo, kept.tag, digestOf(kept.manifest))
	}
	check(n)
	return check
}

// limits stores a quota, a pin and a freeze.
func (c *filledCluster) limits(n *node) func(*node) {
	t := c.t
	limited, pinned, frozen := c.ann(n).stock(t, "limited/app", "one"), c.ann(n).stock(t, "pinned/app", "one"), c.ann(n).stock(t, "frozen/app", "one")
	c.run(n, "quota set limited --tags 1 --held 1GiB")
	c.run(n, "pin pinned/app:one --for 30d")
	c.run(n, "freeze frozen/** --for 1d --reason maintenance")
	return func(n *node) {
		c.denied(c.ann(n).putManifest(t.Context(), limited.repo, "two", mediaManifest, limited.manifest), "quota")
		c.denied(c.ann(n).says(t.Context(), http.StatusAccepted, http.MethodDelete, pinned.byDigest()), "pinned")
		c.denied(c.ann(n).putManifest(t.Context(), frozen.repo, "two", mediaManifest, frozen.manifest), "maintenance")
		c.shows(n, "usage limited", time.Now().UTC().Format("2006-"))
	}
}

func (c *filledCluster) proxies(n *node) func(*node) {
	c.run(n, "remote add up "+c.upstream.url()+" --user someone --password-file "+c.file("an encrypted password"))
	c.run(n, "proxy add hub --remote up --allow library/** --ns docker.io")
	upstream := c.client(c.upstream, account{})
	cached := upstream.stock(c.t, "library/app", "cached")
	c.pull(n, "hub/library/app", "cached", digestOf(cached.manifest))
	return func(n *node) {
		c.pull(n, "hub/library/app", "cached", digestOf(cached.manifest))
		c.pull(n, "hub/library/app", c.newTag(), digestOf(upstream.stock(c.t, "library/app", c.newTag()).manifest))
	}
}

func (c *filledCluster) mirrors(n *node) func(*node) {
	t, upstream := c.t, c.client(c.upstream, account{})
	upstream.stock(t, "source/app", "first")
	c.run(n, "mirror create incoming/in up:source/app incoming/app --schedule @daily")
	c.run(n, "mirror create outgoing/out outgoing/** up:")
	c.run(c.upstream, "freeze blocked/** --for 1d --reason unreachable")
	c.run(n, "mirror create blocked/out blocked/** up:")
	c.ann(n).stock(t, "blocked/app", "stuck")
	c.shows(n, "mirror status blocked/out", "unreachable")
	return func(n *node) {
		incoming := upstream.stock(t, "source/app", c.newTag())
		c.run(n, "mirror run incoming/in")
		c.pull(n, "incoming/app", c.newTag(), digestOf(incoming.manifest))
		outgoing := c.ann(n).stock(t, "outgoing/app", c.newTag())
		eventually(t, time.Minute, "the push to be mirrored", func() error {
			return upstream.says(t.Context(), http.StatusOK, http.MethodGet, outgoing.byTag())
		})
		c.shows(n, "mirror status blocked/out", "unreachable")
	}
}

func (c *filledCluster) adoptedStore(n *node) func(*node) {
	images := formerImages{}
	c.former.write(c.t, formerImages{}, "adopted/damaged", "v1", "v1", time.Now())
	damaged := strings.TrimPrefix(digestOf(noise("adopted/damaged", 1000)), "sha256:")
	must(c.t, os.WriteFile(filepath.Join(c.former.root, "docker/registry/v2/blobs/sha256", damaged[:2], damaged, "data"), make([]byte, 1000), 0o644))
	check := func(n *node) {
		c.former.write(c.t, images, "adopted/app", c.newTag(), c.newTag(), time.Now().AddDate(0, 0, -30))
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

// policies stores a signature policy and a vulnerability policy, with verification results, reports, an exemption and a revocation.
func (c *filledCluster) policies(n *node) func(*node) {
	t, key := c.t, newQuill(c.t)
	c.run(n, "verdict policy apply --yes "+c.file(fmt.Sprintf(`
signers: [{name: release, key: %q}]
require: [{name: signed, repositories: secure/**, tags: prod-*, signed_by: release}]
gates: [{name: scanned, repositories: secure/**, tags: prod-*, severity: high}]
`, key.public)))
	push := func(repo, tag string, signed bool) string {
		digest, err := pushLayers(t.Context(), c.ann(n), repo, tag, repo+tag, noise(repo+tag, 100))
		must(t, err)
		if signed {
			key.sign(t, c.ann(n), repo, digest)
		}
		return digest
	}
	good, _, _ := push("secure/exempt", "good", true), push("secure/exempt", "unsigned", false), push("secure/exempt", "revoked", true)
	push("secure/strict", "vulnerable", true)
	c.run(n, "verdict exempt "+fixedVulnerability+" secure/exempt --for 30d --reason accepted")
	c.run(n, "verdict revoke secure/exempt:revoked --reason withdrawn")
	check := func(n *node) {
		promote := func(repo, tag string) error {
			_, err := c.try(n, fmt.Sprintf("promote %s:%s %[1]s:prod-%[3]s", repo, tag, c.newTag()))
			return err
		}
		c.denied(promote("secure/exempt", "unsigned"), "signed")
		c.denied(promote("secure/exempt", "revoked"), "withdrawn")
		c.denied(promote("secure/strict", "vulnerable"), fixedVulnerability)
		must(t, promote("secure/exempt", "good"))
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
	s, done := &standIn{t: t, updated: time.Now()}, make(chan struct{})
	close(done)
	routes := http.NewServeMux()
	routes.HandleFunc("GET /api/v1/metadata", s.metadata)
	routes.HandleFunc("GET /api/v1/scan/{id}/report", s.report)
	routes.HandleFunc("POST /api/v1/scan", func(w http.ResponseWriter, r *http.Request) {
		scan := &standInScan{done: done, found: []map[string]any{{"id": fixedVulnerability, "package": "libc", "version": "1", "severity": "Critical"}}}
		if err := json.NewDecoder(r.Body).Decode(scan); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.scans = append(s.scans, scan)
		adapterAnswer(w, http.StatusAccepted, "scan.response", map[string]string{"id": fmt.Sprint(len(s.scans) - 1)})
	})
	server := httptest.NewServer(routes)
	t.Cleanup(server.Close)
	return server.URL
}

func (c *filledCluster) locks(n *node) func(*node) {
	token := strings.TrimSpace(c.run(n, "lock acquire deploy --ttl 1h --holder pipeline"))
	return func(n *node) {
		_, err := c.try(n, "lock acquire deploy")
		c.denied(err, "pipeline")
		c.run(n, "lock renew --ttl 1h deploy "+token)
	}
}

// uploads keeps one upload open at all times. Each round completes the upload that the round before began.
func (c *filledCluster) uploads(n *node) func(*node) {
	t, repo := c.t, "uploads/app"
	var location string
	var blob []byte
	begin := func(n *node) {
		opened, err := c.ann(n).openUpload(t.Context(), repo)
		must(t, err)
		blob = noise(c.newTag(), 2000)
		location, err = c.ann(n).patch(t.Context(), opened, 0, blob[:1000])
		must(t, err)
	}
	begin(n)
	return func(n *node) {
		rest, err := c.ann(n).patch(t.Context(), location, 1000, blob[1000:])
		must(t, err)
		must(t, c.ann(n).commit(t.Context(), rest, digestOf(blob)))
		must(t, c.ann(n).blob(t.Context(), repo, digestOf(blob)))
		begin(n)
	}
}

func (c *filledCluster) collection(n *node) func(*node) {
	check := func(n *node) { c.run(n, "gc run --wait") }
	check(n)
	return check
}

func (c *filledCluster) audit(n *node) func(*node) {
	c.run(n, "audit keep 400d")
	return func(n *node) {
		c.shows(n, "audit keep", "400")
		c.shows(n, "audit --repository "+teamRepo+" --action delete", "v0")
		c.run(n, "audit verify")
	}
}

// backups checks that the current build reads the release's snapshots, and the release those of a cluster that may still roll back.
func (c *filledCluster) backups(n *node) func(*node) {
	c.run(n, "snapshot save")
	return func(n *node) {
		n.operate("snapshot", "verify", "latest")
		if !c.finalized {
			c.run(n, "snapshot save")
			c.run(n, "snapshot verify latest")
		}
	}
}
