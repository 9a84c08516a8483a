package agent

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

// windowBytes is the size of a window. It is a multiple of two chunks of any size.
const windowBytes = 32 << 20

var (
	errNotInWindow = errors.New("the chunk is no longer in memory")
	errNotYet      = errors.New("the chunk has not arrived yet")
)

// window holds the latest chunks of a download in memory. The stripes are written independently, so that a child need not wait
// for the stripe that it gets elsewhere. A writer blocks instead of replacing a chunk that a cursor has yet to read. It is safe for
// concurrent use.
type window struct {
	// first is the first chunk of the download, and size the number of chunks that the window holds.
	first, size int64

	mu sync.Mutex // guards the fields below and the cursors
	// frames holds chunk i at i % size. It is nil once released.
	frames []grant.Frame
	// next is the next chunk of each stripe.
	next    [grant.Stripes]int64
	cursors map[*cursor]struct{}
	// No chunk is replaced before holdUntil.
	holdUntil time.Time
	// err is the reason why no more chunks will arrive, if the download has failed.
	err error
	// changed is closed at the next change. It is nil if there are no waiters.
	changed chan struct{}
}

// cursor is the position of a reader for which the window keeps chunks.
type cursor struct {
	at int64
	// local is true for the cache and the container runtime, and false for a child.
	local bool
}

func newWindow(layer grant.Layer, first int64) *window {
	w := &window{first: first, size: windowBytes / layer.ChunkSize(), cursors: map[*cursor]struct{}{}}
	w.frames = make([]grant.Frame, w.size)
	w.next[first%grant.Stripes], w.next[(first+1)%grant.Stripes] = first, first+1
	return w
}

// update changes the window and wakes its waiters.
func (w *window) update(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
	w.notify()
}

func (w *window) notify() {
	if w.changed != nil {
		close(w.changed)
		w.changed = nil
	}
}

// await releases the lock until the window changes, timeout fires or ctx is done. It returns false after a timeout.
func (w *window) await(ctx context.Context, timeout <-chan time.Time) bool {
	if w.changed == nil {
		w.changed = make(chan struct{})
	}
	changed := w.changed
	w.mu.Unlock()
	defer w.mu.Lock()
	select {
	case <-timeout:
		return false
	case <-changed:
	case <-ctx.Done():
	}
	return true
}

func (w *window) isPast(i int64) bool {
	return w.frames == nil || i < w.first || i < w.next[i%grant.Stripes]-w.size
}

func (w *window) nextOf(stripe int) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.next[stripe]
}

// addCursor keeps the chunks from i on, or returns nil if that is too late.
func (w *window) addCursor(i int64, local bool) (c *cursor) {
	w.update(func() {
		if !w.isPast(i) && (!local || !w.isPast(i+1)) && w.err == nil {
			c = &cursor{i, local}
			w.cursors[c] = struct{}{}
		}
	})
	return c
}

func (w *window) removeCursor(c *cursor) { w.update(func() { delete(w.cursors, c) }) }

// get waits for chunk i, and moves c to it unless c is nil. It returns errNotYet if timeout fires first.
func (w *window) get(ctx context.Context, c *cursor, i int64, timeout <-chan time.Time) (grant.Frame, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c != nil && c.at != i {
		c.at = i
		w.notify()
	}
	for {
		switch {
		case w.isPast(i):
			return nil, errNotInWindow
		case i < w.next[i%grant.Stripes]:
			return w.frames[i%w.size], nil
		case w.err != nil:
			return nil, w.err
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case !w.await(ctx, timeout):
			return nil, errNotYet
		}
	}
}

// put adds the next chunk of a stripe. It returns how long it has waited because this host was slow to consume chunks.
func (w *window) put(ctx context.Context, i int64, f grant.Frame) (consuming time.Duration, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for replaced := i - w.size; replaced >= w.first && ctx.Err() == nil; {
		needed, byLocal := w.needs(replaced, i)
		var timeout <-chan time.Time
		if hold := time.Until(w.holdUntil); hold > 0 {
			timeout = time.After(hold)
		} else if !needed {
			break
		}
		began := time.Now()
		w.await(ctx, timeout)
		if byLocal {
			consuming += time.Since(began)
		}
	}
	if ctx.Err() != nil {
		return consuming, context.Cause(ctx)
	}
	w.frames[i%w.size], w.next[i%grant.Stripes] = f, i+grant.Stripes
	w.notify()
	return consuming, nil
}

// needs reports whether a cursor has yet to read the chunk that chunk i would replace, and whether that is a local cursor
// for which the other stripe is not missing either.
func (w *window) needs(replaced, i int64) (needed, byLocal bool) {
	for c := range w.cursors {
		if c.at <= replaced && (c.local || c.at%grant.Stripes == i%grant.Stripes) {
			needed = true
			byLocal = byLocal || (c.local && w.next[(i+1)%grant.Stripes] > replaced+w.size/2)
		}
	}
	return needed, byLocal
}
