package api

import (
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Over HTTP/2 a client sends no more of its bodies ahead of who reads them than the server's window. With net/http's 1 MiB that is a
// fifth of what TCP carries at a round trip of 80 ms. What is ahead is in our memory, up to a window for each connection: so
// only so many connections speak HTTP/2, idle or not. Further ones are offered HTTP/1.1, which is as fast and keeps such
// bytes in the kernel.
const (
	// http2Window is the window of a connection, and of each of its requests, in bytes.
	http2Window = 8 * mib
	// http2Frame bounds a frame that clients send, in bytes. Each connection keeps a buffer of its largest one.
	http2Frame = 64 * kib
)

// http2Config leaves the window as it is without TLS: who speaks HTTP/2 then is a balancer nearby.
func (s *Server) http2Config() *http.HTTP2Config {
	c := &http.HTTP2Config{
		MaxConcurrentStreams: 100,
		MaxReadFrameSize:     http2Frame,
		SendPingTimeout:      s.cfg.IdleBody, // a peer that is gone holds no streams
		WriteByteTimeout:     s.cfg.IdleBody,
		// Which suites are good enough is decided by http.tls.ciphersuites.
		PermitProhibitedCipherSuites: true,
	}
	if s.keys != nil {
		c.MaxReceiveBufferPerConnection, c.MaxReceiveBufferPerStream = http2Window, http2Window
	}
	return c
}

// http2Places are the connections that may speak HTTP/2. Safe for concurrent use.
type http2Places struct {
	most  int64
	taken atomic.Int64
	// open shows taken.
	open prometheus.Gauge
}

// listen answers l with connections that give their place back.
func (p *http2Places) listen(l net.Listener) net.Listener { return &http2Listener{l, p} }

// offer answers conf for a client that may speak HTTP/2, else the same without it. Who speaks nothing else is served all the same:
// such clients are balancers, which have few connections.
func (p *http2Places) offer(hello *tls.ClientHelloInfo, conf *tls.Config) *tls.Config {
	c, ours := hello.Conn.(*http2Conn)
	if !ours || !slices.Contains(hello.SupportedProtos, "h2") || !slices.Contains(conf.NextProtos, "h2") {
		return conf
	}
	if c.enter() || !slices.Contains(hello.SupportedProtos, "http/1.1") {
		return conf
	}
	conf = conf.Clone()
	conf.NextProtos = []string{"http/1.1"}
	return conf
}

type http2Listener struct {
	net.Listener
	places *http2Places
}

func (l *http2Listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &http2Conn{Conn: c, places: l.places}, nil
}

// http2Conn may hold a place until it is closed.
type http2Conn struct {
	net.Conn
	places *http2Places
	holds  atomic.Bool
}

func (c *http2Conn) enter() bool {
	if c.places.taken.Add(1) > c.places.most {
		c.places.taken.Add(-1)
		return false
	}
	c.holds.Store(true)
	c.places.open.Inc()
	return true
}

func (c *http2Conn) Close() error {
	if c.holds.Swap(false) {
		c.places.open.Dec()
		c.places.taken.Add(-1)
	}
	return c.Conn.Close()
}

// NetConn answers the connection below, as tls.Conn does.
func (c *http2Conn) NetConn() net.Conn { return c.Conn }
