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

// maxDebugConns is the upper bound for the connection limit of the debug listener.
const maxDebugConns = 256

// debugConnLimit returns the connection limit of the debug listener, given that of the registry listener.
func debugConnLimit(registry int) int { return min(max(registry/4, 8), maxDebugConns) }

// listen returns the configured listener, or opens one at addr if there is none.
func listen(ctx context.Context, configured net.Listener, network, addr, field string) (net.Listener, error) {
	if configured != nil {
		return configured, nil
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, network, addr)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", field, err)
	}
	return l, nil
}

// Bound wraps l so that at most n connections are open at a time. It installs hooks in server, so it must be called
// before the server starts. open counts the connections and may be nil.
//
// While the limit is reached, the connection that has been idle longest is closed. Clients keep idle connections for
// minutes, during which new clients would otherwise wait in the kernel's accept queue.
func Bound(server *http.Server, l net.Listener, n int, open prometheus.Gauge) net.Listener {
	limited := newLimitListener(l, n, open)
	limited.idle = newIdleConns()
	server.ConnState = limited.idle.track
	if connContext := server.ConnContext; connContext != nil { // the existing hook expects the connection types of l
		server.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
			if wrapped, ok := c.(*limitedConn); ok {
				c = wrapped.Conn
			}
			return connContext(ctx, c)
		}
	}
	return limited
}

// limitListener limits the number of open connections. The equivalent in golang.org/x/net/netutil is not used, because
// its connections hide ReadFrom and thus prevent sendfile.
type limitListener struct {
	net.Listener
	slots chan struct{}
	open  prometheus.Gauge
	// idle tracks the connections that may be closed to free a slot. If it is nil, none is closed.
	idle   *idleConns
	closed chan struct{}
	once   sync.Once
}

func newLimitListener(l net.Listener, n int, open prometheus.Gauge) *limitListener {
	if open == nil {
		open = prometheus.NewGauge(prometheus.GaugeOpts{})
	}
	return &limitListener{Listener: l, slots: make(chan struct{}, n), open: open, closed: make(chan struct{})}
}

// Accept waits for a free slot and then for a connection.
func (l *limitListener) Accept() (net.Conn, error) {
	if !l.acquire() {
		return nil, net.ErrClosed
	}
	c, err := l.Listener.Accept()
	if err != nil {
		<-l.slots
		if isTransientAcceptError(err) {
			return nil, temporaryError{err}
		}
		return nil, err
	}
	l.open.Inc()
	return &limitedConn{Conn: c, release: sync.OnceFunc(func() {
		l.open.Dec()
		<-l.slots
	})}, nil
}

// acquire waits for a free slot. It returns false if the listener is closed first.
func (l *limitListener) acquire() bool {
	select {
	case l.slots <- struct{}{}:
		return true
	default:
	}
	if l.idle == nil {
		select {
		case l.slots <- struct{}{}:
			return true
		case <-l.closed:
			return false
		}
	}
	retry := time.NewTimer(0)
	defer retry.Stop()
	for {
		select {
		case l.slots <- struct{}{}:
			return true
		case <-l.closed:
			return false
		case <-l.idle.nonEmpty:
		case <-retry.C:
		}
		if delay := l.idle.closeOldest(); delay > 0 {
			retry.Reset(delay)
		}
	}
}

// isTransientAcceptError reports whether an accept error affects only one connection, such as a lack of memory or a
// pending network error (see accept(2)). Running out of file descriptors is not listed, because that error is already
// marked as temporary.
func isTransientAcceptError(err error) bool {
	return slices.ContainsFunc([]error{
		syscall.ENOBUFS, syscall.ENOMEM, syscall.EPERM, syscall.EPROTO, syscall.ENOPROTOOPT, syscall.EOPNOTSUPP,
		syscall.ENETDOWN, syscall.ENETUNREACH, syscall.EHOSTDOWN, syscall.EHOSTUNREACH,
	}, func(target error) bool { return errors.Is(err, target) })
}

// temporaryError marks an error after which net/http waits briefly and accepts again.
type temporaryError struct{ error }

func (temporaryError) Temporary() bool { return true }
func (temporaryError) Timeout() bool   { return false }
func (e temporaryError) Unwrap() error { return e.error }

// Close closes the listener and unblocks an Accept that waits for a slot.
func (l *limitListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

// limitedConn is a connection that holds a slot until it is closed.
type limitedConn struct {
	net.Conn
	release func()
}

func (c *limitedConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}

// ReadFrom lets net/http use sendfile.
func (c *limitedConn) ReadFrom(r io.Reader) (int64, error) {
	return copyTo(c.Conn, r)
}

func copyTo(c net.Conn, r io.Reader) (int64, error) {
	if rf, ok := c.(io.ReaderFrom); ok {
		return rf.ReadFrom(r)
	}
	return io.Copy(struct{ io.Writer }{c}, r)
}

// CloseWrite lets net/http finish a response before the client has sent its whole body.
func (c *limitedConn) CloseWrite() error {
	conn := c.Conn
	if p, ok := conn.(interface{ Raw() net.Conn }); ok {
		conn = p.Raw()
	}
	if cw, ok := conn.(interface{ CloseWrite() error }); ok {
		return cw.CloseWrite()
	}
	return nil
}

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (c *limitedConn) NetConn() net.Conn { return c.Conn }
