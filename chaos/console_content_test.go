package chaos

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
)

// planted is in every field of the project odd that a stranger can write. As markup it would make an element with this id.
const planted = `"><script id=planted>alert(1)</script>`

// plantedAtLength also turns the direction of writing, and has nowhere to break a line.
var plantedAtLength = planted + "'><img id=planted src=x onerror=alert(1)>\u202egpj.exe" + strings.Repeat("W", 90)

const (
	appLayerSize = 150_000

	shopRepo = "shop/checkout"
	oddRepo  = "odd/names"
	longRepo = "platform/observability/collectors/opentelemetry-collector-contrib-with-every-exporter"
	longTag  = "2026.12.24-nightly.4711-feature-rework-the-pipeline-of-the-exporters-g0123456789abcdef0123456789abcdef01234567"
)

const showroomRules = `rules:
  - {name: operators, who: ["user:ann"], role: admin, repositories: ["**"]}
  - {name: shop, who: ["user:ben", "group:shop", "robot:shop-ci"], role: developer, repositories: [shop/**]}
  - {name: base, who: [everybody], role: viewer, repositories: [base/**]}
  - {name: odd, who: ["login:htpasswd"], role: maintainer, repositories: [odd/**]}
protect:
  - {name: releases, repositories: [shop/**], tags: [v*], move: nobody, delete: nobody}
`

// showroom is a cluster with the console behind the shipped balancer, with TLS, two ways to log in, and what a team's registry holds.
type showroom struct {
	*gated
	base        string // https://host:port of the balancer
	authority   string // file
	certificate *x509.Certificate
	provider    *mockoidc.MockOIDC
	door        *registry
	pushed      *mirrored
	stored      map[string]bool // repository@digest of blobs
	dead        *node           // that was killed and is not back; nil: none
}

func newShowroom(t *testing.T) *showroom {
	t.Helper()
	ca := newOperatorsCA(t)
	s := &showroom{authority: filepath.Join(ca.dir, "ca.crt"), pushed: newMirrored(t), stored: map[string]bool{}}
	s.certificate, _ = ca.sign("console", &x509.Certificate{SerialNumber: big.NewInt(2), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotAfter: time.Now().AddDate(0, 3, 0), KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	var err error
	s.provider, err = mockoidc.Run()
	must(t, err)
	t.Cleanup(func() { s.provider.Shutdown() })

	settings := fmt.Sprintf(`console: {enabled: true}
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
	s.gated = newGated(t, newDirectory(t), options{tls: true, certificate: filepath.Join(ca.dir, "console"), drain: "0s", extra: openToLoopback + settings},
		"ann", "ben", planted)
	s.govern(showroomRules)
	s.base = "https://" + s.balancer
	roots := x509.NewCertPool()
	roots.AddCert(ca.cert)
	s.door = at(s.base)
	s.door.client.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	s.fill(t)
	return s
}

// cannedScanner is a script that finds the same in each image of a project.
func cannedScanner(t *testing.T) string {
	report := func(scanner string, found ...[5]string) string {
		var all []fields
		for _, f := range found {
			all = append(all, fields{"id": f[0], "severity": f[1], "package": f[2], "version": f[3], "fix_version": f[4]})
		}
		return asJSON(fields{"scanner": fields{"name": scanner, "version": "1.0"}, "vulnerabilities": all,
			"properties": fields{"harbor.scanner-adapter/vulnerability-database-updated-at": time.Now().UTC().Format(time.RFC3339)}})
	}
	dir := t.TempDir()
	replaceFile(t, filepath.Join(dir, "shop"), report("Canned",
		[5]string{"CVE-2024-3094", "Critical", "xz-utils", "5.6.0-0.2", "5.6.2-1"},
		[5]string{"CVE-2023-44487", "High", "golang.org/x/net", "v0.15.0", "v0.17.0"},
		[5]string{"CVE-2023-5678", "Medium", "libssl3", "3.0.11-1~deb12u1", "3.0.13-1~deb12u1"},
		[5]string{"CVE-2016-2781", "Low", "coreutils", "9.1-1", ""},
		[5]string{"CVE-2011-3374", "Negligible", "apt", "2.6.1", ""}))
	replaceFile(t, filepath.Join(dir, "odd"), report(planted, [5]string{planted, "High", plantedAtLength, planted, planted}))
	replaceFile(t, filepath.Join(dir, "scan"), `exec cat "${0%/*}/${PONTOON_SCAN_REPOSITORY%%/*}"`)
	return filepath.Join(dir, "scan")
}

func (s *showroom) fill(t *testing.T) {
	n, q := s.nodes[0], newQuill(t)
	n.setVerdicts(fmt.Sprintf("signers: [{name: release, key: %q}]\n", q.public) +
		"require: [{name: signed, repositories: shop/**, tags: prod-*, signed_by: release}]\n" +
		"gates: [{name: sound, repositories: shop/**, tags: prod-*, severity: high}]\n")
	ann, ben, ci := s.door.as(person("ann").basic()), s.door.as(person("ben").basic()), s.door.as(n.robot("shop-ci").basic())

	s.index(ann, "base/debian", "bookworm", "")
	s.image(ann, "alpine", "3.21", "amd64", "alpine", nil)
	s.image(ann, longRepo, longTag, "amd64", "collector", nil)
	s.image(ben, "shop/search", "latest", "amd64", "search", nil)
	s.artifact(ci, "shop/charts/checkout", "1.4.0", manifest{}, "application/vnd.cncf.helm.config.v1+json",
		`{"name":"checkout","version":"1.4.0","apiVersion":"v2"}`, "application/vnd.cncf.helm.chart.content.v1.tar+gzip")
	s.artifact(ann, "models/ranker", "2026-12", manifest{ArtifactType: "application/vnd.example.model.v1"}, mediaEmpty, "{}", "application/octet-stream")
	nightly := s.manifestOf(ci, "shop/nightly", "amd64", "nightly", nil)
	for i := range 120 { // more than a page
		s.pushed.put(ci, "shop/nightly", fmt.Sprintf("build-%03d", i), nightly)
	}

	var release descriptor
	for _, version := range []string{"v1.3.0", "v1.4.0"} {
		release = s.index(ci, shopRepo, version, version)
		s.index(ci, shopRepo, "latest", version)
	}
	q.sign(t, ann, shopRepo, release.Digest)
	sbom := s.artifact(ci, shopRepo, "", manifest{ArtifactType: "application/spdx+json", Subject: &release}, mediaEmpty, "{}", "application/spdx+json")
	q.sign(t, ann, shopRepo, sbom.Digest)
	s.artifact(ci, shopRepo, "", manifest{ArtifactType: "application/vnd.example.review.v1", Subject: &sbom}, mediaEmpty, "{}", "text/plain")
	for _, tag := range []string{"dev-41", "dev-42", "pr-7"} {
		s.image(ben, shopRepo, tag, "amd64", tag, nil)
	}
	n.operate("tag", "remove", shopRepo+":pr-7", "--yes")
	_, err := ben.image(t.Context(), shopRepo, "v1.4.0")
	must(t, err)

	s.fillOdd()
	receiver := newInbox(t, func(string) int { return http.StatusOK })
	n.operate("webhook", "create", "shop/deploy", receiver.URL+"/deploy")
	n.operate("remote", "add", "standby", receiver.URL)
	n.operate("mirror", "create", "base/standby", "base/**", "standby:", "--paused")
	n.operate("snapshot", "save")
	n.operate("quota", "set", "shop", "--bytes", "20MiB")
	n.retain("rules:\n  - {name: builds, repositories: shop/nightly, tags: build-*, keep: {newest: 110}, delete: now}\n")
	eventually(t, time.Minute, "the scans", func() error {
		if found := n.operate("verdict", "list", "--severity", "high"); !strings.Contains(found, shopRepo+":v1.4.0") || !strings.Contains(found, oddRepo+":latest") {
			return errors.New(found)
		}
		return nil
	})
}

// fillOdd plants what it can.
func (s *showroom) fillOdd() {
	n, stranger := s.nodes[0], s.door.as(person(planted).basic())
	texts := map[string]string{planted: plantedAtLength, "org.opencontainers.image.description": plantedAtLength,
		"org.opencontainers.image.source": "javascript:alert(1)", "org.opencontainers.image.authors": planted}
	s.image(stranger, oddRepo, "latest", "amd64", "former", nil)
	s.image(stranger, oddRepo, "gone", "amd64", "gone", texts)
	_, err := stranger.want(s.t.Context(), http.StatusAccepted, http.MethodDelete, "/v2/"+oddRepo+"/manifests/gone", nil, nil)
	must(s.t, err)
	image := s.image(stranger, oddRepo, "latest", planted, planted, texts)
	s.pushed.put(stranger, oddRepo, "index", manifest{MediaType: mediaIndex, Manifests: []descriptor{image}, Annotations: texts})
	s.artifact(stranger, oddRepo, "", manifest{ArtifactType: "text/html", Subject: &image, Annotations: texts}, mediaEmpty, "{}", "text/html")
	n.operate("robot", "create", "odd", "--role", "viewer", "--repositories", "odd/**", "--description", planted)
	n.operate("token", "create", "--user", "ann", "--role", "viewer", "--repositories", "odd/**", "--description", planted)
	n.operate("freeze", "odd/**", "--for", "2h", "--reason", planted)
}

// index pushes images of two platforms.
func (s *showroom) index(by *registry, repo, tag, build string) descriptor {
	return s.pushed.put(by, repo, tag, manifest{MediaType: mediaIndex, Manifests: []descriptor{
		s.image(by, repo, "", "amd64", build, nil), s.image(by, repo, "", "arm64", build, nil),
	}})
}

// image pushes one, by its digest if tag is empty.
func (s *showroom) image(by *registry, repo, tag, arch, build string, labels map[string]string) descriptor {
	d := s.pushed.put(by, repo, tag, s.manifestOf(by, repo, arch, build, labels))
	d.Platform = map[string]string{"os": "linux", "architecture": arch}
	return d
}

// manifestOf pushes the blobs of an image: a base that all of its architecture share, and a layer of its build, if it has one.
func (s *showroom) manifestOf(by *registry, repo, arch, build string, labels map[string]string) manifest {
	if labels == nil {
		labels = map[string]string{"org.opencontainers.image.source": "https://git.example.com/" + repo, "org.opencontainers.image.licenses": "Apache-2.0"}
	}
	layers, history := [][]byte{tarOf(s.t, "base", noise(arch, 600_000))}, []fields{{"created_by": "ADD rootfs.tar.xz / # buildkit"}}
	if build != "" {
		layers = append(layers, tarOf(s.t, "app", noise(arch+build, appLayerSize)))
		history = append(history, fields{"created_by": "RUN /bin/sh -c go build -trimpath -ldflags '-X main.build=" + build + "' -o /app ./cmd/app # buildkit"})
	}
	m, diffs := manifest{MediaType: mediaManifest, Annotations: labels}, []string{}
	for _, layer := range layers {
		m.Layers, diffs = append(m.Layers, s.blob(by, repo, mediaLayer, layer)), append(diffs, digestOf(layer))
	}
	m.Config = new(s.blob(by, repo, mediaConfig, []byte(asJSON(fields{
		"architecture": arch, "os": "linux", "created": "2026-01-02T03:04:05Z", "history": history, "rootfs": fields{"type": "layers", "diff_ids": diffs},
		"config": fields{"User": "65532", "Entrypoint": []string{"/app"}, "Cmd": []string{"serve", "--build", build}, "WorkingDir": "/",
			"Env": []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "BUILD=" + build}, "ExposedPorts": fields{"8080/tcp": fields{}}, "Labels": labels},
	}))))
	return m
}

// artifact completes m with a configuration and one layer, and pushes it.
func (s *showroom) artifact(by *registry, repo, tag string, m manifest, configType, config, layerType string) descriptor {
	m.MediaType, m.Config = mediaManifest, new(s.blob(by, repo, configType, []byte(config)))
	m.Layers = []descriptor{s.blob(by, repo, layerType, noise(layerType, 4_000))}
	return s.pushed.put(by, repo, tag, m)
}

func (s *showroom) blob(by *registry, repo, mediaType string, content []byte) descriptor {
	d := describe(mediaType, content)
	if !s.stored[repo+"@"+d.Digest] {
		eventually(s.t, time.Minute, "an upload to "+repo, func() error { return by.pushBlob(s.t.Context(), repo, content) })
		s.stored[repo+"@"+d.Digest] = true
	}
	return d
}
