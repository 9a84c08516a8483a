package mirror

import (
	"context"
	"sync/atomic"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// attempt is one execution of a task, in its own goroutine. It holds a slot only during a request or the transfer of a
// blob. While it waits for a slot, for content that another attempt is copying, or for a retry, it delays no other task.
type attempt struct {
	demand
	key taskKey
	// project identifies the task's project on both sides.
	project         string
	requests, blobs *gate
	quotas          *quotas
	// interrupted is done once the queue has called interrupt. That stops the wait for the first request and the copy of
	// content, but not the write of the tag, which could otherwise arrive after the write of the next attempt.
	interrupted context.Context
	interrupt   context.CancelFunc
	// begun is set before the attempt reads anything. firstSlot releases the slot that it began with, unless a request has
	// taken over that slot.
	begun     atomic.Bool
	firstSlot atomic.Pointer[func()]
	// signed means that an attachment arrived in the repository during the attempt. Only the queue uses it.
	signed bool
}

// outcome is the result of an attempt. outage is not nil if err affects the whole mirror.
type outcome struct {
	count       *metav1.MirrorCount
	err, outage error
}

type attemptKey struct{}

// attemptOf returns the attempt that ctx belongs to, or nil for a verification or a listing.
func attemptOf(ctx context.Context) *attempt {
	a, _ := ctx.Value(attemptKey{}).(*attempt)
	return a
}

// execute waits for its first slot before it reads the source, so that it copies a recent value of the tag.
func (a *attempt) execute(ctx context.Context, p *pair, first *ticket) (out outcome) {
	release, err := a.requests.wait(a.interrupted, first)
	if err != nil {
		return outcome{count: &metav1.MirrorCount{}, err: err}
	}
	a.begun.Store(true)
	a.firstSlot.Store(&release)
	defer a.releaseFirstSlot()
	ctx = context.WithValue(ctx, attemptKey{}, a)
	out.count, out.err = p.execute(ctx, a.task)
	if out.err != nil && a.interrupted.Err() == nil {
		out.outage = p.checkOutage(ctx, out.err)
	}
	return out
}

func (a *attempt) releaseFirstSlot() {
	if release := a.firstSlot.Swap(nil); release != nil {
		(*release)()
	}
}

// requestSlot waits until the attempt of ctx may send a request, and returns the function that releases the slot. It also
// returns when ctx is done, in which case the request fails.
func requestSlot(ctx context.Context) (release func()) {
	if a := attemptOf(ctx); a != nil {
		if first := a.firstSlot.Swap(nil); first != nil {
			return *first
		}
		if release, err := a.requests.acquire(ctx, a, 0); err == nil {
			return release
		}
	}
	return func() {}
}

// blobSlot waits until the attempt of ctx may transfer a blob. It implements transfer.Config.Admit. Only attempts transfer
// blobs.
func blobSlot(ctx context.Context, size int64) (release func(), err error) {
	a := attemptOf(ctx)
	if release, err = a.blobs.acquire(ctx, a, size); err != nil {
		return nil, err
	}
	if err := a.quotas.check(a); err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// interruptible returns the context for copying content, which also ends when the attempt of ctx is interrupted.
func interruptible(ctx context.Context) (_ context.Context, done func()) {
	a := attemptOf(ctx)
	if a == nil {
		return ctx, func() {}
	}
	a.releaseFirstSlot() // the copy may wait for another attempt before its first request
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(a.interrupted, cancel)
	if a.interrupted.Err() != nil { // AfterFunc is asynchronous
		cancel()
	}
	return ctx, func() { stop(); cancel() }
}
