package api

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pontoon-registry/pontoon/api/logging"
	"github.com/pontoon-registry/pontoon/api/metrics"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeNode is a Node whose readiness the test controls.
type fakeNode struct {
	unready    atomic.Pointer[string]
	readyCalls atomic.Int64
	started    atomic.Bool
}

func (n *fakeNode) Ready(context.Context) error {
	n.readyCalls.Add(1)
	if reason := n.unready.Load(); reason != nil {
		return errors.New(*reason)
	}
	n.started.Store(true)
	return nil
}
func (n *fakeNode) Started() bool   { return n.started.Load() }
func (n *fakeNode) DebugState() any { return map[string]any{"applied": 42, "hash": "c0ffee"} }

// testServer is a running server under test.
type testServer struct {
	*Server
	node     *fakeNode
	log      *logBuffer
	registry net.Addr
	debug    net.Addr
	// stop starts the drain. wait returns the result of Run.
	stop func()
	wait func() error
}

// start runs a server on free loopback ports until the test ends. change, if not nil, modifies the configuration.
func start(t testing.TB, handler http.HandlerFunc, change func(*Config)) *testServer {
	t.Helper()
	r := &testServer{node: &fakeNode{}, log: &logBuffer{}}
	log, err := logging.New(r.log, logging.Config{Formatter: "json", Level: "debug"})
	if err != nil {
		t.Fatal(err)
	}
	health, err := NewHealth(HealthConfig{Node: r.node})
	if err != nil {
		t.Fatal(err)
	}
	listening := make(chan struct{})
	cfg := Config{
		Addr: "127.0.0.1:0", DebugAddr: "127.0.0.1:0", Handler: handler, Health: health, Metrics: metrics.New(), Log: log,
		DrainDelay: -1,
		OnListen:   func(a, b net.Addr) { r.registry, r.debug = a, b; close(listening) },
	}
	if change != nil {
		change(&cfg)
	}
	if r.Server, err = New(cfg); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	r.stop = cancel
	r.wait = sync.OnceValue(func() error { return <-done })
	t.Cleanup(func() {
		r.stop()
		if err := r.wait(); err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	select {
	case <-listening:
	case err := <-done:
		t.Fatalf("Run: %v", err)
	}
	return r
}

// client returns an HTTP client whose connections are closed when the test ends. With TLS it prefers HTTP/2, unless conf
// offers only HTTP/1.1.
func client(t testing.TB, conf *tls.Config) *http.Client {
	http1Only := conf != nil && slices.Equal(conf.NextProtos, []string{"http/1.1"})
	tr := &http.Transport{TLSClientConfig: conf, ForceAttemptHTTP2: !http1Only}
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr}
}

// reply is the status and header of a response whose body has been read.
type reply struct {
	StatusCode int
	Header     http.Header
	Close      bool
}

func get(t *testing.T, c *http.Client, url string) (reply, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	return do(t, c, req)
}

func do(t *testing.T, c *http.Client, req *http.Request) (reply, string) {
	t.Helper()
	res, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return reply{res.StatusCode, res.Header, res.Close}, string(body)
}

func ok(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ok") }

// logBuffer collects log output. It is safe for concurrent use.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

// testCA is a certificate authority for tests.
type testCA struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pem  []byte
}

func newTestCA(t testing.TB) *testCA {
	t.Helper()
	key := newKey(t)
	tmpl := &x509.Certificate{SerialNumber: serial(t), Subject: pkix.Name{CommonName: "test CA"}, NotBefore: time.Unix(0, 0),
		NotAfter: time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &testCA{cert, key, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})}
}

// issue returns a PEM certificate and key for 127.0.0.1 with the given common name.
func (a *testCA) issue(t testing.TB, name string) (certPEM, keyPEM []byte) {
	t.Helper()
	key := newKey(t)
	tmpl := &x509.Certificate{SerialNumber: serial(t), Subject: pkix.Name{CommonName: name}, NotBefore: time.Unix(0, 0),
		NotAfter: time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: []string{"registry.test"},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, a.cert, &key.PublicKey, a.key)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw})
}

func (a *testCA) pool() *x509.CertPool {
	p := x509.NewCertPool()
	p.AddCert(a.cert)
	return p
}

func newKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func serial(t testing.TB) *big.Int {
	t.Helper()
	n, err := rand.Int(rand.Reader, big.NewInt(1<<62))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// certFiles holds the paths of a certificate and its key.
type certFiles struct{ cert, key string }

func writeCert(t testing.TB, dir string, certPEM, keyPEM []byte) certFiles {
	t.Helper()
	f := certFiles{filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key")}
	write(t, f.cert, certPEM)
	write(t, f.key, keyPEM)
	return f
}

func write(t testing.TB, name string, body []byte) {
	t.Helper()
	if err := os.WriteFile(name, body, 0o600); err != nil {
		t.Fatal(err)
	}
}

// pipeListener is an in-memory listener for tests that use testing/synctest.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newPipeListener() *pipeListener {
	return &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (p *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipeListener) Close() error   { p.once.Do(func() { close(p.closed) }); return nil }
func (p *pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipe", Net: "pipe"} }

func (p *pipeListener) dial() (net.Conn, error) {
	here, there := net.Pipe()
	select {
	case p.conns <- there:
		return here, nil
	case <-p.closed:
		return nil, errors.New("connection refused")
	}
}

// startPipes is like start, but the server accepts connections from the returned in-memory listener.
func startPipes(t *testing.T, handler http.HandlerFunc, change func(*Config)) (*testServer, *pipeListener) {
	t.Helper()
	p := newPipeListener()
	r := start(t, handler, func(c *Config) {
		c.Listener, c.DebugAddr = p, "none"
		if change != nil {
			change(c)
		}
	})
	return r, p
}

// contextUntil returns a context that is canceled when stop is closed.
func contextUntil(stop <-chan struct{}) context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	go func() { <-stop; cancel() }()
	return ctx
}

// waitIdle waits until no request is in flight. A client receives its response before the server has recorded the
// request.
func (r *testServer) waitIdle() { r.requests.wait(context.Background()) }
