package api

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// requestContext is the context of a request. It carries the requestState, and it expires at the request's deadline with
// the cause ErrDeadline. The timer is created on the first call to Done, Err or Deadline, which most read requests never
// make.
type requestContext struct {
	context.Context
	state *requestState
	// deadline is zero if the request has none.
	deadline time.Time

	mu       sync.Mutex // serializes writes to timed, and guards finished
	timed    atomic.Pointer[timedContext]
	finished bool
}

type timedContext struct {
	context.Context
	cancel context.CancelFunc
}

// deadlineContext returns the context that implements cancellation, and creates it on first use.
func (c *requestContext) deadlineContext() context.Context {
	if c.deadline.IsZero() {
		return c.Context
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timed.Load() == nil {
		t := &timedContext{}
		t.Context, t.cancel = context.WithDeadlineCause(c.Context, c.deadline, ErrDeadline)
		if c.finished {
			t.cancel()
		}
		c.timed.Store(t)
	}
	return c.timed.Load().Context
}

// finish releases the timer. It is called when the request is complete.
func (c *requestContext) finish() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finished = true
	if t := c.timed.Load(); t != nil {
		t.cancel()
	}
}

func (c *requestContext) Deadline() (time.Time, bool) { return c.deadlineContext().Deadline() }
func (c *requestContext) Done() <-chan struct{}       { return c.deadlineContext().Done() }
func (c *requestContext) Err() error                  { return c.deadlineContext().Err() }

// Value also lets package context find the cancellation cause and register child contexts. That package calls Err or Done
// first, so the timed context exists by then.
func (c *requestContext) Value(key any) any {
	if _, ok := key.(requestStateKey); ok {
		return c.state
	}
	if t := c.timed.Load(); t != nil {
		return t.Value(key)
	}
	return c.Context.Value(key)
}
