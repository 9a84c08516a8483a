package api

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"
)

// arrivalGrace is how long a drain waits for the first request of a connection, which is how long net/http keeps a silent one.
const arrivalGrace = 5 * time.Second

// arrivals is a listener that knows which of its connections have brought no request yet. Once Shutdown has begun, net/http reads
// their request and hangs up, or refuses it by a GOAWAY. A proxy cannot know that nothing was done, and answers 502 to a POST;
// curl does not try again on a connection that is new.
type arrivals struct {
	net.Listener
	shut func() error
	// over is closed when the server accepts no more.
	over chan struct{}
	// fresh has, for each net.Conn, the function that ends the wait for it.
	fresh   sync.Map
	waiting gate
}

type arrivalKey struct{}

// watchArrivals must be called before server serves, and after its Handler, ConnContext and ConnState were set. Only the handler
// can tell of a request: HTTP/2 makes a connection active, and idle again, by its preface alone.
func watchArrivals(server *http.Server, l net.Listener) *arrivals {
	a := &arrivals{Listener: l, shut: sync.OnceValue(l.Close), over: make(chan struct{})}
	handler, begin, note := server.Handler, server.ConnContext, server.ConnState
	server.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		a.waiting.enter()
		arrived := sync.OnceFunc(func() {
			a.fresh.Delete(c)
			a.waiting.leave()
		})
		a.fresh.Store(c, arrived)
		return context.WithValue(begin(ctx, c), arrivalKey{}, arrived)
	}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if arrived, ok := r.Context().Value(arrivalKey{}).(func()); ok {
			arrived()
		}
		handler.ServeHTTP(w, r)
	})
	server.ConnState = func(c net.Conn, state http.ConnState) {
		note(c, state)
		if state != http.StateClosed {
			return
		}
		v, _ := a.fresh.Load(c)
		if arrived, ok := v.(func()); ok {
			arrived()
		}
	}
	return a
}

// Close may be called again, as net/http does, and answers what it did the first time.
func (a *arrivals) Close() error { return a.shut() }

// end closes the listener and waits for those that it has let in, arrivalGrace at most.
func (a *arrivals) end(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, arrivalGrace)
	defer cancel()
	_ = a.Close() // the drain goes on, whatever it says
	select {
	case <-a.over:
		a.waiting.wait(ctx)
	case <-ctx.Done():
	}
}
