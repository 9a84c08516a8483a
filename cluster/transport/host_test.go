package transport

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/blobs/testport"
)

const checkMethod = "/grpc.health.v1.Health/Check"

func timeoutContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // generous, for a busy machine
	t.Cleanup(cancel)
	return ctx
}

// wantRejected checks the code of an error and parts of its message.
func wantRejected(t *testing.T, err error, code codes.Code, parts ...string) {
	t.Helper()
	if status.Code(err) != code {
		t.Errorf("got %v, want %s", err, code)
	}
	for _, p := range parts {
		if !strings.Contains(status.Convert(err).Message(), p) {
			t.Errorf("got %v, want %q in it", err, p)
		}
	}
}

func TestCallsCarryPeerIdentity(t *testing.T) {
	b := newAddressBook()
	a := startNode(t, b, "node-a")
	startNode(t, b, "node-b")
	for _, l := range []Lane{Control, Log, Bulk} {
		cc, err := a.Conn("node-b", l)
		must(t, err)
		_, err = grpc_health_v1.NewHealthClient(cc).Check(timeoutContext(t), &grpc_health_v1.HealthCheckRequest{Service: "node-a"})
		must(t, err)
	}
	must(t, a.callCheck(timeoutContext(t), "node-a", "node-a")) // a node can also call itself
	first, _ := a.Conn("node-b", Control)
	second, _ := a.Conn("node-b", Control)
	other, _ := a.Conn("node-b", Log)
	if first != second || first == other {
		t.Error("connections are not one per peer and lane")
	}
	a.Forget("node-b")
	if third, _ := a.Conn("node-b", Control); third == first {
		t.Error("a forgotten node's connection is still used")
	}
	if _, ok := PeerID(t.Context()); ok {
		t.Error("a caller was found where there is none")
	}
}

func TestDialByAddressLearnsTheNode(t *testing.T) {
	b := newAddressBook()
	a := startNode(t, b, "node-a")
	n := startNode(t, b, "node-b")
	cc, err := a.Dial(n.Addr().String())
	must(t, err)
	defer cc.Close()
	var p peer.Peer
	_, err = grpc_health_v1.NewHealthClient(cc).Check(timeoutContext(t), &grpc_health_v1.HealthCheckRequest{}, grpc.Peer(&p))
	must(t, err)
	if id, ok := IDOf(&p); id != "node-b" || !ok {
		t.Errorf("got %q, %v", id, ok)
	}
}

func TestAnotherSecretIsRefused(t *testing.T) {
	b := newAddressBook()
	var log lockedBuffer
	a := startNode(t, b, "node-a", func(c *Config) { c.Credentials = newCreds(t, "other", "node-a") })
	startNode(t, b, "node-b", func(c *Config) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	wantRejected(t, a.callCheck(timeoutContext(t), "node-b", ""), codes.Unavailable, "certificate signed by unknown authority")
	// A rejected connection is retried, with backoff.
	wantRejected(t, a.callCheck(timeoutContext(t), "node-b", ""), codes.Unavailable, "certificate signed by unknown authority")
	for !strings.Contains(log.String(), "rejected a node's connection") {
		runtime.Gosched()
		if timedOut(t) {
			t.Fatalf("the server's log says only %q", log.String())
		}
	}
}

// timedOut reports whether the test has run for too long.
func timedOut(t *testing.T) bool {
	d, ok := t.Deadline()
	return ok && time.Until(d) < 30*time.Second
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func TestAnotherNodeBehindAnAddressIsRefused(t *testing.T) {
	b := newAddressBook()
	a := startNode(t, b, "node-a")
	n := startNode(t, b, "node-b")
	b.set("node-c", n.Addr().String())
	wantRejected(t, a.callCheck(timeoutContext(t), "node-c", ""), codes.Unavailable, "node node-c was dialled, node node-b answers")
	wantRejected(t, a.callCheck(timeoutContext(t), "node-d", ""), codes.Unavailable, "no address is known for node node-d")
}

func TestOtherClusterOrIncarnationIsRejected(t *testing.T) {
	for _, c := range []struct {
		id   string
		inc  uint64
		want string
	}{
		{"c2", 1, `node node-b belongs to cluster "c1", incarnation 1; the caller node-a belongs to cluster "c2", incarnation 1`},
		{"c1", 2, `the caller node-a belongs to cluster "c1", incarnation 2`},
		{"", 0, `the caller node-a belongs to cluster "", incarnation 0`},
	} {
		b := newAddressBook()
		a := startNode(t, b, "node-a", func(cfg *Config) { cfg.Identity = func() (string, uint64) { return c.id, c.inc } })
		startNode(t, b, "node-b")
		wantRejected(t, a.callCheck(timeoutContext(t), "node-b", ""), codes.FailedPrecondition, c.want)
		cc, err := a.Conn("node-b", Control)
		must(t, err)
		stream, err := grpc_health_v1.NewHealthClient(cc).Watch(timeoutContext(t), &grpc_health_v1.HealthCheckRequest{})
		must(t, err)
		_, err = stream.Recv()
		wantRejected(t, err, codes.FailedPrecondition, c.want)
		if c.id == "" { // also check the opposite direction
			n := &node{Host: a.Host}
			b.set("node-a", n.Addr().String())
			back := startNode(t, b, "node-x")
			wantRejected(t, back.callCheck(timeoutContext(t), "node-a", ""), codes.FailedPrecondition, "node node-a belongs to no cluster yet")
		}
	}
}

func TestOpenMethodsMayBeCalledByNodesOfNoCluster(t *testing.T) {
	b := newAddressBook()
	a := startNode(t, b, "node-a", func(cfg *Config) { cfg.Identity = func() (string, uint64) { return "", 0 } })
	startNode(t, b, "node-b", func(cfg *Config) { cfg.Open = []string{checkMethod} })
	must(t, a.callCheck(timeoutContext(t), "node-b", "node-a"))
	// A node with another secret cannot call even the open methods.
	stranger := startNode(t, b, "node-s", func(cfg *Config) { cfg.Credentials = newCreds(t, "other", "node-s") })
	wantRejected(t, stranger.callCheck(timeoutContext(t), "node-b", ""), codes.Unavailable)
}

func TestAPanicEndsTheCallNotTheProcess(t *testing.T) {
	b := newAddressBook()
	var log lockedBuffer
	a := startNode(t, b, "node-a")
	startNode(t, b, "node-b", func(c *Config) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	wantRejected(t, a.callCheck(timeoutContext(t), "node-b", "panic"), codes.Internal, "panic in the handler of "+checkMethod)
	cc, err := a.Conn("node-b", Control)
	must(t, err)
	stream, err := grpc_health_v1.NewHealthClient(cc).Watch(timeoutContext(t), &grpc_health_v1.HealthCheckRequest{})
	must(t, err)
	_, err = stream.Recv()
	wantRejected(t, err, codes.Internal, "panic in the handler of")
	must(t, a.callCheck(timeoutContext(t), "node-b", ""))
	if !strings.Contains(log.String(), "as asked") || !strings.Contains(log.String(), "support_test.go") {
		t.Errorf("the log says only %q", log.String())
	}
}

func TestAPeerIsFollowedToItsNewAddress(t *testing.T) {
	b := newAddressBook()
	a := startNode(t, b, "node-a")
	old := startNode(t, b, "node-b")
	must(t, a.callCheck(timeoutContext(t), "node-b", ""))
	old.stop()
	startNode(t, b, "node-b")
	took, late := timed(func() {
		retryFor(t, time.Minute, func() error { return a.callCheck(timeoutContext(t), "node-b", "node-a") })
	})
	if took-late > 2*time.Second {
		t.Errorf("it was found after %s, the machine was %s late", took, late)
	}
}

// retryFor retries do until it succeeds, for at most d, and returns the time that it took.
func retryFor(t testing.TB, d time.Duration, do func() error) time.Duration {
	t.Helper()
	start := time.Now()
	for {
		err := do()
		if err == nil {
			return time.Since(start)
		}
		if time.Since(start) > d {
			t.Fatalf("after %s still: %v", time.Since(start), err)
		}
		<-time.After(time.Millisecond)
	}
}

func TestEndedRequiresNoListenerAndNoConnection(t *testing.T) {
	b := newAddressBook()
	x, y := startNode(t, b, "node-x"), startNode(t, b, "node-y")
	must(t, y.callCheck(t.Context(), "node-x", "")) // x has only the connection that y opened
	if x.Ended(t.Context(), "node-y") {
		t.Error("a process has ended that listens")
	}
	b.set("node-y", testport.Borrow(t))
	if x.Ended(t.Context(), "node-y") {
		t.Error("a process has ended whose connection stands")
	}
	y.stop()
	for until := time.Now().Add(10 * time.Second); !x.Ended(t.Context(), "node-y"); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(until) {
			t.Fatal("a process lives of which neither connection nor listener is left")
		}
	}
}

// TestUnresponsiveConnectionIsReplaced simulates a connection that never recovers, as when a machine is replaced. Only a
// new connection works.
//
//test:race
func TestUnresponsiveConnectionIsReplaced(t *testing.T) {
	b := newAddressBook()
	a := startNode(t, b, "node-a")
	n := startNode(t, b, "node-b")
	p := startProxy(t, n.Addr().String())
	b.set("node-b", p.ln.Addr().String())
	must(t, a.callCheck(timeoutContext(t), "node-b", ""))
	p.blackhole()
	lost := time.Now()
	var last error
	for time.Since(lost) < 4*time.Second {
		ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
		began := time.Now()
		last = a.callCheck(ctx, "node-b", "")
		cancel()
		if last == nil {
			t.Fatal("a call came through a black hole")
		}
		if took := time.Since(began); took > 20*time.Second { // without a deadline it would hang
			t.Fatalf("a call with a deadline of 250 ms took %s", took)
		}
	}
	p.heal()
	took, late := timed(func() {
		retryFor(t, time.Minute, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
			defer cancel()
			return a.callCheck(ctx, "node-b", "")
		})
	})
	t.Logf("found again %s after healing, the machine was %s late", took, late)
	if took-late > 2*time.Second {
		t.Error("too late")
	}
}

func TestSlowHandlerKeepsConnectionOpen(t *testing.T) {
	for n := 1; ; n++ { // retry, because nothing is received while the machine itself is stalled
		err := callBlockingHandler(t)
		if err == nil {
			return
		}
		if n == 5 {
			t.Fatalf("not in %d tries, the last: %v", n, err)
		}
	}
}

// localDeadline hides a deadline from the peer, whose response to the expiry would race with the expiry here.
type localDeadline struct{ context.Context }

func (localDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }

// callBlockingHandler calls a handler that blocks, and returns an error if that caused the connection to be closed.
func callBlockingHandler(t *testing.T) error {
	t.Helper()
	b := newAddressBook()
	var dials atomic.Int32
	a := startNode(t, b, "node-a", func(c *Config) {
		c.SilentAfter = 50 * time.Millisecond
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			dials.Add(1)
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	})
	startNode(t, b, "node-b")
	if err := a.callCheck(timeoutContext(t), "node-b", ""); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	blocked := make(chan error, 1)
	go func() { blocked <- a.callCheck(localDeadline{ctx}, "node-b", "hang") }()
	// One response during the call shows that the peer is reachable, although the silence after it exceeds SilentAfter.
	<-time.After(300 * time.Millisecond)
	otherErr := a.callCheck(timeoutContext(t), "node-b", "")
	if err := <-blocked; status.Code(err) != codes.DeadlineExceeded {
		return fmt.Errorf("a call that hangs ended with %w", err)
	}
	if otherErr != nil {
		return otherErr
	}
	if err := a.callCheck(timeoutContext(t), "node-b", ""); err != nil {
		return err
	}
	if n := dials.Load(); n != 1 {
		return fmt.Errorf("dialled %d times", n)
	}
	return nil
}

//test:race
func TestShutdownCancelsCallsAndLeaksNoGoroutines(t *testing.T) {
	before := goleak.IgnoreCurrent()
	b := newAddressBook()
	a := startNode(t, b, "node-a")
	n := startNode(t, b, "node-b", func(c *Config) { c.DrainTimeout = 50 * time.Millisecond })
	must(t, a.callCheck(timeoutContext(t), "node-b", ""))
	must(t, n.callCheck(timeoutContext(t), "node-a", ""))
	hung := make(chan error, 1)
	go func() { hung <- a.callCheck(context.Background(), "node-b", "hang") }()
	unused, err := a.Conn("node-c", Bulk) // never connected
	must(t, err)
	_ = unused
	// The call is probably in progress once a later call has returned. The test passes in either order.
	must(t, a.callCheck(timeoutContext(t), "node-b", ""))
	n.stop()
	if err := <-hung; err == nil {
		t.Error("the call that hung has succeeded")
	}
	a.stop()
	if _, err := a.Conn("node-b", Control); status.Code(err) != codes.Unavailable {
		t.Errorf("a closed host connects: %v", err)
	}
	retryFor(t, time.Minute, func() error { return goleak.Find(before) })
}

func TestConfigValidation(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer ln.Close()
	for want, change := range map[string]func(*Config){
		"NodeID is required":                func(c *Config) { c.NodeID = "" },
		"Listener is required":              func(c *Config) { c.Listener = nil },
		"Credentials are required":          func(c *Config) { c.Credentials = nil },
		"Resolve is required":               func(c *Config) { c.Resolve = nil },
		"Identity is required":              func(c *Config) { c.Identity = nil },
		"MaxMessage is 1, must be at least": func(c *Config) { c.MaxMessage = 1 },
		"MaxAppend is 1, must be at least":  func(c *Config) { c.MaxAppend = 1 },
		"must not be negative":              func(c *Config) { c.VoteTimeout = -1 },
	} {
		cfg := Config{NodeID: "a", Listener: ln, Credentials: newCreds(t, "s", "a"), Resolve: newAddressBook().resolve, Identity: func() (string, uint64) { return "", 0 }}
		change(&cfg)
		if _, err := New(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
