package blobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// queueFactor is how many calls may wait per concurrency slot. A healthy store works off a burst, such as a hundred
// simultaneous pulls, well before clients time out; an unbounded queue would only consume memory.
const queueFactor = 16

// Limit returns a Store that allows at most calls (at least 1) concurrent calls to store and queues sixteen times as many
// (BLOB-5). A call fails with ErrUnavailable and ErrRefused if the queue is full or if it has been queued for longer than
// wait. A slow store therefore causes errors instead of a growing backlog.
//
// A stream holds its slot only until Open returns, so that slow clients cannot exhaust the slots. Listings, Presign and
// the methods of a Writer are not limited here; the driver limits them.
func Limit(store Store, calls int, wait time.Duration, w Watcher) Store {
	calls = max(calls, 1)
	return &limit{Store: store, slots: make(chan struct{}, calls), queue: make(chan struct{}, queueFactor*calls), wait: wait, watcher: w}
}

type limit struct {
	Store
	// slots holds a token for each call in flight, and queue a token for each waiting call.
	slots, queue chan struct{}
	wait         time.Duration
	watcher      Watcher
}

// errBusy is the cancellation cause that distinguishes the queue timeout from the caller's own deadline.
var errBusy = errors.New("too many calls in flight")

func (l *limit) acquire(ctx context.Context, op string) (release func(), err error) {
	release = func() { <-l.slots }
	select {
	case l.slots <- struct{}{}:
		return release, nil
	default:
	}
	select {
	case l.queue <- struct{}{}:
		defer func() { <-l.queue }()
	default:
		return nil, l.reject(op, fmt.Sprintf("and %d are waiting", cap(l.queue)))
	}
	ctx, cancel := context.WithTimeoutCause(ctx, l.wait, errBusy)
	defer cancel()
	select {
	case l.slots <- struct{}{}:
		return release, nil
	case <-ctx.Done():
		if cause := context.Cause(ctx); errors.Is(cause, errBusy) {
			return nil, l.reject(op, fmt.Sprintf("for %v", l.wait))
		}
		return nil, fmt.Errorf("%s: %w", op, context.Cause(ctx))
	}
}

func (l *limit) reject(op, detail string) error {
	l.watcher.Refused(RefusedBusy)
	return fmt.Errorf("%s: %w: %w %s (limit %d): %w", op, ErrRefused, errBusy, detail, cap(l.slots), ErrUnavailable)
}

func (l *limit) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	release, err := l.acquire(ctx, "open "+key)
	if err != nil {
		return nil, err
	}
	defer release()
	return l.Store.Open(ctx, key, offset, length)
}

func (l *limit) Stat(ctx context.Context, key string) (int64, error) {
	release, err := l.acquire(ctx, "stat "+key)
	if err != nil {
		return 0, err
	}
	defer release()
	return l.Store.Stat(ctx, key)
}

func (l *limit) Writer(ctx context.Context, a Attempt) (Writer, error) {
	release, err := l.acquire(ctx, "begin "+a.Key(0))
	if err != nil {
		return nil, err
	}
	defer release()
	return l.Store.Writer(ctx, a)
}

func (l *limit) Finish(ctx context.Context, attempt Name, p Progress) (Finished, error) {
	release, err := l.acquire(ctx, "finish "+attempt.Key(0))
	if err != nil {
		return Finished{}, err
	}
	defer release()
	return l.Store.Finish(ctx, attempt, p)
}

func (l *limit) AbortMultipart(ctx context.Context, key, id string) error {
	release, err := l.acquire(ctx, "abort "+key)
	if err != nil {
		return err
	}
	defer release()
	return l.Store.AbortMultipart(ctx, key, id)
}

func (l *limit) Delete(ctx context.Context, keys ...string) error {
	release, err := l.acquire(ctx, "delete")
	if err != nil {
		return err
	}
	defer release()
	return l.Store.Delete(ctx, keys...)
}
