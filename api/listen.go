package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// debugConnections bounds the debug listener's connections. With few for the registry it has fewer.
const debugConnections = 256

// debugPlaces is the bound beside a registry of so many connections.
func debugPlaces(registry int) int { return min(max(registry/4, 8), debugConnections) }

// listen answers the configured listener, or opens one at addr.
func listen(ctx context.Context, given net.Listener, network, addr, field string) (net.Listener, error) {
	if given != nil {
		return given, nil
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, network, addr)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", field, err)
	}
	return l, nil
}

// Bound answers l with at most n connections open at once, for server to serve. While all places are taken and somebody
// idles, who has waited longest for its next request is closed: clients keep connections for minutes, and those that want
// something wait in the kernel's queue. open counts them; nil: nobody does. Call it before the server serves.
func Bound(server *http.Server, l net.Listener, n int, open prometheus.Gauge) net.Listener {
	b := limit(l, n, open)
	b.idle = newIdlers()
	server.ConnState = b.idle.note
	if whose := server.ConnContext; whose != nil { // it knows the connections of l, not ours
		server.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
			if p, ok := c.(*placed); ok {
				c = p.Conn
			}
			return whose(ctx, c)
		}
	}
	return b
}

// limited bounds how many connections of a listener are open at once. Accept waits for a place.
// golang.org/x/net/netutil has the like, but its connections hide ReadFrom and so lose sendfile.
type limited struct {
	net.Listener
	places chan struct{}
	open   prometheus.Gauge
	// idle are those that may go; nil: none may.
	idle   *idlers
	closed chan struct{}
	once   sync.Once
}

func limit(l net.Listener, n int, open prometheus.Gauge) *limited {
	if open == nil {
		open = prometheus.NewGauge(prometheus.GaugeOpts{})
	}
	return &limited{Listener: l, places: make(chan struct{}, n), open: open, closed: make(chan struct{})}
}

// Accept waits for a place, then for a connection.
func (l *limited) Accept() (net.Conn, error) {
	if !l.enter() {
		return nil, net.ErrClosed
	}
	c, err := l.Listener.Accept()
	if err != nil {
		<-l.places
		if passing(err) {
			return nil, passes{err}
		}
		return nil, err
	}
	l.open.Inc()
	return &placed{Conn: c, leave: sync.OnceFunc(func() {
		l.open.Dec()
		<-l.places
	})}, nil
}

// enter waits for a place; false: the listener was closed.
func (l *limited) enter() bool {
	select {
	case l.places <- struct{}{}:
		return true
	default:
	}
	if l.idle == nil {
		select {
		case l.places <- struct{}{}:
			return true
		case <-l.closed:
			return false
		}
	}
	look := time.NewTimer(0)
	defer look.Stop()
	for {
		select {
		case l.places <- struct{}{}:
			return true
		case <-l.closed:
			return false
		case <-l.idle.came:
		case <-look.C:
		}
		if again := l.idle.dismiss(); again > 0 {
			look.Reset(again)
		}
	}
}

// passing are the errors of accept that say nothing of the listener: no memory for one connection, or its network was gone
// (accept(2) hands such errors on). Want of file descriptors says by itself that it passes.
func passing(err error) bool {
	return slices.ContainsFunc([]error{
		syscall.ENOBUFS, syscall.ENOMEM, syscall.EPERM, syscall.EPROTO, syscall.ENOPROTOOPT, syscall.EOPNOTSUPP,
		syscall.ENETDOWN, syscall.ENETUNREACH, syscall.EHOSTDOWN, syscall.EHOSTUNREACH,
	}, func(one error) bool { return errors.Is(err, one) })
}

// passes is an error that net/http waits a moment for, and then goes on.
type passes struct{ error }

func (passes) Temporary() bool { return true }
func (passes) Timeout() bool   { return false }
func (e passes) Unwrap() error { return e.error }

// Close also ends an Accept that waits for a place.
func (l *limited) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

// placed is a connection that holds a place until it is closed.
type placed struct {
	net.Conn
	leave func()
}

func (c *placed) Close() error {
	defer c.leave()
	return c.Conn.Close()
}

// ReadFrom lets net/http reach sendfile.
func (c *placed) ReadFrom(r io.Reader) (int64, error) {
	return copyTo(c.Conn, r)
}

func copyTo(c net.Conn, r io.Reader) (int64, error) {
	if rf, ok := c.(io.ReaderFrom); ok {
		return rf.ReadFrom(r)
	}
	return io.Copy(struct{ io.Writer }{c}, r)
}

// CloseWrite lets net/http end an answer before the client has sent its whole body.
func (c *placed) CloseWrite() error {
	conn := c.Conn
	if p, ok := conn.(interface{ Raw() net.Conn }); ok {
		conn = p.Raw()
	}
	if cw, ok := conn.(interface{ CloseWrite() error }); ok {
		return cw.CloseWrite()
	}
	return nil
}

// NetConn answers the connection below, as tls.Conn does.
func (c *placed) NetConn() net.Conn { return c.Conn }
