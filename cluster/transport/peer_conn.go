package transport

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
)

// peerConn is the connection to a peer on one Lane, as seen by callers. Its underlying clientConn can be replaced at any
// time. Calls in progress finish on the old one.
type peerConn struct {
	host    *Host
	nodeID  string // empty: any node
	target  string // for messages
	bulk    bool
	resolve func() (addr string, err error)

	mu sync.Mutex // guards the fields below
	// conn is nil after close.
	conn *clientConn
	// skipRenewUntil delays further renewal attempts after the peer presented the same certificate again.
	skipRenewUntil time.Time
}

// clientConn is one gRPC connection, which redials automatically, and the calls in progress on it.
type clientConn struct {
	peer  *peerConn
	cc    *grpc.ClientConn
	calls sync.WaitGroup // incremented under peer.mu, while this is peer.conn
	// tcp is the current TCP connection, and authenticated is the latest one to be authenticated. Both are initially nil.
	tcp           atomic.Pointer[watchedConn]
	authenticated atomic.Pointer[authConn]
	// idleStreams holds the open streams for frequent calls. They do not count as calls in progress.
	idleStreams chan *callStream
}

var _ grpc.ClientConnInterface = (*peerConn)(nil)

// responseWindow is the HTTP/2 flow-control window on lanes with small responses. It is static because a dynamic window
// would cost a ping round trip for each call.
const responseWindow = mib

// bulkWindow is the window for large responses, and the maximum that gRPC would choose. A dynamic window starts at 64 KiB
// and stays small for seconds between busy nodes, whose round trips are long.
const bulkWindow = 16 * mib

func (p *peerConn) newClientConn() (*clientConn, error) {
	cfg := &p.host.cfg
	n := &clientConn{peer: p, idleStreams: make(chan *callStream, maxIdleStreams)}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(p.host.clientCredentials(n)),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return n.dial(ctx) }),
		grpc.WithNoProxy(),
		grpc.WithIdleTimeout(0),
		grpc.WithDisableServiceConfig(),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second, PermitWithoutStream: true}),
		// With gRPC's default backoff, reconnecting after a partition could take two minutes.
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay:  50 * time.Millisecond,
				Multiplier: 1.6,
				Jitter:     0.2,
				MaxDelay:   800 * time.Millisecond,
			},
			MinConnectTimeout: dialTimeout + clientHandshakeTimeout,
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(cfg.MaxMessage), grpc.MaxCallSendMsgSize(cfg.MaxMessage)),
		grpc.WithUnaryInterceptor(n.unary),
		grpc.WithStreamInterceptor(n.stream),
	}
	window := int32(responseWindow)
	if p.bulk {
		window = bulkWindow
	}
	options = append(options, grpc.WithStaticStreamWindowSize(window), grpc.WithStaticConnWindowSize(window))
	cc, err := grpc.NewClient("passthrough:///"+p.target, options...)
	if err != nil {
		return nil, err
	}
	n.cc = cc
	return n, nil
}

// acquire returns the current connection for one call. The caller must call its calls.Done afterwards.
func (p *peerConn) acquire() (*clientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn == nil {
		return nil, status.Errorf(codes.Unavailable, "the connection to %s is closed", p.target)
	}
	p.conn.calls.Add(1)
	return p.conn, nil
}

// Invoke implements grpc.ClientConnInterface.
func (p *peerConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	n, err := p.acquire()
	if err != nil {
		return err
	}
	defer n.calls.Done()
	if handled, err := n.invokeFrequent(ctx, method, args, reply, opts); handled {
		return err
	}
	return n.cc.Invoke(ctx, method, args, reply, opts...)
}

// NewStream implements grpc.ClientConnInterface.
func (p *peerConn) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	n, err := p.acquire()
	if err != nil {
		return nil, err
	}
	done := sync.OnceFunc(n.calls.Done)
	// OnFinish runs however the stream ends.
	s, err := n.cc.NewStream(ctx, desc, method, append(opts[:len(opts):len(opts)], grpc.OnFinish(func(error) { done() }))...)
	if err != nil {
		done()
	}
	return s, err
}

func (p *peerConn) isCurrent(n *clientConn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.conn == n
}

// replace replaces old with next. It returns false if old is no longer the current connection.
func (p *peerConn) replace(old, next *clientConn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn != old {
		return false
	}
	p.conn = next
	return true
}

// postponeRenewal suspends attempts to get a newer certificate from the peer for d.
func (p *peerConn) postponeRenewal(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.skipRenewUntil = time.Now().Add(d)
}

func (p *peerConn) renewalPostponed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Now().Before(p.skipRenewUntil)
}

func (p *peerConn) close() {
	p.mu.Lock()
	n := p.conn
	p.conn = nil
	p.mu.Unlock()
	if n != nil {
		_ = n.cc.Close() // fails only when closed already
	}
}

// connect dials immediately and reports whether the connection is ready within renewTimeout.
func (c *clientConn) connect(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	for {
		c.cc.Connect()
		state := c.cc.GetState()
		if state == connectivity.Ready {
			return true
		}
		if !c.cc.WaitForStateChange(ctx, state) {
			return false
		}
	}
}

// drain closes a replaced connection once its last call ends, the timeout expires or ctx is canceled.
func (c *clientConn) drain(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = c.cc.Close() }) // aborts the calls
	c.calls.Wait()
	if stop() {
		_ = c.cc.Close()
	}
}

func (c *clientConn) unary(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	start := time.Now()
	err := invoke(c.peer.host.withIdentity(ctx), method, req, reply, cc, opts...)
	c.closeIfUnresponsive(start, err)
	return err
}

func (c *clientConn) stream(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	start := time.Now()
	opts = append(opts, grpc.OnFinish(func(err error) { c.closeIfUnresponsive(start, err) }))
	return open(c.peer.host.withIdentity(ctx), desc, cc, method, opts...)
}

// dial resolves the peer's address on every call (TRANSPORT-4) and connects to it.
func (c *clientConn) dial(ctx context.Context) (net.Conn, error) {
	addr, err := c.peer.resolve()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := c.peer.host.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	w := &watchedConn{Conn: conn, since: time.Now()}
	c.tcp.Store(w)
	return w, nil
}

// closeIfUnresponsive closes the TCP connection if a call exceeded its deadline and nothing was received since before the
// call started. A peer with a slow handler still responds to other calls, whereas an unreachable peer sends nothing. If the
// peer's kernel still acknowledges data, its process is stopped or starved of CPU. It then gets three times as long,
// because reconnecting would cost both sides a handshake.
func (c *clientConn) closeIfUnresponsive(start time.Time, err error) {
	if status.Code(err) != codes.DeadlineExceeded {
		return
	}
	w := c.tcp.Load()
	if w == nil {
		return
	}
	silent := c.peer.host.cfg.SilentAfter
	last := w.lastRead()
	if age := time.Since(last); last.Before(start) && age >= silent && (age >= 3*silent || !c.peer.host.cfg.tcpAcked(w.Conn, silent)) {
		_ = w.Close() // gRPC notices and redials
	}
}

// watchedConn records when data was last received.
type watchedConn struct {
	net.Conn
	since time.Time    // carries the monotonic clock
	last  atomic.Int64 // nanoseconds after since
	// lacksCallService is true if the process at the other end belongs to a release without CallService.
	lacksCallService atomic.Bool
}

func (w *watchedConn) Read(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	if n > 0 {
		w.last.Store(int64(time.Since(w.since)))
	}
	return n, err
}

func (w *watchedConn) lastRead() time.Time { return w.since.Add(time.Duration(w.last.Load())) }
