package docs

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

	"github.com/go-jose/go-jose/v4"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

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

// startWithCertificates starts a node with the guide's three entries of auth.oidc and a second trust domain, and applies the
// guide's robots.
func startWithCertificates(t *testing.T, guide *docpage.Guide, server, spire, partner, hosts *harness.CA, jwtKeys jose.JSONWebKeySet) *harness.Node {
	jwtKeys.Keys[0].Use = "jwt-svid"
	jwtKeys.Keys = append(jwtKeys.Keys, jose.JSONWebKey{Use: "x509-svid", Key: spire.Key.Public(), Certificates: []*x509.Certificate{spire.Cert}})
	guide.Values = append(guide.Values, "/etc/pontoon/example.org.json", guide.Save("bundle.json", harness.AsJSON(jwtKeys)), "/etc/pontoon/hosts-ca.pem", hosts.Dir+"/ca.crt")
	const head = "auth:\n  oidc:\n"
	config := guide.Block("name: hosts") +
		strings.TrimPrefix(guide.Block("example.org, clientca"), head) +
		strings.TrimPrefix(guide.Block("audience:", "name: spire", "name: jwt"), head) +
		"    - {name: partner, trustdomain: partner.org, clientca: " + partner.Dir + "/ca.crt}\n"
	server.Sign("node", &x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	node := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{
		InitialNodes: 1, NoBalancer: true, DrainDelay: "0s", TLS: true, Certificate: filepath.Join(server.Dir, "node"), ExtraYAML: config,
	}).Nodes[0]
	harness.Must(t, node.ApplyFirstRules(guide.Block("name: web")+
		"  - {name: job, trust: [{issuer: jwt, claims: {sub: 'spiffe://example.org/ci/*'}}]}\n"+
		strings.TrimPrefix(guide.Block("name: builder"), "robots:\n")+
		"  - {name: run, who: ['robot:web'], role: viewer, repositories: [shop/**]}\n"))
	guide.OnNode(node, node.Addr)
	guide.Export("SSL_CERT_FILE=" + server.Dir + "/ca.crt")
	return node
}

func TestThePageAboutSPIFFEIsExecuted(t *testing.T) {
	t.Parallel()
	const id = "spiffe://example.org/ci/builder"
	guide, issuers := docpage.ReadGuide(t, "admin/auth/spiffe", "skopeo copy", "skopeo copy --insecure-policy"), fakes.NewIssuers(t)
	server, spire, partner, hosts := harness.NewCA(t), harness.NewCA(t), harness.NewCA(t), harness.NewCA(t)
	node := startWithCertificates(t, guide, server, spire, partner, hosts, issuers.KeySet())

	var valid x509.Certificate
	svid := clientCertDir(t, server, spire, valid, id)
	web := clientCertDir(t, server, hosts, x509.Certificate{Subject: pkix.Name{CommonName: "web-1", OrganizationalUnit: []string{"shop"}}, DNSNames: []string{"web-1.example.com"}})
	guide.MustRun(fmt.Sprintf("skopeo copy --insecure-policy --dest-cert-dir %s oci:%s:v1 docker://%s/shop/app:v1", svid, clienttools.RandomImage(t, "app", 1, 100).Dir, node.Addr))
	pull := func(certs string) error {
		_, err := guide.Run(guide.Block("skopeo copy", "/run/svid", certs))
		return err
	}
	harness.Must(t, pull(svid))
	harness.Must(t, pull(web))

	// skopeo may not print the token endpoint's message, so a second client reads it.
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

	for _, want := range [][2]string{{"tag.push", id}, {"manifest.pull", id}, {"manifest.pull", "CN=web-1,OU=shop"}} {
		action, subject := want[0], want[1]
		out, err := node.Audit("--action", action, "--subject", subject, "-o", "json")
		if harness.Must(t, err); !strings.Contains(string(out), subject) {
			t.Errorf("the audit log has no %s by %s: %s", action, subject, out)
		}
	}

	// This comes last, because the stored login would take precedence over a certificate.
	jwtSVID := issuers.Token("spire", "iss", nil, "sub", id, "aud", []string{"registry.example.com"})
	guide.MustRun(guide.Block("pontoon login", "/run/svid/jwt_svid.token", guide.Save("token", jwtSVID)), "robot:job")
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
