package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/cluster/pace"
)

// balancer is a minimal TCP load balancer that distributes connections round-robin over the ready nodes. It is not meant
// for production.
type balancer struct {
	backends []*backend
	next     atomic.Uint64
}

type backend struct {
	addr     string
	client   *http.Client
	ready    atomic.Bool
	timeouts int // consecutive probes that timed out
}

const (
	balancerMaxConns     = 512
	balancerProbeTimeout = time.Second
	balancerMaxTimeouts  = 3
	balancerDialTimeout  = time.Second
	balancerBufferSize   = 32 << 10
	// A node is probed every balancerIdleInterval, or every balancerPollInterval after a failure.
	balancerIdleInterval = time.Second
	balancerPollInterval = 100 * time.Millisecond
	// balancerConfirmTimeout limits the probe that precedes each connection.
	balancerConfirmTimeout = 100 * time.Millisecond
)

func newBalancer(addrs ...string) *balancer {
	b := &balancer{}
	for _, addr := range addrs {
		client := &http.Client{Transport: &http.Transport{}, Timeout: balancerProbeTimeout}
		b.backends = append(b.backends, &backend{addr: addr, client: client})
	}
	return b
}

// Run accepts connections on l until ctx is canceled, then closes l and all connections.
func (b *balancer) Run(ctx context.Context, l net.Listener) error {
	stop := context.AfterFunc(ctx, func() { _ = l.Close() })
	defer stop()
	group, ctx := errgroup.WithContext(ctx)
	for _, target := range b.backends {
		group.Go(func() error { return target.watch(ctx) })
	}
	conns := errgroup.Group{}
	conns.SetLimit(balancerMaxConns)
	group.Go(func() error {
		defer func() { _ = conns.Wait() }() // serve never fails
		for {
			c, err := l.Accept()
			switch {
			case err != nil && ctx.Err() != nil:
				return nil
			case err != nil:
				return fmt.Errorf("balancer: %w", err)
			}
			conns.Go(func() error { b.serve(ctx, c); return nil })
		}
	})
	return group.Wait()
}

// watch polls the node's /readyz until ctx is canceled.
func (b *backend) watch(ctx context.Context) error {
	defer b.client.CloseIdleConnections()
	var due time.Time
	for {
		if !b.ready.Load() || b.timeouts > 0 || !time.Now().Before(due) {
			b.record(b.probe(ctx))
			due = time.Now().Add(pace.Next(balancerIdleInterval) - balancerPollInterval/2)
		}
		if !pace.Wait(ctx, balancerPollInterval) {
			return nil
		}
	}
}

func (b *backend) probe(ctx context.Context) error {
	return probe(ctx, b.client, "http://"+b.addr+"/readyz")
}

// connect connects to the node, unless it has become unready since the last probe. Polling often enough to notice a shutdown
// would be most of an idle node's work. A slow response is left to watch.
func (b *backend) connect(ctx context.Context) (net.Conn, error) {
	probeCtx, cancel := context.WithTimeout(ctx, balancerConfirmTimeout)
	defer cancel()
	if err := b.probe(probeCtx); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		return nil, err
	}
	d := net.Dialer{Timeout: balancerDialTimeout}
	return d.DialContext(ctx, "tcp", b.addr)
}

// record updates the node's readiness. One probe that times out changes nothing: when the machine is busy, the probes of all
// nodes time out together, and the balancer would close every new connection.
func (b *backend) record(probeErr error) {
	if errors.Is(probeErr, context.DeadlineExceeded) {
		b.timeouts++
		if b.timeouts < balancerMaxTimeouts {
			return
		}
	}
	b.timeouts = 0
	b.ready.Store(probeErr == nil)
}

// Probe reports whether a GET of url responds with status 200.
func Probe(ctx context.Context, hc *http.Client, url string) bool {
	return probe(ctx, hc, url) == nil
}

func probe(ctx context.Context, hc *http.Client, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	res, err := hc.Do(req)
	if err != nil {
		return err
	}
	_, _ = io.CopyN(io.Discard, res.Body, balancerBufferSize) // lets the connection be reused
	_ = res.Body.Close()                                      // only the status matters
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", url, res.Status)
	}
	return nil
}

// serve copies data between the client and a node until both directions are closed or ctx is canceled.
func (b *balancer) serve(ctx context.Context, client net.Conn) {
	defer func() { _ = client.Close() }()
	node, err := b.dial(ctx)
	if err != nil {
		return // the client sees a closed connection, as with any TCP load balancer
	}
	defer func() { _ = node.Close() }()
	stop := context.AfterFunc(ctx, func() { _, _ = client.Close(), node.Close() })
	defer stop()
	var group errgroup.Group
	group.Go(func() error { return pipe(node, client) })
	group.Go(func() error { return pipe(client, node) })
	_ = group.Wait() // the client and the node handle broken connections
}

// pipe copies src to dst, then closes dst for writing, or entirely after an error.
func pipe(dst, src net.Conn) error {
	_, err := io.CopyBuffer(dst, src, make([]byte, balancerBufferSize))
	if tcp, ok := dst.(*net.TCPConn); ok && err == nil {
		return tcp.CloseWrite()
	}
	return errors.Join(err, dst.Close())
}

// dial connects to the next ready node that accepts the connection.
func (b *balancer) dial(ctx context.Context) (net.Conn, error) {
	err := errors.New("no node is ready")
	first := b.next.Add(1) // Read once, so that concurrent calls cannot make this one skip the only ready node.
	ready := slices.DeleteFunc(slices.Clone(b.backends), func(target *backend) bool { return !target.ready.Load() })
	count := uint64(len(ready))
	for i := range count {
		target := ready[(first+i)%count]
		var c net.Conn
		if c, err = target.connect(ctx); err == nil {
			return c, nil
		}
		target.ready.Store(false)
	}
	return nil, err
}
