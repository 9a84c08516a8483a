package mirror

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// sizeRatio is how many times larger than a blob another blob must be, so that the smaller one does not wait for it.
	// Blobs below minBlobSize count as equal.
	sizeRatio, minBlobSize = 4, 4 << 10
	// slowAfter is the time after which a request or a blob counts as slow.
	slowAfter = time.Second
)

// gate limits concurrent requests or blob transfers, so that large and slow ones do not delay the others (MIRROR-2). An
// operation may start while fewer than concurrency operations compete with it. Much larger operations do not compete, nor
// do slow operations in other repositories. A gate is safe for concurrent use.
type gate struct {
	// limit is the number of operations of a similar or smaller size, including slow ones, at which an operation waits.
	limit int

	mu sync.Mutex // guards the fields below
	// waiters is sorted by priority.
	holders, waiters []*ticket
	released         time.Time
}

// ticket is one operation at a gate.
type ticket struct {
	attempt *attempt
	size    int64
	since   time.Time
	granted chan struct{}
}

// acquire waits until an operation of the attempt may start. size is 0 for a request.
func (g *gate) acquire(ctx context.Context, a *attempt, size int64) (release func(), err error) {
	return g.wait(ctx, g.join(a, size))
}

// join queues an operation. The caller must call wait.
func (g *gate) join(a *attempt, size int64) *ticket {
	t := &ticket{attempt: a, size: max(size, minBlobSize), granted: make(chan struct{})}
	g.update(func() {
		i, _ := slices.BinarySearchFunc(g.waiters, a, func(w *ticket, a *attempt) int {
			return cmp.Or(cmp.Compare(w.attempt.lane, a.lane), cmp.Compare(w.attempt.order, a.order), -1)
		})
		g.waiters = slices.Insert(g.waiters, i, t)
	})
	return t
}

// wait waits until a queued operation may start.
func (g *gate) wait(ctx context.Context, t *ticket) (release func(), err error) {
	release = func() {
		g.update(func() {
			isThis := func(other *ticket) bool { return other == t }
			g.holders, g.waiters, g.released = slices.DeleteFunc(g.holders, isThis), slices.DeleteFunc(g.waiters, isThis), time.Now()
		})
	}
	select {
	case <-t.granted:
		return release, nil
	case <-ctx.Done():
		release()
		return nil, context.Cause(ctx)
	}
}

// update calls change with the lock held, and then starts the operations that may start.
func (g *gate) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	now := time.Now()
	g.waiters = slices.DeleteFunc(g.waiters, func(t *ticket) bool {
		if !g.admits(t, now) {
			return false
		}
		t.since, g.holders = now, append(g.holders, t)
		close(t.granted)
		return true
	})
}

func (g *gate) admits(t *ticket, now time.Time) bool {
	similar, competing := 0, 0
	for _, h := range g.holders {
		if h.size/sizeRatio > t.size {
			continue
		}
		similar++
		if h.attempt.key.repository == t.attempt.key.repository || now.Sub(h.since) < slowAfter {
			competing++
		}
	}
	return similar < g.limit && competing < concurrency
}

// reconsider starts the operations that waited only for operations that have become slow.
func (g *gate) reconsider() { g.update(func() {}) }

// idle reports whether the gate has been unused for slowAfter.
func (g *gate) idle() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.holders) == 0 && time.Since(g.released) >= slowAfter
}
