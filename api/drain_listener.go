package api

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"
)

// firstRequestGrace is how long a drain waits for the first request on a new connection. It matches the time for which
// net/http keeps such a connection during Shutdown.
const firstRequestGrace = 5 * time.Second

// drainListener is a listener that tracks the connections that have not sent a request yet, so that a drain can wait for
// them.
//
// Once Shutdown has begun, net/http reads the first request of such a connection and then closes it, or rejects the
// request with GOAWAY. A proxy cannot know that the request had no effect and responds to a POST with 502. curl does not
// retry on a new connection.
type drainListener struct {
	net.Listener
	closeOnce func() error
	// stopped is closed when the server has stopped accepting connections.
	stopped chan struct{}
	// newConns maps each net.Conn without a request to the function that removes it from pending.
	newConns sync.Map
	pending  inflightCounter
}

type firstRequestKey struct{}

// newDrainListener wraps l and hooks into server. It must be called after the server's Handler, ConnContext and ConnState
// are set, and before the server starts. It detects requests in the handler, because in HTTP/2 the preface alone changes
// a connection's state to active and back to idle.
func newDrainListener(server *http.Server, l net.Listener) *drainListener {
	dl := &drainListener{Listener: l, closeOnce: sync.OnceValue(l.Close), stopped: make(chan struct{})}
	handler, connContext, connState := server.Handler, server.ConnContext, server.ConnState
	server.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		dl.pending.add()
		stopWaiting := sync.OnceFunc(func() {
			dl.newConns.Delete(c)
			dl.pending.done()
		})
		dl.newConns.Store(c, stopWaiting)
		return context.WithValue(connContext(ctx, c), firstRequestKey{}, stopWaiting)
	}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if stopWaiting, ok := r.Context().Value(firstRequestKey{}).(func()); ok {
			stopWaiting()
		}
		handler.ServeHTTP(w, r)
	})
	server.ConnState = func(c net.Conn, state http.ConnState) {
		connState(c, state)
		if state != http.StateClosed {
			return
		}
		v, _ := dl.newConns.Load(c)
		if stopWaiting, ok := v.(func()); ok {
			stopWaiting()
		}
	}
	return dl
}

// Close closes the listener once. net/http calls it again, and gets the same result.
func (dl *drainListener) Close() error { return dl.closeOnce() }

// closeAndWait closes the listener and waits until each accepted connection has sent a request or is closed, for at most
// firstRequestGrace.
func (dl *drainListener) closeAndWait(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, firstRequestGrace)
	defer cancel()
	_ = dl.Close() // an error does not stop the drain
	select {
	case <-dl.stopped:
		dl.pending.wait(ctx)
	case <-ctx.Done():
	}
}
