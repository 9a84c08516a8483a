package budget

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// Allowance is the part of each reservation that its pool does not count, in bytes. The memory of a connection includes it.
	Allowance = 128 << 10
	// RetryAfter is the value of the Retry-After header for ErrExhausted.
	RetryAfter = "2"
	// maxWait limits the total wait of a reservation. A request with several reservations can wait that long for each.
	maxWait = 10 * time.Second
	// maxWaiting limits the queue of a pool.
	maxWaiting = 1024
)

// ErrExhausted means that a request did not get its memory in time. Handlers respond with 429.
var ErrExhausted error = exhaustedError{}

type exhaustedError struct{}

func (e exhaustedError) Error() string    { return e.Unwrap().Error() }
func (exhaustedError) RetryAfter() string { return RetryAfter }

func (exhaustedError) Unwrap() error {
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE,
		"too many large requests: this node's memory budget for them is in use; retry the request")
}

// Pool is the memory for one kind of request. It is safe for concurrent use. A nil Pool has no limit.
type Pool struct {
	size int64

	mu       sync.Mutex // guards the fields below
	reserved int64
	queue    []*waiter
	rejected uint64
	// transfers holds the reads and writes in progress of the requests that have memory from the pool.
	transfers map[*transfer]bool
}

// waiter is a request that has held bytes of a pool, and needs more bytes in addition.
type waiter struct {
	held, more int64
	granted    chan struct{}
}

func newPool(size int64) *Pool { return &Pool{size: size, transfers: map[*transfer]bool{}} }

// acquire adds more bytes to a reservation of held bytes.
func (p *Pool) acquire(ctx context.Context, held, more int64, timeout time.Duration) error {
	w := &waiter{held: held, more: more, granted: make(chan struct{})}
	if p.enqueue(w) > maxWaiting {
		timeout = 0
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		select {
		case <-w.granted:
			return nil
		case <-time.After(time.Second):
			p.abortSlowTransfers()
		case <-limited.Done():
			if !p.dequeue(w) {
				return nil
			}
			p.abortSlowTransfers()
			if errors.Is(ctx.Err(), context.Canceled) {
				return ctx.Err()
			}
			return ErrExhausted
		}
	}
}

// enqueue adds w to the queue, grants it if possible, and returns the length of the queue.
func (p *Pool) enqueue(w *waiter) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.held > 0 {
		p.queue = slices.Insert(p.queue, 0, w)
	} else {
		p.queue = append(p.queue, w)
	}
	p.grant()
	return len(p.queue)
}

// dequeue rejects w. It returns false if w has been granted.
func (p *Pool) dequeue(w *waiter) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.queue, w)
	if i < 0 {
		return false
	}
	p.queue = slices.Delete(p.queue, i, i+1)
	p.rejected++
	return true
}

// adjust changes the reserved bytes without waiting.
func (p *Pool) adjust(change int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reserved += change
	p.grant()
}

// grant gives memory to each waiter that may grow. The caller must hold mu.
func (p *Pool) grant() {
	remaining := p.queue[:0]
	for _, w := range p.queue {
		if p.reserved-w.held >= p.size {
			remaining = append(remaining, w)
			continue
		}
		p.reserved += w.more
		close(w.granted)
	}
	p.queue = remaining
}

func (p *Pool) stats(name string) Stats {
	if p == nil {
		return Stats{Pool: name}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return Stats{Pool: name, Size: p.size, Reserved: p.reserved, Waiting: len(p.queue), Rejected: p.rejected}
}
