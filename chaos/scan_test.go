package chaos

import (
	"bytes"
	"compress/gzip"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"
)

// scanned waits until the leader has had so many scans end in a way.
func (d *deployment) scanned(outcome string, want float64) {
	d.t.Helper()
	eventually(d.t, 90*time.Second, fmt.Sprintf("%v scans to be %s", want, outcome), func() error {
		got, err := d.leader(time.Minute).series("pontoon_scans_total", `outcome="`+outcome+`"`)
		if got < want {
			return errors.Join(err, fmt.Errorf("there are %v", got))
		}
		return nil
	})
}

// finds waits until the feed has told of all these findings in an image.
func (n *node) finds(t testing.TB, digest string, ids ...string) {
	t.Helper()
	eventually(t, 90*time.Second, fmt.Sprintf("%v to be found in %s", ids, digest), func() error {
		var told string
		for line := range strings.Lines(n.operate("events", "-o", "json")) {
			if strings.Contains(line, digest) {
				told += line
			}
		}
		for _, id := range ids {
			if !strings.Contains(told, id) {
				return fmt.Errorf("the feed has %s", told)
			}
		}
		return nil
	})
}

// TestAScanGoesOnUnderANewLeaderWithTheRightToOneImage, by the real govulncheck behind a stand-in for an adapter.
func TestAScanGoesOnUnderANewLeaderWithTheRightToOneImage(t *testing.T) {
	s := newStandIn(t, plantedDefect())
	g := newGated(t, newBucket(t), options{extra: s.settings(), env: []string{"REGISTRY_ADMIN_ALLOW=127.0.0.0/8"}}, "ann")
	g.govern(`rules: [{name: ann, who: ["user:ann"], role: admin, repositories: ["**"]}]`)
	door, release := at(g.url()).as(person("ann").basic()), s.hold()
	var image, other string
	layer := leakyLayer(t, "v1.0.0")
	eventually(t, time.Minute, "a first push", func() (err error) {
		image, err = pushLayers(t.Context(), door, "team/app", "v1", "", layer)
		return err
	})
	eventually(t, time.Minute, "the scanner to be asked", func() error {
		if len(s.asked(image)) == 0 {
			return errors.New("it was not")
		}
		return nil
	})
	old := g.leader(time.Minute)
	old.proc.kill()
	next := g.leader(time.Minute)
	release()
	next.finds(t, image, plantedDefect().ID)
	old.start()
	old.waitReady()

	private := tarOf(t, "private", []byte("private"))
	eventually(t, time.Minute, "another push", func() (err error) {
		other, err = pushLayers(t.Context(), door, "team/app", "v2", "", private)
		return err
	})
	right := s.asked(image)[0].Registry.Authorization
	for _, n := range g.nodes {
		for path, status := range map[string]int{
			"team/app/manifests/" + image: 200, "team/app/blobs/" + digestOf(layer): 200, "team/app/referrers/" + image: 200,
			"team/app/manifests/v1": 403, "team/app/manifests/" + other: 403, "team/app/blobs/" + digestOf(private): 403,
			"team/app/tags/list": 403, "team/other/manifests/" + image: 403, "_catalog": 403,
		} {
			if _, err := at(n.url()).as(right).want(t.Context(), status, http.MethodGet, "/v2/"+path, nil, nil); err != nil {
				t.Error(err)
			}
		}
	}
	if _, err := at(g.url()).as(right).want(t.Context(), http.StatusForbidden, http.MethodPost, "/pontoon.admin.v1.ResumeService/GetPause",
		http.Header{"Content-Type": {"application/json"}}, []byte("{}")); err != nil {
		t.Error(err)
	}
	eventually(t, time.Minute, "the audit trail to have the scanner's pull", func() error {
		if trail := next.operate("audit", "--who", "scanner:govulncheck", "-o", "json"); !strings.Contains(trail, "manifest.pull") {
			return errors.New(trail)
		}
		return nil
	})

	s.learn(defect{"GO-2026-0002", leaky, "", "High"})
	next.finds(t, image, "GO-2026-0002")
	g.agree()
}

// trivyDatabase is the layer of one that knows plantedDefect, and CVE-2026-0002 in Debian 12's package drip.
func trivyDatabase(t *testing.T) []byte {
	path := filepath.Join(t.TempDir(), "trivy.db")
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	planted := plantedDefect()
	err = db.Update(func(tx *bbolt.Tx) (err error) {
		for _, row := range [][]string{
			{"go::GitHub Security Advisory Go", leaky, planted.ID, `{"VulnerableVersions":["<1.0.1"],"PatchedVersions":["1.0.1"]}`},
			{"debian 12", "drip", "CVE-2026-0002", `{"FixedVersion":"1.1-1"}`},
			{"vulnerability", planted.ID, `{"Severity":"CRITICAL"}`},
			{"vulnerability", "CVE-2026-0002", `{"Severity":"HIGH"}`},
		} {
			bucket, err := tx.CreateBucketIfNotExists([]byte(row[0]))
			if err == nil && len(row) == 4 {
				bucket, err = bucket.CreateBucketIfNotExists([]byte(row[1]))
			}
			if err == nil {
				err = bucket.Put([]byte(row[len(row)-2]), []byte(row[len(row)-1]))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	err = errors.Join(err, db.Close())
	content, unread := os.ReadFile(path)
	var layer bytes.Buffer
	zip := gzip.NewWriter(&layer)
	_, unwritten := zip.Write(tarOfFiles(t, map[string]string{
		"trivy.db":      string(content),
		"metadata.json": asJSON(map[string]any{"Version": 2, "UpdatedAt": time.Now().Add(-time.Hour), "NextUpdate": time.Now().Add(24 * time.Hour)}),
	}))
	if err := errors.Join(err, unread, unwritten, zip.Close()); err != nil {
		t.Fatal(err)
	}
	return layer.Bytes()
}

// TestTrivyScansWithADatabaseThatLiesInPontoon is the page's way for a site without the internet, with the real program.
func TestTrivyScansWithADatabaseThatLiesInPontoon(t *testing.T) {
	need(t, "trivy")
	t.Run("plain", func(t *testing.T) { trivyScans(t, false) })
	t.Run("tls", func(t *testing.T) { trivyScans(t, true) })
}

func trivyScans(t *testing.T, secure bool) {
	ann := account{name: "ann", password: "CANARY"} // Trivy cuts a password at each space
	users := filepath.Join(t.TempDir(), "users")
	g := newDeployment(t, newBucket(t), options{first: 1, bare: true, tls: secure, env: []string{"REGISTRY_AUTH_HTPASSWD_PATH=" + users}, before: func(d *deployment) {
		m := readManual(t, "admin/vulnerability-scanning", "registry.example.com", d.nodes[0].addr, "TRIVY_USERNAME: trivy", "TRIVY_USERNAME: "+ann.name, "SECRET", ann.password)
		replaceFile(t, users, htpasswd(t, ann))
		d.options.extra = m.block("TRIVY_DB_REPOSITORY:")
		m.unused = nil // the next test has them, but for the one that needs the internet
		d.configure(d.nodes[0])
	}})
	n, ctx := g.nodes[0], t.Context()
	must(t, n.applyRules(`rules: [{name: ann, who: ["user:ann"], role: admin, repositories: ["**"]}]`))
	door := at(n.url())
	if secure {
		ca, err := exec.CommandContext(ctx, pontoon(t), "cluster", "ca", "--config", n.config).Output()
		must(t, err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(ca)
		door.base, door.client.Transport = "https://"+n.addr, &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	}
	door = door.as(ann.basic())
	image, err := pushLayers(ctx, door, "team/app", "v1", "", leakyLayer(t, "v1.0.0"), tarOfFiles(t, map[string]string{
		"etc/debian_version":  "12.5\n",
		"var/lib/dpkg/status": "Package: drip\nStatus: install ok installed\nArchitecture: amd64\nVersion: 1.0-1\n\n",
	}))
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, time.Minute, "Trivy to lack its database", func() error {
		if log := tail(filepath.Join(g.logs, n.name+".log"), 200); !strings.Contains(log, "it has no database") {
			return errors.New(log)
		}
		return nil
	})

	database := trivyDatabase(t)
	layer := describe("application/vnd.aquasec.trivy.db.layer.v1.tar+gzip", database)
	layer.Annotations = map[string]string{"org.opencontainers.image.title": "db.tar.gz"}
	artifact := manifest{MediaType: mediaManifest, Config: new(describe("application/vnd.aquasec.trivy.config.v1+json", []byte("{}"))), Layers: []descriptor{layer}}
	if err := errors.Join(door.pushBlob(ctx, "tools/trivy-db", database), door.pushBlob(ctx, "tools/trivy-db", []byte("{}")),
		door.putManifest(ctx, "tools/trivy-db", "2", mediaManifest, artifact.encode())); err != nil {
		t.Fatal(err)
	}
	g.scanned("done", 1)
	n.finds(t, image, plantedDefect().ID, "CVE-2026-0002")
	n.prints("debian 12.5, gobinary app", "verdict", "explain", "team/app:v1")
	if age, err := n.metric("pontoon_scanner_database_age_seconds"); age < 3600 || age > 7200 {
		t.Errorf("the database is %v s old, want an hour: %v", age, err)
	}
}

// TestAttestationsAreListedAndHonouredVEXCounts has the page's adapter and a program that pulls with crane.
func TestAttestationsAreListedAndHonouredVEXCounts(t *testing.T) {
	s, in, ctx := newStandIn(t, plantedDefect()), newInbox(t, func(string) int { return http.StatusOK }), t.Context()
	m := readManual(t, "admin/vulnerability-scanning", "https://scanner.example.com:8443", s.URL, "10.96.4.0/24", "127.0.0.1", `"prod/**"`, `"**"`,
		"  registry: https://registry.example.com\n", "")
	own := m.save("scan-image", "#!/bin/sh\ncrane validate --remote \"$2\" --fast >&2 && echo '{\"vulnerabilities\": []}'\n")
	must(t, os.Chmod(own, 0o700))
	extra := m.block("egress:") + m.block("scan-image", "scan:\n  scanners:\n", "", "scan-image", own) + m.block("trustvex", "scan:\n", "") +
		"notifications: {endpoints: [{name: pulls, url: " + in.URL + "/pulls}]}\n"
	m.unused = nil // those of Trivy
	d := newDeployment(t, newBucket(t), options{first: 1, bare: true, extra: extra})
	n, layer := d.nodes[0], leakyLayer(t, "v1.0.0")
	vex := m.save("vex.json", asJSON(map[string]any{
		"@context": "https://openvex.dev/ns/v0.2.0", "@id": "urn:test", "author": "a test", "timestamp": time.Now(), "version": 1,
		"statements": []any{map[string]any{
			"vulnerability": map[string]string{"name": plantedDefect().ID}, "status": "not_affected", "justification": "vulnerable_code_not_present",
			"products": []any{map[string]string{"@id": "pkg:golang/" + leaky + "@v1.0.0"}},
		}},
	}))
	sbom := m.save("sbom.json", `{"spdxVersion": "SPDX-2.3"}`)
	for _, c := range []struct {
		repo, says string
		cosign     []string
	}{
		{"team/app", "not suppressed, despite VEX", []string{"cosign2"}},
		{"released/app", "suppressed by VEX", []string{"cosign", "--use-signing-config=false"}},
	} {
		image, err := pushLayers(ctx, at(n.url()), c.repo, "v1", c.repo, layer)
		must(t, err)
		tool := newProgram(t, c.cosign[0])
		tool.env = append(tool.env, "COSIGN_PASSWORD=")
		_, err = tool.run(ctx, "generate-key-pair")
		must(t, err)
		for kind, file := range map[string]string{"openvex": vex, "spdxjson": sbom} {
			_, err := tool.run(ctx, append([]string{
				"attest", "--yes", "--key", "cosign.key", "--tlog-upload=false", "--allow-http-registry", "--type", kind, "--predicate", file, n.addr + "/" + c.repo + "@" + image,
			}, c.cosign[1:]...)...)
			must(t, err)
		}
		eventually(t, time.Minute, "the documents of "+c.repo, func() error {
			said := n.operate("verdict", "explain", c.repo+":v1")
			if !strings.Contains(said, c.says+": not_affected: vulnerable_code_not_present") || !strings.Contains(said, "spdx") {
				return errors.New(said)
			}
			return nil
		})
	}
	d.scanned("done", 4)
	_, err := at(n.url()).want(ctx, http.StatusOK, http.MethodGet, "/v2/team/app/manifests/v1", http.Header{"User-Agent": {"the last"}}, nil)
	must(t, err)
	in.await(t, "/pulls", "the last")
	for _, l := range in.at("/pulls") {
		if strings.Contains(l.body, "scanner:") {
			t.Errorf("a scan is told as a pull: %s", l.body)
		}
	}
}
