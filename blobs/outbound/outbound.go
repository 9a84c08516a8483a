// Package outbound provides the HTTP transport and the dialer for all connections to outside services. A firewall or load
// balancer can drop a connection without closing it, and the defaults of net/http keep using such a connection for minutes.
//
// # Guarantees
//
//   - A connection whose packets are not acknowledged fails after 25 s. Outside Linux, this holds only while no sent data
//     is outstanding.
//   - An HTTP/2 connection on which the server is silent fails after 20 s, even if a proxy acknowledges its packets.
//   - A connection is not reused after it has been idle for 15 s, so dead connections leave a pool of any size in that time.
//
// # Non-guarantees
//
// HTTP/1.1 has no pings. Behind a proxy that acknowledges packets, a dead connection looks like a slow server, and only the
// caller's timeout ends the request. A caller that waits longer than ResponseTimeout should not reuse connections.
//
// Linux also ends a connection whose peer acknowledges packets but reads nothing for 25 s. StreamDialer avoids that.
package outbound

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"syscall"
	"time"
)

const (
	// ResponseTimeout is the longest wait on a reused HTTP/1.1 connection that replaces a dead connection within 30 s.
	ResponseTimeout = 30*time.Second - idleTimeout
	// PingInterval is the silence after which a connection is probed, and the timeout of an HTTP/2 ping.
	PingInterval = 10 * time.Second

	idleTimeout      = 15 * time.Second
	handshakeTimeout = 10 * time.Second

	keepAliveInterval, keepAliveCount = 5 * time.Second, 3
	// ackTimeout is how long a peer may leave packets unacknowledged.
	ackTimeout = PingInterval + keepAliveCount*keepAliveInterval
)

// Transport returns a new transport that connects with dial, or with Dial if dial is nil. It uses no proxy, and HTTP/2 only
// if the caller sets ForceAttemptHTTP2.
func Transport(dial func(ctx context.Context, network, address string) (net.Conn, error)) *http.Transport {
	t := &http.Transport{}
	Configure(t)
	if dial != nil {
		t.DialContext = dial
	}
	return t
}

// Configure applies the settings of Transport to an unused transport that a library has created.
func Configure(t *http.Transport) {
	t.DialContext = Dial
	t.TLSHandshakeTimeout = handshakeTimeout
	t.IdleConnTimeout = idleTimeout
	t.HTTP2 = &http.HTTP2Config{SendPingTimeout: PingInterval, PingTimeout: PingInterval}
}

// Dial connects with a Dialer whose timeout is 25 s.
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return Dialer(ackTimeout).DialContext(ctx, network, address)
}

// Dialer returns a dialer whose TCP connections fail if the peer stops acknowledging packets. timeout limits connection setup.
func Dialer(timeout time.Duration) *net.Dialer {
	return &net.Dialer{
		Timeout:         timeout,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: PingInterval, Interval: keepAliveInterval, Count: keepAliveCount},
		Control:         setAckTimeout,
	}
}

// StreamDialer is like Dialer, for a protocol without responses, whose sender cannot repeat lost data. The kernel keeps the queued
// data while the peer does not read. The caller must check IsDead before each write.
func StreamDialer(timeout time.Duration) *net.Dialer {
	d := Dialer(timeout)
	d.Control = nil
	return d
}

// IsDead reports whether a TCP connection is retransmitting, and has had no acknowledgment for 25 s. It is false outside Linux.
func IsDead(conn net.Conn) bool { return unacknowledgedFor(conn) >= ackTimeout }

// unacknowledgedFor returns the time since the last acknowledgment if conn is retransmitting, and otherwise 0.
func unacknowledgedFor(conn net.Conn) time.Duration {
	raw := rawConn(conn)
	if raw == nil {
		return 0
	}
	return readAckDelay(raw)
}

// Queued returns the number of written bytes that the peer of a TCP connection has not acknowledged. It is 0 outside Linux.
func Queued(conn net.Conn) int {
	raw := rawConn(conn)
	if raw == nil {
		return 0
	}
	return readQueued(raw)
}

// rawConn returns the TCP socket of conn, or nil.
func rawConn(conn net.Conn) syscall.RawConn {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	return raw
}
