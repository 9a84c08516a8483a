package api

import (
	"context"
	"sync"
)

// inflightCounter counts requests in flight, so that a shutdown can wait for their handlers. Unlike a sync.WaitGroup, it
// may be waited for while new requests begin.
type inflightCounter struct {
	mu    sync.Mutex // guards the fields below
	n     int
	empty chan struct{} // closed when n drops to 0; nil if there is no waiter
}

func (c *inflightCounter) add() {
	c.mu.Lock()
	c.n++
	c.mu.Unlock()
}

func (c *inflightCounter) done() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n--
	if c.n == 0 && c.empty != nil {
		close(c.empty)
		c.empty = nil
	}
}

// wait blocks until no request is in flight and returns true. It returns false if ctx is done first.
func (c *inflightCounter) wait(ctx context.Context) bool {
	c.mu.Lock()
	if c.n == 0 {
		c.mu.Unlock()
		return true
	}
	if c.empty == nil {
		c.empty = make(chan struct{})
	}
	empty := c.empty
	c.mu.Unlock()
	select {
	case <-empty:
		return true
	case <-ctx.Done():
		return false
	}
}

func (c *inflightCounter) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.n
}
