package soak

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/promtest"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
	"github.com/pontoon-registry/pontoon/chaos/slapd"
)

// monitoredDisk is the size of each data disk, in MiB.
const monitoredDisk = 400

const monitoredConfig = `gc: {schedule: "@every 10s"}
backup: {schedule: "@every 10s"}
audit: {syslog: {address: "tcp://%s"}}
notifications: {patience: 1s}
egress: {allow: [127.0.0.1/32]}
admin: {allow: [127.0.0.1/32]}
auth:
  oidc: [{name: ci, audience: registry, issuer: "%s", jwks: "%s"}]
  ldap: {url: ["ldaps://%s"], ca: "%s", binddn: "cn=pontoon,dc=example,dc=org", passwordfile: "%s", users: {base: "%s"}, recheck: 2s}
`

// monitored is a cluster with the features that the alerts cover, and the Prometheus that scrapes it.
type monitored struct {
	*promtest.Prometheus
	nodes     []*harness.Node
	cluster   *harness.AuthCluster
	bucket    *harness.Bucket
	s3        *proxy.S3
	ca        *harness.CA
	directory *slapd.Server
	issuer    *fakes.Issuers
	files     string
	syslog    string // the syslog server's address
	endSyslog func()
	transport *http.Transport
}

func newMonitored(t *testing.T) *monitored {
	t.Helper()
	if !harness.CanMount(t) {
		t.Fatal("this test fills its own file systems: it requires root and permission to mount")
	}
	w := &monitored{Prometheus: &promtest.Prometheus{T: t}, bucket: harness.NewBucket(t), files: t.TempDir(), syslog: harness.FreeAddr(t),
		directory: slapd.Start(t, slapd.Person("ann")), issuer: fakes.NewIssuers(t)}
	w.s3 = proxy.NewS3(proxy.S3Config{Target: strings.TrimPrefix(w.bucket.Endpoint, "http://")})
	t.Cleanup(func() { w.s3.Close() })
	proxyAddr, err := w.s3.Door("nodes")
	harness.Must(t, err)
	w.bucket.Endpoint = "http://" + proxyAddr
	w.makeAuthority()
	w.serveSyslog()
	w.publishKeys()
	harness.ReplaceFile(t, w.file("password"), slapd.ServicePassword)
	w.cluster = harness.NewAuthCluster(t, w.bucket, harness.Options{
		TLS: true, Certificate: w.file("public"), DrainDelay: "0s",
		ExtraYAML: fmt.Sprintf(monitoredConfig, w.syslog, w.issuer.URL+"/ci", w.file("keys"), w.directory.TLSAddr, w.directory.CA, w.file("password"), slapd.People),
		Env:       []string{"REGISTRY_AUDIT_DIRECTORY=" + w.file("audit-NODE"), "PONTOON_FAULTS="}, // PONTOON_FAULTS routes the log through a harness.LogPipe
		ClusterYAML: []string{"disk: {minfree: 48MiB, ballast: 0}",
			fmt.Sprintf("tls: {certificate: %s.crt, key: %[1]s.key, ca: %s, names: ['*.pontoon.test']}", w.file("NODE"), w.file("ca.crt"))},
		BeforeStart: func(d *harness.Cluster) {
			for _, n := range d.Nodes {
				harness.MountSmallDisk(t, filepath.Join(d.DataDir, n.Name), monitoredDisk)
				harness.MountSmallDisk(t, w.file("audit-"+n.Name), 200)
			}
		},
	}, "olga", "ben")
	w.nodes, w.Prometheus = w.cluster.Nodes, promtest.Start(t, w.cluster.Cluster)
	return w
}

func (w *monitored) file(name string) string { return filepath.Join(w.files, name) }

func (w *monitored) makeAuthority() {
	w.ca = &harness.CA{T: w.T, Dir: w.files}
	w.ca.Cert, w.ca.Key = w.ca.Sign("ca", &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "operator"},
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign, NotAfter: time.Now().AddDate(1, 0, 0)})
	w.writeCertificates(90, "public", "node1", "node2", "node3")
	w.transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: x509.NewCertPool()}, MaxIdleConnsPerHost: 16}
	w.transport.TLSClientConfig.RootCAs.AddCert(w.ca.Cert)
}

// writeCertificates writes certificates that expire in the given number of days, and makes the nodes reload them.
func (w *monitored) writeCertificates(days int, names ...string) {
	for _, name := range names {
		w.ca.Sign(name, &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), NotAfter: time.Now().AddDate(0, 0, days),
			DNSNames: []string{name + ".pontoon.test"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
			KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}})
	}
	for _, n := range w.nodes {
		n.Proc.Signal(syscall.SIGHUP)
	}
}

func (w *monitored) publishKeys() {
	keys, err := json.Marshal(w.issuer.KeySet())
	harness.Must(w.T, err)
	harness.ReplaceFile(w.T, w.file("keys"), string(keys))
}

// serveSyslog accepts and discards syslog messages until endSyslog is called.
func (w *monitored) serveSyslog() {
	listener, err := net.Listen("tcp", w.syslog)
	harness.Must(w.T, err)
	var group sync.WaitGroup
	group.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			defer conn.Close()
			group.Go(func() { io.Copy(io.Discard, conn) })
		}
	})
	w.endSyslog = func() { listener.Close(); group.Wait() }
	w.T.Cleanup(w.endSyslog)
}

func (w *monitored) client(n *harness.Node, who harness.Account) *harness.Client {
	r := harness.NewClient("https://" + n.Addr)
	r.HTTP.Transport = w.transport
	return r.WithAuth(who.BasicAuth())
}

// olga returns a client for the first node that has all permissions.
func (w *monitored) olga() *harness.Client { return w.client(w.nodes[0], harness.User("olga")) }

// logIn attempts a login on each node and ignores the results.
func (w *monitored) logIn(who harness.Account) {
	for _, n := range w.nodes {
		w.client(n, who).Do(w.T.Context(), http.MethodGet, "/v2/", nil, nil)
	}
}

// push pushes an artifact with one blob and returns the blob's digest.
func (w *monitored) push(repo, tag string, size int64) string {
	w.T.Helper()
	content := harness.RandomBytes(repo+tag, size)
	body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/alerts", Config: new(harness.Describe(harness.MediaConfig, content))}.Encode()
	w.Eventually("a push", func() error { return w.olga().PushBlob(w.T.Context(), repo, content) })
	w.Eventually("a push", func() error { return w.olga().PutManifest(w.T.Context(), repo, tag, harness.MediaManifest, body) })
	return harness.DigestOf(content)
}

func (w *monitored) injectS3Fault(r proxy.Rule) (lift func()) {
	r.Name = string(r.Effect.Do)
	lift, err := w.s3.Arm(r)
	harness.Must(w.T, err)
	return lift
}
