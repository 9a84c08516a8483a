package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// balancer is a minimal TCP load balancer that distributes connections round-robin over the ready nodes. It is not meant
// for production.
type balancer struct {
	backends []*backend
	next     atomic.Uint64
}

type backend struct {
	addr  string
	ready atomic.Bool
}

const (
	balancerMaxConns     = 512
	balancerPollInterval = 100 * time.Millisecond
	balancerProbeTimeout = time.Second
	balancerDialTimeout  = time.Second
	balancerBufferSize   = 32 << 10
)

func newBalancer(addrs ...string) *balancer {
	b := &balancer{}
	for _, addr := range addrs {
		b.backends = append(b.backends, &backend{addr: addr})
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
	tr := &http.Transport{DisableKeepAlives: true}
	hc := &http.Client{Transport: tr, Timeout: balancerProbeTimeout}
	tick := time.NewTicker(balancerPollInterval)
	defer tick.Stop()
	for {
		b.ready.Store(Probe(ctx, hc, "http://"+b.addr+"/readyz"))
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// Probe reports whether a GET of url responds with status 200.
func Probe(ctx context.Context, hc *http.Client, url string) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false
	}
	res, err := hc.Do(req)
	if err != nil {
		return false
	}
	_ = res.Body.Close() // only the status matters
	return res.StatusCode == http.StatusOK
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
	d := net.Dialer{Timeout: balancerDialTimeout}
	err := errors.New("no node is ready")
	for range b.backends {
		target := b.backends[b.next.Add(1)%uint64(len(b.backends))]
		if !target.ready.Load() {
			continue
		}
		var c net.Conn
		if c, err = d.DialContext(ctx, "tcp", target.addr); err == nil {
			return c, nil
		}
		target.ready.Store(false)
	}
	return nil, err
}
