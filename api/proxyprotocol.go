package api

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"time"

	proxyproto "github.com/pires/go-proxyproto"
)

// newProxyListener wraps l to accept an optional PROXY protocol header from the trusted ranges. A header from any other
// address is not parsed, so TLS or HTTP rejects it as malformed input. Peers whose behavior does not match the
// configuration are logged.
func newProxyListener(l net.Listener, trusted []netip.Prefix, timeout time.Duration, log *slog.Logger) net.Listener {
	return &proxyListener{
		Listener: &proxyproto.Listener{
			Listener:          l,
			ReadHeaderTimeout: timeout,
			ValidateHeader:    validateProxyHeader,
			ConnPolicy: func(o proxyproto.ConnPolicyOptions) (proxyproto.Policy, error) {
				if tcp, ok := o.Upstream.(*net.TCPAddr); ok && inRanges(trusted, tcp.AddrPort().Addr()) {
					return proxyproto.USE, nil
				}
				return proxyproto.SKIP, nil
			},
		},
		untrustedHeader: newPeerLog(log, slog.LevelWarn,
			"a PROXY protocol header came from an address that http.proxyprotocol.trusted does not have; such connections are rejected"),
		invalidHeader: newPeerLog(log, slog.LevelWarn, "a PROXY protocol header cannot be used; such connections are closed"),
		missingHeader: newPeerLog(log, slog.LevelInfo, "no PROXY protocol header came from an address in http.proxyprotocol.trusted; "+
			"it is treated as the client, and anyone who connects through it could send a forged header"),
	}
}

// validateProxyHeader accepts a header for a TCP client, and the LOCAL command that load balancers send with health
// checks.
func validateProxyHeader(h *proxyproto.Header) error {
	if h.Command.IsLocal() || (h.TransportProtocol.IsStream() && (h.TransportProtocol.IsIPv4() || h.TransportProtocol.IsIPv6())) {
		return nil
	}
	return fmt.Errorf("family %#x: expected TCP", byte(h.TransportProtocol))
}

type proxyListener struct {
	net.Listener
	// These logs report a header from an untrusted peer, an invalid header, and a trusted peer that sent no header.
	untrustedHeader, invalidHeader, missingHeader *peerLog
}

func (l *proxyListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if balancer, ok := c.(*proxyproto.Conn); ok {
		return &trustedConn{Conn: balancer, listener: l}, nil
	}
	return &untrustedConn{Conn: c, listener: l}, nil
}

// trustedConn is a connection from a peer that may send a PROXY header. It does not support concurrent reads.
type trustedConn struct {
	*proxyproto.Conn
	listener *proxyListener
	checked  bool
}

func (c *trustedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.checked {
		c.checked = true
		c.checkHeader(n > 0)
	}
	return n, err
}

// checkHeader logs a missing or invalid PROXY header after the first Read. It ignores a peer that disconnects without
// sending data, as a TCP health check does.
func (c *trustedConn) checkHeader(gotData bool) {
	peer := c.Raw().RemoteAddr()
	if c.ProxyHeader() != nil {
		return
	}
	if gotData {
		c.listener.missingHeader.report(peer)
		return
	}
	_, err := c.Conn.Read(nil) // returns the error from parsing the header again
	var netErr *net.OpError
	if err != nil && (!errors.As(err, &netErr) || netErr.Timeout()) {
		c.listener.invalidHeader.report(peer, "error", err)
	}
}

// untrustedConn is a connection from a peer whose PROXY header is not accepted. It does not support concurrent reads.
type untrustedConn struct {
	net.Conn
	listener *proxyListener
	checked  bool
}

func (c *untrustedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.checked && n > 0 {
		c.checked = true
		if first := p[:n]; bytes.HasPrefix(first, proxyproto.SIGV2) || bytes.HasPrefix(first, []byte("PROXY ")) {
			c.listener.untrustedHeader.report(c.RemoteAddr())
		}
	}
	return n, err
}

// ReadFrom lets net/http use sendfile.
func (c *untrustedConn) ReadFrom(r io.Reader) (int64, error) { return copyTo(c.Conn, r) }

// Raw returns the underlying connection, like proxyproto.Conn.Raw.
func (c *untrustedConn) Raw() net.Conn { return c.Conn }
