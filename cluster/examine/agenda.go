package examine

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxNoted bounds each list of images, maxSweeps that of repositories. What does not fit is found by a sweep of everything,
	// after overflowPause at the earliest.
	maxNoted, maxSweeps, overflowPause = 50_000, 1000, 10 * time.Minute
	// An image that fails is tried after a second, then twice as late each time up to retryMost, or retryWanted if a move waits.
	retryMost, retryWanted = 5 * time.Minute, 4 * time.Second
	// warnEvery bounds the warnings about a store that fails for many images.
	warnEvery = time.Minute
)

// agenda is what a term has still to do. Safe for concurrent use.
type agenda struct {
	wake chan struct{}

	// mu guards the rest.
	mu sync.Mutex
	// queue has the images that are due, each once: those of queued.
	queue  []image
	queued map[image]bool
	// later has those that will be, none of them before soonest. Zero times are never.
	later            map[image]time.Time
	soonest, sweepAt time.Time
	failing          map[image]failure
	warned           time.Time
	// current is under way, and repositories wait for theirs.
	current      *sweep
	repositories []string
}

type failure struct {
	at    time.Time
	pause time.Duration
}

func newAgenda() *agenda {
	return &agenda{wake: make(chan struct{}, 1), queued: map[image]bool{}, later: map[image]time.Time{}, failing: map[image]failure{}}
}

func (a *agenda) count() (waiting, failing int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.queue), len(a.failing)
}

// wait returns when there may be work, or ctx ends.
func (a *agenda) wait(ctx context.Context) {
	select {
	case <-a.wake:
	case <-ctx.Done():
	}
}

func (a *agenda) ring() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

func (a *agenda) add(i image) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.enqueue(i)
}

func (a *agenda) enqueue(i image) {
	if len(a.queue) >= maxNoted {
		a.overflow(time.Now())
	} else if !a.queued[i] {
		a.queue, a.queued[i] = append(a.queue, i), true
		a.ring()
	}
}

func (a *agenda) next() (i image, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if ok = len(a.queue) > 0; ok {
		i, a.queue = a.queue[0], a.queue[1:]
		delete(a.queued, i)
	}
	return i, ok
}

// done notes that the verdict on an image holds until then; zero: for ever.
func (a *agenda) done(i image, until time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.failing, i)
	if delete(a.later, i); !until.IsZero() {
		a.postpone(i, until)
	}
}

// fail has an image tried again, and says whether that is worth a warning.
func (a *agenda) fail(i image) (warn bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	before, again := a.failing[i]
	f := failure{now, min(max(2*before.pause, time.Second), retryMost)}
	if again || len(a.failing) < maxNoted {
		a.failing[i] = f
	}
	if a.queued[i] { // by an event that came meanwhile: it would hold up the others again
		a.queue = slices.DeleteFunc(a.queue, func(other image) bool { return other == i })
		delete(a.queued, i)
	}
	a.postpone(i, now.Add(f.pause))
	if warn = !again && now.Sub(a.warned) >= warnEvery; warn {
		a.warned = now
	}
	return warn
}

// wish is an image that a move waits for, and when its last examination failed; zero if it did not.
type wish struct {
	image
	failed time.Time
}

// order puts those that have failed last, each in its turn, and leaves out those that just did.
func (a *agenda) order(wanted []*metav1.Wanted) (all []wish) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, w := range wanted {
		i := image{w.GetRepository(), meta.Digest(w.GetDigest())}
		if f := a.failing[i]; time.Since(f.at) >= min(f.pause, retryWanted) {
			all = append(all, wish{i, f.at})
		}
	}
	slices.SortStableFunc(all, func(x, y wish) int { return x.failed.Compare(y.failed) })
	return all
}

// postpone always finds room for an image that fails, which must leave that list some day.
func (a *agenda) postpone(i image, until time.Time) {
	if _, failing := a.failing[i]; !failing && len(a.later) >= maxNoted {
		a.overflow(until)
		return
	}
	a.later[i], a.soonest = until, earlier(a.soonest, until)
}

func (a *agenda) overflow(due time.Time) {
	if least := time.Now().Add(overflowPause); due.Before(least) {
		due = least
	}
	a.sweepAt = earlier(a.sweepAt, due)
}

// earlier takes a zero first time for never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

// ripen queues what has become due.
func (a *agenda) ripen(now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.sweepAt.IsZero() && !now.Before(a.sweepAt) && a.current == nil {
		a.sweepAll()
	}
	if a.soonest.IsZero() || now.Before(a.soonest) {
		return
	}
	a.soonest = time.Time{}
	for i, at := range a.later {
		if now.Before(at) || len(a.queue) >= maxNoted {
			a.soonest = earlier(a.soonest, at)
		} else {
			delete(a.later, i)
			a.enqueue(i)
		}
	}
}

// sweep asks for a look at a repository, or at everything, which then begins anew.
func (a *agenda) sweep(repository string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case repository == everything:
		a.sweepAll()
	case len(a.repositories) >= maxSweeps:
		a.overflow(time.Now())
	case !slices.Contains(a.repositories, repository):
		a.repositories = append(a.repositories, repository)
		a.ring()
	}
}

func (a *agenda) sweepAll() {
	a.current, a.repositories, a.sweepAt = &sweep{all: true}, nil, time.Time{}
	a.ring()
}

// sweeping answers the sweep to go on with, or nil.
func (a *agenda) sweeping() *sweep {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.current == nil && len(a.repositories) > 0 {
		a.current, a.repositories = &sweep{repository: a.repositories[0]}, a.repositories[1:]
	}
	return a.current
}

func (a *agenda) swept(s *sweep) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.current == s {
		a.current = nil
	}
}
