package acme

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/testport"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const firstSecret, secondSecret, bindingKey = "the first secret of the cluster", "the second secret of the cluster", "the key of the external account."

// harness holds a cluster's ledger and secret. Every node that it creates is new, as after a restart.
type harness struct {
	*testing.T
	Config
	trust *trust.Trust
	ahead time.Duration // offset of the nodes' clocks
	dir   string
}

func newHarness(t *testing.T) *harness {
	t.Parallel()
	s := &harness{T: t, dir: t.TempDir()}
	solo := metatest.NewSolo(t, metatest.Now)
	var err error
	s.trust, err = trust.New([]string{firstSecret}, "public", nil)
	s.must(err)
	s.Config = Config{
		Hosts: []string{"a.test", "b.test"}, Email: "ops@example.com", Ledger: solo, Sealer: s.trust, Log: slog.New(slog.DiscardHandler),
		KeyID: "ops", HMACKey: func() ([]byte, error) { return []byte(bindingKey), nil },
	}
	return s
}

func (s *harness) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *harness) node() *Keeper {
	k := Open(s.Context(), s.Config)
	k.now = func() time.Time { return time.Now().Add(s.ahead) }
	return k
}

// lead runs one step on a new leader, and checks that it reports the given problem, or none if problem is empty.
func (s *harness) lead(problem string) {
	s.Helper()
	s.must(s.node().step(s.Context()))
	if err := s.node().Check(s.Context()); (err == nil) != (problem == "") || !strings.Contains(fmt.Sprint(err), problem) {
		s.Fatalf("got %v, want %q", err, problem)
	}
}

func (s *harness) renew() {
	_, err := s.Ledger.Propose(s.Context(), &metav1.Command{Kind: &metav1.Command_RenewCertificate{RenewCertificate: &metav1.RenewCertificate{}}})
	s.must(err)
}

func (s *harness) trustServer(server *httptest.Server) {
	s.Cleanup(server.Close)
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	s.Directory, s.Roots = server.URL, func() *x509.CertPool { return roots }
}

// pebble starts the test CA, and a non-leader node that responds to the challenges for all hosts except wrong.test.
func (s *harness) pebble() {
	follower, server := s.node(), httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, 0)
	server.TLS = &tls.Config{NextProtos: []string{"acme-tls/1"}, GetCertificate: func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
		return follower.Challenge(h.Context(), strings.TrimPrefix(h.ServerName, "wrong."))
	}}
	server.StartTLS()
	s.trustServer(server)
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	s.must(err)
	s.must(os.WriteFile(filepath.Join(s.dir, "tls.pem"), append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})...), 0o600))
	dns := testport.Borrow(s.T)
	s.start(dns, "pebble-challtestsrv", "-dns01="+dns, "-defaultIPv6=", "-http01=", "-https01=", "-tlsalpn01=", "-management=127.0.0.1:0")
	addr := testport.Borrow(s.T)
	s.must(os.WriteFile(filepath.Join(s.dir, "pebble.json"), fmt.Appendf(nil, `{"pebble": {"listenAddress": %q, "tlsPort": %d,
		"certificate": "tls.pem", "privateKey": "tls.pem", "certificateValidityPeriod": 7776000,
		"externalAccountBindingRequired": true, "externalAccountMACKeys": {"ops": %q}}}`,
		addr, server.Listener.Addr().(*net.TCPAddr).Port, base64.RawURLEncoding.EncodeToString([]byte(bindingKey))), 0o600))
	s.start(addr, "pebble", "-config=pebble.json", "-dnsserver="+dns)
	s.Directory = "https://" + addr + "/dir"
}

func (s *harness) start(addr, name string, args ...string) {
	log, err := os.Create(filepath.Join(s.dir, name+".log"))
	s.must(err)
	defer log.Close()
	cmd := exec.CommandContext(s.Context(), name, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.Env = s.dir, log, log, []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_AUTHZREUSE=0"}
	s.must(cmd.Start())
	s.Cleanup(func() { cmd.Wait() })
	for range 2400 {
		if conn, err := net.Dial("tcp", addr); err == nil {
			conn.Close()
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	s.Fatalf("%s does not listen", name)
}

// wantOrders checks the number of orders that the test CA has received.
func (s *harness) wantOrders(want int) {
	s.Helper()
	log, err := os.ReadFile(filepath.Join(s.dir, "pebble.log"))
	if got := strings.Count(string(log), "Added order"); err != nil || got != want {
		s.Fatalf("got %d orders, %v; want %d", got, err, want)
	}
}

// deposed is the ledger of a leader that is deposed after a given number of writes.
type deposed struct {
	meta.Ledger
	left int
}

func (d *deposed) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if d.left--; d.left < 0 {
		return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "deposed")
	}
	return d.Ledger.Propose(ctx, c)
}
