package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const certificateRules = `
robots:
  - name: builder
    trust:
      - {issuer: spire, claims: {sub: "spiffe://example.org/ci/*"}}
  - name: web
    trust:
      - {issuer: hosts, claims: {cn: "web-*"}}
rules:
  - {name: build, who: ["robot:builder"], role: developer, repositories: [shop/**]}
  - {name: run, who: ["robot:web"], role: viewer, repositories: [shop/**]}
`

// clientCertDir issues a client certificate, and returns a directory in the layout of /etc/containers/certs.d/HOST.
func clientCertDir(t *testing.T, server, ca *harness.CA, template x509.Certificate, uris ...string) string {
	t.Helper()
	for _, uri := range uris {
		parsed, err := url.Parse(uri)
		harness.Must(t, err)
		template.URIs = append(template.URIs, parsed)
	}
	template.KeyUsage, template.ExtKeyUsage = x509.KeyUsageDigitalSignature, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}
	ca.Sign("client", &template)
	dir := t.TempDir()
	harness.Must(t, os.Rename(filepath.Join(ca.Dir, "client.crt"), filepath.Join(dir, "client.cert")))
	harness.Must(t, os.Rename(filepath.Join(ca.Dir, "client.key"), filepath.Join(dir, "client.key")))
	harness.Must(t, os.Link(filepath.Join(server.Dir, "ca.crt"), filepath.Join(dir, "ca.crt")))
	return dir
}

func TestClientCertificateIsTheOnlyCredential(t *testing.T) {
	t.Parallel()
	server, spire, partner, hosts := harness.NewCA(t), harness.NewCA(t), harness.NewCA(t), harness.NewCA(t)
	server.Sign("node", &x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	node := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{
		InitialNodes: 1, NoBalancer: true, DrainDelay: "0s", TLS: true, Certificate: filepath.Join(server.Dir, "node"),
		ExtraYAML: fmt.Sprintf(`auth:
  oidc:
    - {name: spire, trustdomain: example.org, clientca: %s/ca.crt}
    - {name: partner, trustdomain: partner.org, clientca: %s/ca.crt}
    - {name: hosts, clientca: %s/ca.crt}
`, spire.Dir, partner.Dir, hosts.Dir),
	}).Nodes[0]
	harness.Must(t, node.ApplyFirstRules(certificateRules))

	const id = "spiffe://example.org/ci/builder"
	skopeo, image, remote := clienttools.NewProgram(t, "skopeo"), clienttools.RandomImage(t, "app", 1, 1<<10), "docker://"+node.Addr+"/shop/app:v1"
	push := func(certs string) error {
		_, err := skopeo.Run(t.Context(), "copy", "--insecure-policy", "--quiet", "--dest-cert-dir", certs, "oci:"+image.Dir+":v1", remote)
		return err
	}
	pull := func(certs string) error {
		_, err := skopeo.Run(t.Context(), "copy", "--insecure-policy", "--quiet", "--src-cert-dir", certs, remote, "oci:"+t.TempDir()+":v1")
		return err
	}
	var valid x509.Certificate
	svid, web := clientCertDir(t, server, spire, valid, id), clientCertDir(t, server, hosts, x509.Certificate{Subject: pkix.Name{CommonName: "web-1"}})
	harness.Must(t, push(svid))
	harness.Must(t, pull(svid))
	harness.Must(t, pull(web))

	// skopeo does not print the token endpoint's message, so a second client reads it.
	for reason, certs := range map[string]string{
		"no robot trusts":   clientCertDir(t, server, partner, valid, "spiffe://partner.org/ci/builder"),
		"unknown authority": clientCertDir(t, server, partner, valid, id),
		"has no clientca":   clientCertDir(t, server, harness.NewCA(t), valid, "spiffe://other.org/ci/builder"),
		"expired at":        clientCertDir(t, server, spire, x509.Certificate{NotAfter: time.Now().Add(-time.Second)}, id),
		"more than one URI": clientCertDir(t, server, spire, valid, id, "spiffe://example.org/ci/other"),
	} {
		if err := pull(certs); err == nil {
			t.Errorf("%s: skopeo pulled the image", reason)
		}
		harness.Must(t, certificateClient(t, node, server, certs).Check(t.Context(), http.StatusUnauthorized, http.MethodGet, harness.TokenPath, reason))
	}

	shortLived := certificateClient(t, node, server, clientCertDir(t, server, spire, x509.Certificate{NotAfter: time.Now().Add(5 * time.Second)}, id))
	withToken := shortLived.WithAuth(shortLived.Bearer(t, harness.Account{}, "shop/app"))
	harness.Eventually(t, 30*time.Second, "the token to expire with its certificate", func() error {
		return withToken.Check(t.Context(), http.StatusUnauthorized, http.MethodGet, "/v2/shop/app/tags/list", "client certificate that expired")
	})
	harness.Must(t, shortLived.Check(t.Context(), http.StatusUnauthorized, http.MethodGet, harness.TokenPath, "expired at")) // on the same connection

	for _, subject := range []string{id, "CN=web-1"} {
		out, err := node.Audit("--action", "manifest.pull", "--subject", subject, "-o", "json")
		if harness.Must(t, err); !strings.Contains(string(out), subject) {
			t.Errorf("the audit log has no pull by %s: %s", subject, out)
		}
	}
}

// certificateClient returns a client that presents the certificate of a clientCertDir, and keeps its connection open.
func certificateClient(t *testing.T, n *harness.Node, server *harness.CA, dir string) *harness.Client {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "client.cert"), filepath.Join(dir, "client.key"))
	harness.Must(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(server.Cert)
	c := harness.NewClient("https://" + n.Addr)
	c.HTTP.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}}, ForceAttemptHTTP2: true}
	t.Cleanup(c.HTTP.CloseIdleConnections)
	return c
}
