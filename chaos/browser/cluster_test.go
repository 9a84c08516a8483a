package browser

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oauth2-proxy/mockoidc"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// planted is in every field of the project "odd" that an untrusted user can write. If it were not escaped, it would create
// an element with the id "planted".
const planted = `"><script id=planted>alert(1)</script>`

// plantedAtLength adds a right-to-left override and a long text without break opportunities.
var plantedAtLength = planted + "'><img id=planted src=x onerror=alert(1)>\u202egpj.exe" + strings.Repeat("W", 90)

const (
	appLayerSize = 150_000

	shopRepo = "shop/checkout"
	oddRepo  = "odd/names"
	longRepo = "platform/observability/collectors/opentelemetry-collector-contrib-with-every-exporter"
	longTag  = "2026.12.24-nightly.4711-feature-rework-the-pipeline-of-the-exporters-g0123456789abcdef0123456789abcdef01234567"
)

const consoleRules = `groups:
  reviewers: ["user:ben", "user:dan"]
rules:
  - {name: operators, who: ["user:ann"], role: admin, repositories: ["**"]}
  - {name: shop, who: ["user:ben", "group:shop", "robot:shop-ci"], role: developer, repositories: [shop/**]}
  - {name: base, who: [everybody], role: viewer, repositories: [base/**]}
  - {name: odd, who: ["login:htpasswd"], role: maintainer, repositories: [odd/**]}
protect:
  - {name: releases, repositories: [shop/**], tags: [v*], move: nobody, delete: nobody}
`

// consoleCluster is a cluster with the console behind the shipped balancer, with TLS, two login methods, and typical
// content.
type consoleCluster struct {
	*harness.AuthCluster
	base        string // https://host:port of the balancer
	authority   string // path of the CA certificate
	certificate *x509.Certificate
	provider    *mockoidc.MockOIDC
	client      *harness.Client
	pushed      *harness.ImageSet
	stored      map[string]bool // repository@digest of the pushed blobs
	dead        *harness.Node   // the killed node that has not been restarted, if any
}

func newConsoleCluster(t *testing.T) *consoleCluster {
	t.Helper()
	ca := harness.NewCA(t)
	s := &consoleCluster{authority: filepath.Join(ca.Dir, "ca.crt"), pushed: harness.NewImageSet(t), stored: map[string]bool{}}
	s.certificate, _ = ca.Sign("console", &x509.Certificate{SerialNumber: big.NewInt(2), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotAfter: time.Now().AddDate(0, 3, 0), KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	var err error
	s.provider, err = mockoidc.Run()
	harness.Must(t, err)
	t.Cleanup(func() { s.provider.Shutdown() })

	settings := fmt.Sprintf(`console: {enabled: true}
projects: {creators: ["user:carla", "user:erin"]}
backup: {enabled: true, directory: %q}
auth:
  oidc:
    - name: corp
      issuer: %s
      audience: %q
      people: {allow: {groups: [staff]}, scopes: [email, profile, groups], publishedsecret: %q}
scan:
  scanners: [{name: scanner, command: [sh, %q], repositories: [shop/checkout, odd/**]}]
`, t.TempDir(), s.provider.Issuer(), s.provider.ClientID, s.provider.ClientSecret, cannedScanner(t))
	s.AuthCluster = harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{TLS: true, Certificate: filepath.Join(ca.Dir, "console"), DrainDelay: "0s", ExtraYAML: harness.LoopbackEgressConfig + settings},
		"ann", "ben", "carla", "dan", "erin", "fred", planted)
	s.MustApplyRules(consoleRules)
	s.base = "https://" + s.BalancerAddr
	roots := x509.NewCertPool()
	roots.AddCert(ca.Cert)
	s.client = harness.NewClient(s.base)
	s.client.HTTP.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	s.fill(t)
	return s
}

// cannedScanner writes a scanner script that reports fixed results for each project, and returns its path.
func cannedScanner(t *testing.T) string {
	scores := map[string]float64{"CVE-2024-3094": 10, "CVE-2023-44487": 7.5, "CVE-2023-5678": 5.3}
	descriptions := map[string]string{
		"CVE-2024-3094":  "The release archives of xz 5.6.0 and 5.6.1 add a backdoor to liblzma, which affects every program that is linked with it.",
		"CVE-2023-44487": "An HTTP/2 client can overload a server by resetting many streams.",
		planted:          plantedAtLength,
	}
	report := func(scanner string, found ...[5]string) string {
		var all []fields
		for _, f := range found {
			all = append(all, fields{"id": f[0], "severity": f[1], "package": f[2], "version": f[3], "fix_version": f[4],
				"description": descriptions[f[0]], "preferred_cvss": fields{"score_v3": scores[f[0]]}})
		}
		return harness.AsJSON(fields{"scanner": fields{"name": scanner, "version": "1.0"}, "vulnerabilities": all,
			"properties": fields{"harbor.scanner-adapter/vulnerability-database-updated-at": time.Now().UTC().Format(time.RFC3339)}})
	}
	dir := t.TempDir()
	harness.ReplaceFile(t, filepath.Join(dir, "shop"), report("Canned",
		[5]string{"CVE-2024-3094", "Critical", "xz-utils", "5.6.0-0.2", "5.6.2-1"},
		[5]string{"CVE-2023-44487", "High", "golang.org/x/net", "v0.15.0", "v0.17.0"},
		[5]string{"CVE-2023-5678", "Medium", "libssl3", "3.0.11-1~deb12u1", "3.0.13-1~deb12u1"},
		[5]string{"CVE-2016-2781", "Low", "coreutils", "9.1-1", ""},
		[5]string{"CVE-2011-3374", "Negligible", "apt", "2.6.1", ""}))
	harness.ReplaceFile(t, filepath.Join(dir, "odd"), report(planted, [5]string{planted, "High", plantedAtLength, planted, planted}))
	harness.ReplaceFile(t, filepath.Join(dir, "scan"), `exec cat "${0%/*}/${PONTOON_SCAN_REPOSITORY%%/*}"`)
	return filepath.Join(dir, "scan")
}

func (s *consoleCluster) fill(t *testing.T) {
	n, q := s.Nodes[0], harness.NewSigner(t)
	n.ApplyPolicy(fmt.Sprintf("signers: [{name: release, key: %q}]\n", q.PublicKeyFile) +
		"require: [{name: signed, repositories: shop/**, tags: prod-*, signed_by: release}]\n" +
		"gates: [{name: sound, repositories: shop/**, tags: prod-*, severity: high}]\n")
	ann, ben, ci := s.client.WithAuth(harness.User("ann").BasicAuth()), s.client.WithAuth(harness.User("ben").BasicAuth()), s.client.WithAuth(n.RotateRobot("shop-ci").BasicAuth())

	s.index(ann, "base/debian", "bookworm", "")
	s.image(ann, "alpine", "3.21", "amd64", "alpine", nil)
	s.image(ann, longRepo, longTag, "amd64", "collector", nil)
	s.image(ben, "shop/search", "latest", "amd64", "search", nil)
	s.artifact(ci, "shop/charts/checkout", "1.4.0", harness.Manifest{}, "application/vnd.cncf.helm.config.v1+json",
		`{"name":"checkout","version":"1.4.0","apiVersion":"v2"}`, "application/vnd.cncf.helm.chart.content.v1.tar+gzip")
	s.artifact(ann, "models/ranker", "2026-12", harness.Manifest{ArtifactType: "application/vnd.example.model.v1"}, harness.MediaEmpty, "{}", "application/octet-stream")
	nightly := s.manifestOf(ci, "shop/nightly", "amd64", "nightly", nil)
	for i := range 120 { // more than a page
		s.pushed.Put(ci, "shop/nightly", fmt.Sprintf("build-%03d", i), nightly)
	}

	var release harness.Descriptor
	for _, version := range []string{"v1.3.0", "v1.4.0"} {
		release = s.index(ci, shopRepo, version, version)
		s.index(ci, shopRepo, "latest", version)
	}
	q.Sign(t, ann, shopRepo, release.Digest)
	sbom := s.artifact(ci, shopRepo, "", harness.Manifest{ArtifactType: "application/spdx+json", Subject: &release}, harness.MediaEmpty, "{}", "application/spdx+json")
	q.Sign(t, ann, shopRepo, sbom.Digest)
	s.artifact(ci, shopRepo, "", harness.Manifest{ArtifactType: "application/vnd.example.review.v1", Subject: &sbom}, harness.MediaEmpty, "{}", "text/plain")
	for _, tag := range []string{"dev-41", "dev-42", "pr-7"} {
		s.image(ben, shopRepo, tag, "amd64", tag, nil)
	}
	n.MustCLI("tag", "remove", shopRepo+":pr-7", "--yes")
	_, err := ben.PullImage(t.Context(), shopRepo, "v1.4.0")
	harness.Must(t, err)

	s.fillOdd()
	receiver := fakes.NewReceiver(t, func(string) int { return http.StatusOK })
	n.MustCLI("webhook", "create", "shop/deploy", receiver.URL+"/deploy")
	n.MustCLI("remote", "add", "standby", receiver.URL)
	n.MustCLI("mirror", "create", "base/standby", "base/**", "standby:", "--paused")
	n.MustCLI("proxy", "create", "hub", "--remote", "standby", "--allow", "library/*", "--min-age", "3d")
	n.MustCLI("snapshot", "save")
	n.MustCLI("gc", "run")
	n.MustCLI("quota", "set", "shop", "--bytes", "20MiB")
	n.SetRetention("rules:\n  - {name: builds, repositories: shop/nightly, tags: build-*, keep: {newest: 110}, delete: now}\n")
	harness.Eventually(t, time.Minute, "the scans", func() error {
		if found := n.MustCLI("verdict", "list", "--severity", "high"); !strings.Contains(found, shopRepo+":v1.4.0") || !strings.Contains(found, oddRepo+":latest") {
			return errors.New(found)
		}
		return nil
	})
}

// fillOdd puts the planted text into every field that accepts it.
func (s *consoleCluster) fillOdd() {
	n, stranger := s.Nodes[0], s.client.WithAuth(harness.User(planted).BasicAuth())
	texts := map[string]string{planted: plantedAtLength, "org.opencontainers.image.description": plantedAtLength,
		"org.opencontainers.image.source": "javascript:alert(1)", "org.opencontainers.image.authors": planted}
	s.image(stranger, oddRepo, "latest", "amd64", "former", nil)
	s.image(stranger, oddRepo, "gone", "amd64", "gone", texts)
	_, err := stranger.Expect(s.T.Context(), http.StatusAccepted, http.MethodDelete, "/v2/"+oddRepo+"/manifests/gone", nil, nil)
	harness.Must(s.T, err)
	image := s.image(stranger, oddRepo, "latest", planted, planted, texts)
	s.pushed.Put(stranger, oddRepo, "index", harness.Manifest{MediaType: harness.MediaIndex, Manifests: []harness.Descriptor{image}, Annotations: texts})
	s.artifact(stranger, oddRepo, "", harness.Manifest{ArtifactType: "text/html", Subject: &image, Annotations: texts}, harness.MediaEmpty, "{}", "text/html")
	n.MustCLI("robot", "create", "odd", "--role", "viewer", "--repositories", "odd/**", "--description", planted)
	n.MustCLI("token", "create", "--user", "ann", "--role", "viewer", "--repositories", "odd/**", "--description", planted)
	n.MustCLI("freeze", "odd/**", "--for", "2h", "--reason", planted)
}

// index pushes a two-platform image.
func (s *consoleCluster) index(by *harness.Client, repo, tag, build string) harness.Descriptor {
	return s.pushed.Put(by, repo, tag, harness.Manifest{MediaType: harness.MediaIndex, Manifests: []harness.Descriptor{
		s.image(by, repo, "", "amd64", build, nil), s.image(by, repo, "", "arm64", build, nil),
	}})
}

// image pushes an image, by digest if tag is empty.
func (s *consoleCluster) image(by *harness.Client, repo, tag, arch, build string, labels map[string]string) harness.Descriptor {
	d := s.pushed.Put(by, repo, tag, s.manifestOf(by, repo, arch, build, labels))
	d.Platform = map[string]string{"os": "linux", "architecture": arch}
	return d
}

// manifestOf pushes the blobs of an image and returns its manifest. The base layer is shared per architecture; a second
// layer is added if build is set.
func (s *consoleCluster) manifestOf(by *harness.Client, repo, arch, build string, labels map[string]string) harness.Manifest {
	if labels == nil {
		labels = map[string]string{"org.opencontainers.image.source": "https://git.example.com/" + repo, "org.opencontainers.image.licenses": "Apache-2.0"}
	}
	layers, history := [][]byte{harness.TarOf(s.T, "base", harness.RandomBytes(arch, 600_000))}, []fields{{"created_by": "ADD rootfs.tar.xz / # buildkit"}}
	if build != "" {
		layers = append(layers, harness.TarOf(s.T, "app", harness.RandomBytes(arch+build, appLayerSize)))
		history = append(history, fields{"created_by": "RUN /bin/sh -c go build -trimpath -ldflags '-X main.build=" + build + "' -o /app ./cmd/app # buildkit"})
	}
	m, diffs := harness.Manifest{MediaType: harness.MediaManifest, Annotations: labels}, []string{}
	for _, layer := range layers {
		m.Layers, diffs = append(m.Layers, s.blob(by, repo, harness.MediaLayer, layer)), append(diffs, harness.DigestOf(layer))
	}
	m.Config = new(s.blob(by, repo, harness.MediaConfig, []byte(harness.AsJSON(fields{
		"architecture": arch, "os": "linux", "created": "2026-01-02T03:04:05Z", "history": history, "rootfs": fields{"type": "layers", "diff_ids": diffs},
		"config": fields{"User": "65532", "Entrypoint": []string{"/app"}, "Cmd": []string{"serve", "--build", build}, "WorkingDir": "/",
			"Env": []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "BUILD=" + build}, "ExposedPorts": fields{"8080/tcp": fields{}}, "Labels": labels},
	}))))
	return m
}

// artifact adds a config and one layer to m, and pushes it.
func (s *consoleCluster) artifact(by *harness.Client, repo, tag string, m harness.Manifest, configType, config, layerType string) harness.Descriptor {
	m.MediaType, m.Config = harness.MediaManifest, new(s.blob(by, repo, configType, []byte(config)))
	m.Layers = []harness.Descriptor{s.blob(by, repo, layerType, harness.RandomBytes(layerType, 4_000))}
	return s.pushed.Put(by, repo, tag, m)
}

func (s *consoleCluster) blob(by *harness.Client, repo, mediaType string, content []byte) harness.Descriptor {
	d := harness.Describe(mediaType, content)
	if !s.stored[repo+"@"+d.Digest] {
		harness.Eventually(s.T, time.Minute, "an upload to "+repo, func() error { return by.PushBlob(s.T.Context(), repo, content) })
		s.stored[repo+"@"+d.Digest] = true
	}
	return d
}
