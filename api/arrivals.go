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

// arrivals is a listener that knows which of its connections have had no answer yet. Once Shutdown has begun, net/http reads
// their request and hangs up; a proxy cannot know that nothing was done, and answers 502 to a POST.
type arrivals struct {
	net.Listener
	shut func() error
	// over is closed when the server accepts no more.
	over    chan struct{}
	fresh   sync.Map // of net.Conn
	waiting gate
}

// watchArrivals must be called before server serves, and after its ConnState was set.
func watchArrivals(server *http.Server, l net.Listener) *arrivals {
	a := &arrivals{Listener: l, shut: sync.OnceValue(l.Close), over: make(chan struct{})}
	note := server.ConnState
	server.ConnState = func(c net.Conn, state http.ConnState) {
		note(c, state)
		if state == http.StateActive {
			return
		}
		if state == http.StateNew {
			a.fresh.Store(c, nil)
			a.waiting.enter()
		} else if _, was := a.fresh.LoadAndDelete(c); was {
			a.waiting.leave()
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
