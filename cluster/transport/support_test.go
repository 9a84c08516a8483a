package transport

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/health/grpc_health_v1"
)

// testCreds implements Credentials with a CA derived from a secret, like package trust, which this package must not
// import.
type testCreds struct {
	ca   *x509.Certificate
	leaf tls.Certificate
}

func newCreds(t testing.TB, secret, nodeID string) *testCreds {
	t.Helper()
	seed := sha256.Sum256([]byte(secret))
	caKey := ed25519.NewKeyFromSeed(seed[:])
	caTemplate := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "ca " + secret},
		NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(nil, caTemplate, caTemplate, caKey.Public(), caKey)
	must(t, err)
	ca, err := x509.ParseCertificate(der)
	must(t, err)
	pub, key, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	der, err = x509.CreateCertificate(nil, &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: nodeID}, DNSNames: []string{nodeID},
		NotAfter: time.Now().Add(time.Hour), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}, ca, pub, caKey)
	must(t, err)
	return &testCreds{ca: ca, leaf: tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}}
}

func (c *testCreds) verify(cs tls.ConnectionState) error {
	roots := x509.NewCertPool()
	roots.AddCert(c.ca)
	_, err := cs.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	return err
}

func (c *testCreds) ServerTLS() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{c.leaf}, ClientAuth: tls.RequireAnyClientCert, VerifyConnection: c.verify}
}

func (c *testCreds) ClientTLS(nodeID string) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{c.leaf}, ServerName: "pontoon.test", InsecureSkipVerify: true,
		VerifyConnection: func(cs tls.ConnectionState) error {
			if err := c.verify(cs); err != nil {
				return err
			}
			if id := cs.PeerCertificates[0].Subject.CommonName; nodeID != "" && id != nodeID {
				return fmt.Errorf("node %s was dialled, node %s answers", nodeID, id)
			}
			return nil
		}}
}

func (c *testCreds) Claims() bool { return false }

func (c *testCreds) Shown() string { return string(c.leaf.Certificate[0]) }

func (c *testCreds) Judge(cs tls.ConnectionState, _ End) (Judgement, error) {
	if len(cs.PeerCertificates) == 0 {
		return Judgement{}, errors.New("no certificate")
	}
	id := cs.PeerCertificates[0].Subject.CommonName
	return Judgement{NodeID: id, Name: id, By: c.ca.Subject.CommonName}, c.verify(cs)
}

// addressBook maps the IDs of test nodes to their addresses.
type addressBook struct {
	mu    sync.Mutex
	addrs map[string]string
}

func newAddressBook() *addressBook { return &addressBook{addrs: map[string]string{}} }

func (b *addressBook) set(id, addr string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addrs[id] = addr
}

func (b *addressBook) resolve(id string) (string, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	a, ok := b.addrs[id]
	return a, ok
}

// node is a running Host.
type node struct {
	*Host
	id   string
	stop func() // cancels Run and waits for it
}

// startNode runs a host of cluster "c1", incarnation 1, and adds it to the address book.
func startNode(t testing.TB, b *addressBook, id string, change ...func(*Config)) *node {
	t.Helper()
	if testing.Short() {
		t.Skip("waits for sockets: make test has it")
	}
	cfg := Config{
		NodeID: id, Credentials: newCreds(t, "s", id), Resolve: b.resolve,
		Identity: func() (string, uint64) { return "c1", 1 },
		tcpAcked: func(net.Conn, time.Duration) bool { return false },
	}
	for _, c := range change {
		c(&cfg)
	}
	if cfg.Listener == nil {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		cfg.Listener = ln
	}
	h, err := New(cfg)
	must(t, err)
	grpc_health_v1.RegisterHealthServer(h.Registrar(), &healthService{})
	b.set(id, cfg.Listener.Addr().String())
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- h.Run(ctx) }()
	stop := sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("run %s: %v", id, err)
		}
	})
	t.Cleanup(stop)
	return &node{Host: h, id: id, stop: stop}
}

// healthService is a stand-in for any service. It borrows gRPC's health protocol.
type healthService struct {
	grpc_health_v1.UnimplementedHealthServer
}

// Check responds immediately, panics or blocks until ctx ends, depending on the requested service.
func (*healthService) Check(ctx context.Context, req *grpc_health_v1.HealthCheckRequest) (*grpc_health_v1.HealthCheckResponse, error) {
	switch req.GetService() {
	case "panic":
		panic("as asked")
	case "hang":
		<-ctx.Done()
		return nil, ctx.Err()
	case "node-a", "node-b":
		if id, ok := PeerID(ctx); !ok || id != req.GetService() {
			return nil, fmt.Errorf("the caller is %q", id)
		}
	}
	return &grpc_health_v1.HealthCheckResponse{Status: grpc_health_v1.HealthCheckResponse_SERVING}, nil
}

func (*healthService) Watch(*grpc_health_v1.HealthCheckRequest, grpc_health_v1.Health_WatchServer) error {
	panic("as always")
}

// callCheck calls Check on the peer with the given ID.
func (n *node) callCheck(ctx context.Context, id, name string) error {
	cc, err := n.Conn(id, Control)
	if err != nil {
		return err
	}
	_, err = grpc_health_v1.NewHealthClient(cc).Check(ctx, &grpc_health_v1.HealthCheckRequest{Service: name})
	return err
}

// proxy is a TCP proxy to one address that can turn into a black hole.
type proxy struct {
	ln     net.Listener
	target string
	wg     sync.WaitGroup

	mu       sync.Mutex
	dropping bool              // discard the traffic of new connections
	conns    map[net.Conn]bool // true: forward its traffic
}

func startProxy(t testing.TB, target string) *proxy {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	p := &proxy{ln: ln, target: target, conns: map[net.Conn]bool{}}
	p.wg.Go(p.accept)
	t.Cleanup(p.close)
	return p
}

func (p *proxy) accept() {
	for {
		in, err := p.ln.Accept()
		if err != nil {
			return
		}
		out, err := net.Dial("tcp", p.target)
		if err != nil {
			in.Close()
			continue
		}
		p.mu.Lock()
		p.conns[in], p.conns[out] = !p.dropping, !p.dropping
		p.mu.Unlock()
		p.wg.Go(func() { p.pass(in, out) })
		p.wg.Go(func() { p.pass(out, in) })
	}
}

func (p *proxy) pass(from, to net.Conn) {
	defer from.Close()
	defer to.Close()
	b := make([]byte, 32<<10)
	for {
		n, err := from.Read(b)
		if err != nil {
			return
		}
		p.mu.Lock()
		pass := p.conns[from]
		p.mu.Unlock()
		if pass {
			if _, err := to.Write(b[:n]); err != nil {
				return
			}
		}
	}
}

// blackhole silently drops all traffic, without FIN or RST. Existing connections never recover, as when an address
// disappears.
func (p *proxy) blackhole() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropping = true
	for c := range p.conns {
		p.conns[c] = false
	}
}

// heal lets new connections through.
func (p *proxy) heal() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropping = false
}

func (p *proxy) close() {
	p.ln.Close()
	p.mu.Lock()
	for c := range p.conns {
		c.Close()
	}
	p.mu.Unlock()
	p.wg.Wait()
}

// fakeRaft calls respond for each RPC that the Instance delivers.
func fakeRaft(t testing.TB, i *Instance, respond func(raft.RPC)) {
	t.Helper()
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case rpc := <-i.Consumer():
				respond(rpc)
			case <-quit:
				return
			}
		}
	}()
	t.Cleanup(func() { close(quit); <-done })
}

func header(id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: 3, ID: []byte(id), Addr: []byte(id)}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// timed returns how long do took, and the total scheduling delay of a sleeping goroutine during that time, which measures
// the machine's load.
func timed(do func()) (took, late time.Duration) {
	const nap = 10 * time.Millisecond
	done, slept := make(chan struct{}), make(chan time.Duration)
	go func() {
		var late time.Duration
		for {
			began := time.Now()
			select {
			case <-done:
				slept <- late
				return
			case <-time.After(nap):
				late += time.Since(began) - nap
			}
		}
	}()
	began := time.Now()
	do()
	took = time.Since(began)
	close(done)
	return took, <-slept
}
