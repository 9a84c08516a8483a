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

// trustProxies makes l understand the PROXY protocol from trusted ranges, where its header is optional. From elsewhere a header
// is not looked for: it reaches TLS or HTTP as the garbage that it is there. The log names who sends another thing than
// ranges say.
func trustProxies(l net.Listener, trusted []netip.Prefix, timeout time.Duration, log *slog.Logger) net.Listener {
	return &proxied{
		Listener: &proxyproto.Listener{
			Listener:          l,
			ReadHeaderTimeout: timeout,
			ValidateHeader:    validProxyHeader,
			ConnPolicy: func(o proxyproto.ConnPolicyOptions) (proxyproto.Policy, error) {
				if tcp, ok := o.Upstream.(*net.TCPAddr); ok && contains(trusted, tcp.AddrPort().Addr()) {
					return proxyproto.USE, nil
				}
				return proxyproto.SKIP, nil
			},
		},
		stranger: newNotices(log, slog.LevelWarn, "a PROXY protocol header came from an address that http.proxyprotocol.trusted does not have; such connections are refused"),
		garbled:  newNotices(log, slog.LevelWarn, "a PROXY protocol header cannot be used; such connections are closed"),
		silent: newNotices(log, slog.LevelInfo, "no PROXY protocol header came from an address in http.proxyprotocol.trusted; "+
			"it is treated as the client, and anyone who connects through it could send a forged header"),
	}
}

// validProxyHeader: LOCAL, which balancers send with their health checks, or a TCP client.
func validProxyHeader(h *proxyproto.Header) error {
	if h.Command.IsLocal() || h.TransportProtocol.IsStream() && (h.TransportProtocol.IsIPv4() || h.TransportProtocol.IsIPv6()) {
		return nil
	}
	return fmt.Errorf("family %#x: expected TCP", byte(h.TransportProtocol))
}

type proxied struct {
	net.Listener
	// stranger, garbled and silent tell of a header that must not come, one that is none, and one that does not come.
	stranger, garbled, silent *notices
}

func (l *proxied) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if balancer, ok := c.(*proxyproto.Conn); ok {
		return &trustedConn{Conn: balancer, l: l}, nil
	}
	return &strangerConn{Conn: c, l: l}, nil
}

// trustedConn is of a peer that may send a header. It has one reader at a time.
type trustedConn struct {
	*proxyproto.Conn
	l      *proxied
	judged bool
}

func (c *trustedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.judged {
		c.judged = true
		c.judge(n > 0)
	}
	return n, err
}

// judge is called after the first Read. Who connects and says nothing, as a check of the port does, is no case.
func (c *trustedConn) judge(spoke bool) {
	peer := c.Raw().RemoteAddr()
	if c.ProxyHeader() != nil {
		return
	}
	if spoke {
		c.l.silent.tell(peer)
		return
	}
	_, err := c.Conn.Read(nil) // answers again what the header failed by
	var gone *net.OpError
	if err != nil && (!errors.As(err, &gone) || gone.Timeout()) {
		c.l.garbled.tell(peer, "error", err)
	}
}

// strangerConn is of a peer whose header is not understood. It has one reader at a time.
type strangerConn struct {
	net.Conn
	l      *proxied
	judged bool
}

func (c *strangerConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.judged && n > 0 {
		c.judged = true
		if first := p[:n]; bytes.HasPrefix(first, proxyproto.SIGV2) || bytes.HasPrefix(first, []byte("PROXY ")) {
			c.l.stranger.tell(c.RemoteAddr())
		}
	}
	return n, err
}

// ReadFrom lets net/http reach sendfile.
func (c *strangerConn) ReadFrom(r io.Reader) (int64, error) { return copyTo(c.Conn, r) }

// Raw answers the connection itself, as that of a trusted peer does.
func (c *strangerConn) Raw() net.Conn { return c.Conn }
