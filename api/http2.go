package api

import (
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// The HTTP/2 flow control window limits how much body data a client can send before the server reads it. With net/http's
// default of 1 MiB, an upload reaches a fifth of TCP's throughput at a round-trip time of 80 ms, so the server uses a
// larger window. Unread data is buffered in this process, up to one window per connection. The number of HTTP/2
// connections, idle or not, is therefore limited. Additional connections are offered HTTP/1.1, which is as fast and
// leaves unread data in the kernel.
const (
	// http2Window is the flow control window of a connection and of each stream, in bytes.
	http2Window = 8 * mib
	// http2MaxFrame is the maximum size of a received frame in bytes. Each connection keeps a buffer for its largest
	// frame.
	http2MaxFrame = 64 * kib
)

// http2Config returns the HTTP/2 settings. Without TLS it keeps the default window, because the peer is then a nearby
// load balancer.
func (s *Server) http2Config() *http.HTTP2Config {
	c := &http.HTTP2Config{
		MaxConcurrentStreams: 100,
		MaxReadFrameSize:     http2MaxFrame,
		SendPingTimeout:      s.cfg.IdleBody, // frees the streams of a dead peer
		WriteByteTimeout:     s.cfg.IdleBody,
		// The setting http.tls.ciphersuites decides which cipher suites are acceptable.
		PermitProhibitedCipherSuites: true,
	}
	if s.tls != nil {
		c.MaxReceiveBufferPerConnection, c.MaxReceiveBufferPerStream = http2Window, http2Window
	}
	return c
}

// http2Slots limits the number of connections that use HTTP/2. It is safe for concurrent use.
type http2Slots struct {
	limit int64
	taken atomic.Int64
	// open exports the value of taken as a metric.
	open prometheus.Gauge
}

// wrap returns a listener whose connections release their slot when they are closed.
func (s *http2Slots) wrap(l net.Listener) net.Listener { return &http2Listener{l, s} }

// configForClient returns conf if the connection gets a slot, and otherwise a copy that offers only HTTP/1.1. A client
// that supports only HTTP/2 is served without a slot, because such clients are load balancers with few connections.
func (s *http2Slots) configForClient(hello *tls.ClientHelloInfo, conf *tls.Config) *tls.Config {
	c, ok := hello.Conn.(*http2Conn)
	if !ok || !slices.Contains(hello.SupportedProtos, "h2") || !slices.Contains(conf.NextProtos, "h2") {
		return conf
	}
	if c.acquireSlot() || !slices.Contains(hello.SupportedProtos, "http/1.1") {
		return conf
	}
	conf = conf.Clone()
	conf.NextProtos = []string{"http/1.1"}
	return conf
}

type http2Listener struct {
	net.Listener
	slots *http2Slots
}

func (l *http2Listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &http2Conn{Conn: c, slots: l.slots}, nil
}

// http2Conn is a connection that may hold an HTTP/2 slot until it is closed.
type http2Conn struct {
	net.Conn
	slots   *http2Slots
	hasSlot atomic.Bool
}

func (c *http2Conn) acquireSlot() bool {
	if c.slots.taken.Add(1) > c.slots.limit {
		c.slots.taken.Add(-1)
		return false
	}
	c.hasSlot.Store(true)
	c.slots.open.Inc()
	return true
}

func (c *http2Conn) Close() error {
	if c.hasSlot.Swap(false) {
		c.slots.open.Dec()
		c.slots.taken.Add(-1)
	}
	return c.Conn.Close()
}

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (c *http2Conn) NetConn() net.Conn { return c.Conn }
