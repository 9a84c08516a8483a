package transport

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	raftv1 "github.com/pontoon-registry/pontoon/proto/pontoon/raft/v1"
)

// frequentCaller makes frequent calls to node-b on an established connection.
type frequentCaller struct{ *peerConn }

func connectFrequent(t *testing.T, from *node) frequentCaller {
	t.Helper()
	must(t, from.callCheck(timeoutContext(t), "node-b", ""))
	cc, err := from.Conn("node-b", Control)
	must(t, err)
	c := frequentCaller{cc.(*peerConn)}
	must(t, c.check(timeoutContext(t), ""))
	return c
}

func (c frequentCaller) check(ctx context.Context, name string, opts ...grpc.CallOption) error {
	_, err := grpc_health_v1.NewHealthClient(c).Check(ctx, &grpc_health_v1.HealthCheckRequest{Service: name}, append(opts, Frequent())...)
	return err
}

// idleStream returns the only idle stream.
func (c frequentCaller) idleStream(t *testing.T) *callStream {
	t.Helper()
	if n := len(c.conn.idleStreams); n != 1 {
		t.Fatalf("%d streams are idle, want 1", n)
	}
	s := c.conn.takeStream()
	c.conn.keepStream(s)
	return s
}

func TestFrequentCallsReuseAStreamUntilOneFails(t *testing.T) {
	b := newAddressBook()
	startNode(t, b, "node-b")
	c := connectFrequent(t, startNode(t, b, "node-a"))
	first := c.idleStream(t)
	must(t, c.check(timeoutContext(t), "node-a"))
	must(t, c.check(timeoutContext(t), strings.Repeat("x", maxFrequentRequest)))
	if c.idleStream(t) != first {
		t.Error("the stream was not reused")
	}
	wantRejected(t, c.check(timeoutContext(t), "panic"), codes.Internal, checkMethod)
	must(t, c.check(timeoutContext(t), ""))

	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	wantRejected(t, c.check(short, "hang"), codes.DeadlineExceeded)
	wantRejected(t, c.check(timeoutContext(t), "node-b"), codes.Unknown, `the caller is "node-a"`)
}

// In a partition, the caller's cancellation does not arrive (TRANSPORT-3).
func TestFrequentCallsExpireAtThePeer(t *testing.T) {
	b := newAddressBook()
	startNode(t, b, "node-b")
	c := connectFrequent(t, startNode(t, b, "node-a"))
	ctx := timeoutContext(t)
	stream, err := raftv1.NewCallServiceClient(c).Call(ctx)
	must(t, err)
	request := encodeCall(ctx, checkMethod, &grpc_health_v1.HealthCheckRequest{Service: "hang"})
	request.Timeout = int64(time.Millisecond)
	must(t, stream.Send(request))
	_, err = stream.Recv()
	wantRejected(t, err, codes.DeadlineExceeded)
	must(t, ctx.Err())
}

func TestFrequentCallsCheckTheCurrentIdentities(t *testing.T) {
	b := newAddressBook()
	var ours, theirs atomic.Uint64
	identity := func(incarnation *atomic.Uint64) func(*Config) {
		return func(c *Config) { c.Identity = func() (string, uint64) { return "c1", incarnation.Load() } }
	}
	startNode(t, b, "node-b", identity(&theirs))
	c := connectFrequent(t, startNode(t, b, "node-a", identity(&ours)))
	for _, incarnation := range []*atomic.Uint64{&ours, &theirs} {
		incarnation.Store(7)
		wantRejected(t, c.check(timeoutContext(t), ""), codes.FailedPrecondition, "incarnation 7")
		incarnation.Store(0)
		must(t, c.check(timeoutContext(t), ""))
	}
}

// The ledger retries a command as a new one only if the call has no peer.
func TestFrequentCallsReportWhetherTheyWereSent(t *testing.T) {
	b := newAddressBook()
	server := startNode(t, b, "node-b", func(c *Config) { c.DrainTimeout = time.Hour })
	c := connectFrequent(t, startNode(t, b, "node-a"))
	var sent, unsent peer.Peer
	wantRejected(t, c.check(timeoutContext(t), "panic", grpc.Peer(&sent)), codes.Internal)
	must(t, c.check(timeoutContext(t), ""))
	idle := c.idleStream(t)
	server.stop() // would block if the idle stream delayed it
	_, err := idle.rpc.Recv()
	wantRejected(t, err, codes.Unavailable)
	wantRejected(t, c.check(timeoutContext(t), "", grpc.Peer(&unsent)), codes.Unavailable)
	if sent.Addr == nil || unsent.Addr != nil {
		t.Errorf("got the peer %v for a call that ran, and %v for a call to a stopped node", sent.Addr, unsent.Addr)
	}
}

func TestFrequentCallsReachAPeerWithoutCallService(t *testing.T) {
	b := newAddressBook()
	a := startNode(t, b, "node-a")
	var rejected atomic.Int32
	old := grpc.NewServer(
		grpc.Creds(credentials.NewTLS(newCreds(t, "s", "node-b").ServerTLS())),
		grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			rejected.Add(1)
			return status.Errorf(codes.Unimplemented, "unknown service: %v", stream.RecvMsg(&raftv1.CallRequest{}))
		}))
	grpc_health_v1.RegisterHealthServer(old, &healthService{})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	b.set("node-b", listener.Addr().String())
	served := make(chan error)
	go func() { served <- old.Serve(listener) }()
	defer func() {
		old.Stop()
		must(t, <-served)
	}()
	c := connectFrequent(t, a)
	must(t, c.check(timeoutContext(t), ""))
	if n := rejected.Load(); n != 1 {
		t.Errorf("the peer rejected %d streams, want 1", n)
	}
}

// handleChecks replaces the handler of a node's frequent calls. No call may be in progress.
func (n *node) handleChecks(handle func() error) {
	n.calls.methods[checkMethod] = func(context.Context, []byte) ([]byte, error) { return nil, handle() }
}

func TestFrequentCallsAreNotRepeatedIfTheirHandlerReturnsUnimplemented(t *testing.T) {
	b := newAddressBook()
	server := startNode(t, b, "node-b")
	c := connectFrequent(t, startNode(t, b, "node-a"))
	server.handleChecks(func() error { return status.Error(codes.Unimplemented, "unsupported command") })
	for range 2 { // on a reused stream, and on a new one
		wantRejected(t, c.check(timeoutContext(t), ""), codes.Unimplemented, "unsupported command")
	}
}

// A late response would give the next call an outdated read index.
func TestFrequentCallsNeverGetTheResponseOfACanceledCall(t *testing.T) {
	b := newAddressBook()
	server := startNode(t, b, "node-b")
	c := connectFrequent(t, startNode(t, b, "node-a"))
	ctx, cancel := context.WithCancel(timeoutContext(t))
	defer cancel()
	returned, release := context.WithCancel(timeoutContext(t))
	defer release()
	server.handleChecks(func() error {
		if ctx.Err() != nil {
			return status.Error(codes.Aborted, "second call")
		}
		cancel()
		<-returned.Done()
		return nil
	})
	wantRejected(t, c.check(ctx, ""), codes.Canceled)
	release()
	wantRejected(t, c.check(timeoutContext(t), ""), codes.Aborted, "second call")
}

func TestFrequentCallsFinishDuringAShutdown(t *testing.T) {
	b := newAddressBook()
	server := startNode(t, b, "node-b", func(c *Config) { c.DrainTimeout = time.Hour })
	c := connectFrequent(t, startNode(t, b, "node-a"))
	ctx, cc := timeoutContext(t), c.conn.cc
	server.handleChecks(func() error {
		go server.stop() // the node's cleanup waits for it
		cc.WaitForStateChange(ctx, connectivity.Ready)
		return nil
	})
	must(t, c.check(ctx, ""))
}

func TestFrequentCallsSucceedAfterAnIdleStreamHasEnded(t *testing.T) {
	b := newAddressBook()
	startNode(t, b, "node-b")
	c := connectFrequent(t, startNode(t, b, "node-a"))
	idle := c.idleStream(t)
	idle.close()
	_, err := idle.rpc.Recv()
	wantRejected(t, err, codes.Canceled)
	must(t, c.check(timeoutContext(t), ""))
}

func TestFrequentCallsCloseAnUnresponsiveConnection(t *testing.T) {
	b := newAddressBook()
	p := startProxy(t, startNode(t, b, "node-b").Addr().String())
	b.set("node-b", p.ln.Addr().String())
	c := connectFrequent(t, startNode(t, b, "node-a", func(c *Config) { c.SilentAfter = time.Nanosecond }))
	tcp := c.conn.tcp.Load()
	p.blackhole()
	defer p.heal()
	for range 5 { // data that was already in transit can arrive during the first call
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		_ = c.check(ctx, "")
		cancel()
	}
	if tcp.SetDeadline(time.Time{}) == nil {
		t.Error("the connection is still open")
	}
}
