package api

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// requestContext is the context of a request: it has the exchange, and ends at a deadline with ErrDeadline. Its timer is set
// when somebody first asks for its end, which most reads never do.
type requestContext struct {
	context.Context
	x *exchange
	// until is zero for a request without a deadline.
	until time.Time

	mu    sync.Mutex // is held to set timed, and guards over
	timed atomic.Pointer[timedContext]
	over  bool
}

type timedContext struct {
	context.Context
	cancel context.CancelFunc
}

// ending answers the context that ends as this one must.
func (c *requestContext) ending() context.Context {
	if c.until.IsZero() {
		return c.Context
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timed.Load() == nil {
		t := &timedContext{}
		if t.Context, t.cancel = context.WithDeadlineCause(c.Context, c.until, ErrDeadline); c.over {
			t.cancel()
		}
		c.timed.Store(t)
	}
	return c.timed.Load().Context
}

// end is called when the request is answered.
func (c *requestContext) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.over = true
	if t := c.timed.Load(); t != nil {
		t.cancel()
	}
}

func (c *requestContext) Deadline() (time.Time, bool) { return c.ending().Deadline() }
func (c *requestContext) Done() <-chan struct{}       { return c.ending().Done() }
func (c *requestContext) Err() error                  { return c.ending().Err() }

// Value also leads package context to the cause, and to the children: it asks for Err or Done first.
func (c *requestContext) Value(key any) any {
	if _, ok := key.(exchangeKey); ok {
		return c.x
	}
	if t := c.timed.Load(); t != nil {
		return t.Value(key)
	}
	return c.Context.Value(key)
}
