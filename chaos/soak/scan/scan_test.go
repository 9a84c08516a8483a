package scan

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// waitForScans waits until the leader has counted at least want scans with the given outcome.
func waitForScans(d *harness.Cluster, outcome string, want float64) {
	d.T.Helper()
	harness.Eventually(d.T, 90*time.Second, fmt.Sprintf("%v scans to be %s", want, outcome), func() error {
		got, err := d.Leader(time.Minute).MetricWith("pontoon_scans_total", `outcome="`+outcome+`"`)
		if got < want {
			return errors.Join(err, fmt.Errorf("got %v", got))
		}
		return nil
	})
}

// waitForVulnerabilities waits until the event feed has reported all the given vulnerabilities for an image.
func waitForVulnerabilities(t testing.TB, n *harness.Node, digest string, ids ...string) {
	t.Helper()
	harness.Eventually(t, 90*time.Second, fmt.Sprintf("%v to be found in %s", ids, digest), func() error {
		var told string
		for line := range strings.Lines(n.MustCLI("events", "-o", "json")) {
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

// TestScanSurvivesLeaderLossAndTokenIsScopedToImage verifies that a scan survives the loss of the leader, and that the
// scanner's token can read only the scanned image. It uses the real govulncheck behind a fake adapter.
func TestScanSurvivesLeaderLossAndTokenIsScopedToImage(t *testing.T) {
	s := fakes.NewScanner(t, testVulnerability())
	g := harness.NewAuthCluster(t, harness.NewBucket(t), harness.Options{ExtraYAML: s.Config(), Env: []string{"REGISTRY_ADMIN_ALLOW=127.0.0.0/8"}}, "ann")
	g.MustApplyRules(`rules: [{name: ann, who: ["user:ann"], role: admin, repositories: ["**"]}]`)
	client, release := harness.NewClient(g.URL()).WithAuth(harness.User("ann").BasicAuth()), s.Hold()
	var image, other string
	layer := vulnerableLayer(t, "v1.0.0")
	harness.Eventually(t, time.Minute, "a first push", func() (err error) {
		image, err = harness.PushLayers(t.Context(), client, "team/app", "v1", "", layer)
		return err
	})
	harness.Eventually(t, time.Minute, "a scan request", func() error {
		if len(s.ScansOf(image)) == 0 {
			return errors.New("the scanner has received no request")
		}
		return nil
	})
	old := g.Leader(time.Minute)
	old.Proc.Kill()
	next := g.Leader(time.Minute)
	release()
	waitForVulnerabilities(t, next, image, testVulnerability().ID)
	old.Start()
	old.WaitReady()

	private := harness.TarOf(t, "private", []byte("private"))
	harness.Eventually(t, time.Minute, "another push", func() (err error) {
		other, err = harness.PushLayers(t.Context(), client, "team/app", "v2", "", private)
		return err
	})
	right := s.ScansOf(image)[0].Registry.Authorization
	for _, n := range g.Nodes {
		for path, status := range map[string]int{
			"team/app/manifests/" + image: 200, "team/app/blobs/" + harness.DigestOf(layer): 200, "team/app/referrers/" + image: 200,
			"team/app/manifests/v1": 403, "team/app/manifests/" + other: 403, "team/app/blobs/" + harness.DigestOf(private): 403,
			"team/app/tags/list": 403, "team/other/manifests/" + image: 403, "_catalog": 403,
		} {
			if _, err := harness.NewClient(n.URL()).WithAuth(right).Expect(t.Context(), status, http.MethodGet, "/v2/"+path, nil, nil); err != nil {
				t.Error(err)
			}
		}
	}
	if _, err := harness.NewClient(g.URL()).WithAuth(right).Expect(t.Context(), http.StatusForbidden, http.MethodPost, "/pontoon.admin.v1.ResumeService/GetPause",
		http.Header{"Content-Type": {"application/json"}}, []byte("{}")); err != nil {
		t.Error(err)
	}
	harness.Eventually(t, time.Minute, "the audit trail to have the scanner's pull", func() error {
		if trail := next.MustCLI("audit", "--who", "scanner:govulncheck", "-o", "json"); !strings.Contains(trail, "manifest.pull") {
			return errors.New(trail)
		}
		return nil
	})

	s.AddVulnerabilities(fakes.Vulnerability{ID: "GO-2026-0002", Module: vulnerableModule, Fixed: "", Severity: "High"})
	waitForVulnerabilities(t, next, image, "GO-2026-0002")
	g.WaitConverged()
}

// trivyDatabase returns the layer of a Trivy database that contains testVulnerability, and CVE-2026-0002 in the Debian 12
// package drip.
func trivyDatabase(t *testing.T) []byte {
	cmd := exec.CommandContext(t.Context(), harness.RequireProgram(t, "go"), "run", "../../internal/trivydb")
	cmd.Stderr = t.Output()
	layer, err := cmd.Output()
	harness.Must(t, err)
	return layer
}

// TestTrivyScansWithDatabaseStoredInPontoon runs the documented setup for air-gapped sites with the real Trivy.
func TestTrivyScansWithDatabaseStoredInPontoon(t *testing.T) {
	harness.RequireProgram(t, "trivy")
	t.Run("plain", func(t *testing.T) { trivyScans(t, false) })
	t.Run("tls", func(t *testing.T) { trivyScans(t, true) })
}

func trivyScans(t *testing.T, secure bool) {
	ann := harness.Account{Name: "ann", Password: "CANARY"} // Trivy splits a password at spaces
	users := filepath.Join(t.TempDir(), "users")
	g := harness.NewCluster(t, harness.NewBucket(t), harness.Options{InitialNodes: 1, NoBalancer: true, TLS: secure, Env: []string{"REGISTRY_AUTH_HTPASSWD_PATH=" + users}, BeforeStart: func(d *harness.Cluster) {
		m := docpage.ReadGuide(t, "admin/vulnerability-scanning", "registry.example.com", d.Nodes[0].Addr, "TRIVY_USERNAME: trivy", "TRIVY_USERNAME: "+ann.Name, "SECRET", ann.Password)
		harness.ReplaceFile(t, users, harness.Htpasswd(t, ann))
		d.Options.ExtraYAML = m.Block("TRIVY_DB_REPOSITORY:") + "console: {enabled: true}\n"
		m.UnusedBlocks = nil // the next test uses the others, except the one that needs the internet
		d.WriteConfig(d.Nodes[0])
	}})
	n, ctx := g.Nodes[0], t.Context()
	harness.Must(t, n.ApplyFirstRules(`rules: [{name: ann, who: ["user:ann"], role: admin, repositories: ["**"]}]`))
	client := harness.NewClient(n.URL())
	if secure {
		ca, err := exec.CommandContext(ctx, harness.Binary(t), "cluster", "ca", "--config", n.ConfigFile).Output()
		harness.Must(t, err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(ca)
		client.BaseURL, client.HTTP.Transport = "https://"+n.Addr, &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	}
	client = client.WithAuth(ann.BasicAuth())
	image, err := harness.PushLayers(ctx, client, "team/app", "v1", "", vulnerableLayer(t, "v1.0.0"), tarOfFiles(t, map[string]string{
		"etc/debian_version": "12.5\n",
		"var/lib/dpkg/status": "Package: drip\nStatus: install ok installed\nArchitecture: amd64\nVersion: 1.0-1\n\n" +
			"Package: sound\nSource: orchestra\nStatus: install ok installed\nArchitecture: amd64\nVersion: 2:3.0-4\n\n",
		"usr/share/doc/sound/copyright": "License: MIT\n",
	}))
	if err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, time.Minute, "Trivy to report its missing database", func() error {
		if log := harness.Tail(filepath.Join(g.LogDir, n.Name+".log"), 200); !strings.Contains(log, "it has no database") {
			return errors.New(log)
		}
		return nil
	})

	database := trivyDatabase(t)
	layer := harness.Describe("application/vnd.aquasec.trivy.db.layer.v1.tar+gzip", database)
	layer.Annotations = map[string]string{"org.opencontainers.image.title": "db.tar.gz"}
	artifact := harness.Manifest{MediaType: harness.MediaManifest, Config: new(harness.Describe("application/vnd.aquasec.trivy.config.v1+json", []byte("{}"))), Layers: []harness.Descriptor{layer}}
	if err := errors.Join(client.PushBlob(ctx, "tools/trivy-db", database), client.PushBlob(ctx, "tools/trivy-db", []byte("{}")),
		client.PutManifest(ctx, "tools/trivy-db", "2", harness.MediaManifest, artifact.Encode())); err != nil {
		t.Fatal(err)
	}
	waitForScans(g, "done", 1)
	waitForVulnerabilities(t, n, image, testVulnerability().ID, "CVE-2026-0002")
	n.WaitForOutput("debian 12.5, gobinary app", "verdict", "explain", "team/app:v1")
	if age, err := n.Metric("pontoon_scanner_database_age_seconds"); age < 3600 || age > 7200 {
		t.Errorf("the database is %v s old, want an hour: %v", age, err)
	}
	n.WaitForOutput("It drips.", "verdict", "explain", "team/app:v1", "-o", "json")
	checkTrivyPackages(t, n, client, ann)
}

// checkTrivyPackages finds a package without a vulnerability, and downloads Trivy's list after a garbage collection.
func checkTrivyPackages(t *testing.T, n *harness.Node, client *harness.Client, user harness.Account) {
	n.WaitForOutput("2:3.0-4", "package", "search", "sound", "--license", "MIT")
	n.WaitForOutput("2:3.0-4", "package", "search", "pkg:deb/debian/orchestra@3.0")
	n.MustCLI("gc", "run")
	n.MustCLI("gc", "verify")
	console := harness.NewConsoleClient(t)
	console.Transport = client.HTTP.Transport
	console.WaitForPage(client.BaseURL+"/ui/login", harness.LoginForm(user), "Log out")
	res, err := console.Get(client.BaseURL + "/ui/packages?repository=team/app&reference=v1")
	harness.Must(t, err)
	defer res.Body.Close()
	page, err := io.ReadAll(res.Body)
	harness.Must(t, err)
	download := html.UnescapeString(regexp.MustCompile(`/ui/sbom\?[^"]*`).FindString(string(page)))
	harness.Must(t, console.CheckPage(client.BaseURL+download, nil, `"purl":"pkg:deb/debian/sound@`))
}

// TestAttestationsAreListedAndTrustedVEXApplies verifies that attestations are listed and that only trusted VEX
// statements suppress vulnerabilities. It uses the documented adapter and a scanner program that pulls with crane.
func TestAttestationsAreListedAndTrustedVEXApplies(t *testing.T) {
	s, in, ctx := fakes.NewScanner(t, testVulnerability()), fakes.NewReceiver(t, func(string) int { return http.StatusOK }), t.Context()
	m := docpage.ReadGuide(t, "admin/vulnerability-scanning", "https://scanner.example.com:8443", s.URL, "10.96.4.0/24", "127.0.0.1", `"prod/**"`, `"**"`,
		"  registry: https://registry.example.com\n", "")
	own := m.Save("scan-image", "#!/bin/sh\ncrane validate --remote \"$2\" --fast >&2 && echo '{\"vulnerabilities\": []}'\n")
	harness.Must(t, os.Chmod(own, 0o700))
	extra := m.Block("egress:") + m.Block("scan-image", "scan:\n  scanners:\n", "", "scan-image", own) + m.Block("trustvex", "scan:\n", "") +
		"notifications: {endpoints: [{name: pulls, url: " + in.URL + "/pulls}]}\n"
	m.UnusedBlocks = nil // the remaining blocks are for Trivy
	d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{InitialNodes: 1, NoBalancer: true, ExtraYAML: extra})
	n, layer := d.Nodes[0], vulnerableLayer(t, "v1.0.0")
	vex := m.Save("vex.json", harness.AsJSON(map[string]any{
		"@context": "https://openvex.dev/ns/v0.2.0", "@id": "urn:test", "author": "a test", "timestamp": time.Now(), "version": 1,
		"statements": []any{map[string]any{
			"vulnerability": map[string]string{"name": testVulnerability().ID}, "status": "not_affected", "justification": "vulnerable_code_not_present",
			"products": []any{map[string]string{"@id": "pkg:golang/" + vulnerableModule + "@v1.0.0"}},
		}},
	}))
	sbom := m.Save("sbom.json", `{"spdxVersion": "SPDX-2.3"}`)
	for _, c := range []struct {
		repo, says string
		cosign     []string
	}{
		{"team/app", "not suppressed, despite VEX", []string{"cosign2"}},
		{"released/app", "suppressed by VEX", []string{"cosign", "--use-signing-config=false"}},
	} {
		image, err := harness.PushLayers(ctx, harness.NewClient(n.URL()), c.repo, "v1", c.repo, layer)
		harness.Must(t, err)
		tool := clienttools.NewProgram(t, c.cosign[0])
		tool.Env = append(tool.Env, "COSIGN_PASSWORD=")
		_, err = tool.Run(ctx, "generate-key-pair")
		harness.Must(t, err)
		for kind, file := range map[string]string{"openvex": vex, "spdxjson": sbom} {
			_, err := tool.Run(ctx, append([]string{
				"attest", "--yes", "--key", "cosign.key", "--tlog-upload=false", "--allow-http-registry", "--type", kind, "--predicate", file, n.Addr + "/" + c.repo + "@" + image,
			}, c.cosign[1:]...)...)
			harness.Must(t, err)
		}
		harness.Eventually(t, time.Minute, "the documents of "+c.repo, func() error {
			said := n.MustCLI("verdict", "explain", c.repo+":v1")
			if !strings.Contains(said, c.says+": not_affected: vulnerable_code_not_present") || !strings.Contains(said, "spdx") {
				return errors.New(said)
			}
			return nil
		})
	}
	waitForScans(d, "done", 4)
	_, err := harness.NewClient(n.URL()).Expect(ctx, http.StatusOK, http.MethodGet, "/v2/team/app/manifests/v1", http.Header{"User-Agent": {"the last"}}, nil)
	harness.Must(t, err)
	in.WaitFor(t, "/pulls", "the last")
	for _, l := range in.Deliveries("/pulls") {
		if strings.Contains(l.Body, "scanner:") {
			t.Errorf("a scan was reported as a pull: %s", l.Body)
		}
	}
}
