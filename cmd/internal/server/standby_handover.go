package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/cluster/pace"
)

// handover passes the listeners from a standby to the node that replaces it in the same process, so that no connection is
// rejected. It is nil for a node that was never a standby in this process.
type handover struct {
	// registry and debug are the listeners as the standby uses them. debug is nil if it is disabled.
	registry, debug *lentListener
	// stop makes the standby finish its running requests and stop.
	stop func()
}

// lend opens the listeners of c for the standby.
func (h *handover) lend(ctx context.Context, c *api.Config) (err error) {
	if h.registry, err = listenToLend(ctx, cmp.Or(c.Network, "tcp"), c.Addr); err != nil {
		return fmt.Errorf("http.addr: %w", err)
	}
	c.Listener = h.registry
	if c.DebugAddr == "none" {
		return nil
	}
	if h.debug, err = listenToLend(ctx, "tcp", c.DebugAddr); err != nil {
		return fmt.Errorf("http.debug.addr: %w", err)
	}
	c.DebugListener = h.debug
	return nil
}

// configure gives the listeners to the node's server, which must not run before take has returned.
func (h *handover) configure(c *api.Config) {
	if h == nil {
		return
	}
	c.Listener = h.registry.Listener
	if h.debug != nil {
		c.DebugListener = h.debug.Listener
	}
}

// take waits until the node is ready or ctx is canceled, and then takes the listeners from the standby.
func (h *handover) take(ctx context.Context, ready func(context.Context) error) {
	if h == nil {
		return
	}
	for ready(ctx) != nil && pace.Sleep(ctx, 50*time.Millisecond) {
	}
	h.registry.takeBack()
	if h.debug != nil {
		h.debug.takeBack()
	}
	h.stop()
}

// close closes the listeners that no server has closed.
func (h *handover) close() (err error) {
	for _, l := range []*lentListener{h.registry, h.debug} {
		if l == nil {
			continue
		}
		if closeErr := l.Listener.Close(); !errors.Is(closeErr, net.ErrClosed) {
			err = errors.Join(err, closeErr)
		}
	}
	return err
}

// lentListener is a listener that can be taken from its server without closing it. It then accepts no connections.
type lentListener struct {
	net.Listener
	taken     atomic.Bool
	accepting sync.Mutex
	closed    chan struct{}
	closeOnce sync.Once
}

func listenToLend(ctx context.Context, network, addr string) (*lentListener, error) {
	l, err := new(net.ListenConfig).Listen(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &lentListener{Listener: l, closed: make(chan struct{})}, nil
}

// Accept implements net.Listener.
func (l *lentListener) Accept() (conn net.Conn, err error) {
	l.accepting.Lock()
	if !l.taken.Load() {
		conn, err = l.Listener.Accept()
	}
	l.accepting.Unlock()
	if conn != nil || !l.taken.Load() {
		return conn, err
	}
	<-l.closed
	return nil, net.ErrClosed
}

// Close implements net.Listener.
func (l *lentListener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	if l.taken.Load() {
		return nil
	}
	return l.Listener.Close()
}

// takeBack interrupts a waiting Accept. Setting a deadline fails only if the listener is closed.
func (l *lentListener) takeBack() {
	socket := l.Listener.(interface{ SetDeadline(time.Time) error }) // true of TCP and Unix listeners
	l.taken.Store(true)
	_ = socket.SetDeadline(time.Unix(1, 0))
	l.accepting.Lock()
	defer l.accepting.Unlock()
	_ = socket.SetDeadline(time.Time{})
}
