package examine

import (
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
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
	queue *job.Queue[image]

	// mu guards the rest.
	mu sync.Mutex
	// sweepAt is zero unless the queue has overflowed.
	sweepAt time.Time
	failing map[image]failure
	warned  time.Time
	// current is under way, and repositories wait for theirs.
	current      *sweep
	repositories []string
}

type failure struct {
	at    time.Time
	pause time.Duration
}

func newAgenda() *agenda {
	return &agenda{queue: job.NewQueue(job.QueueConfig[image]{Priorities: 1, Limit: maxNoted}), failing: map[image]failure{}}
}

func (a *agenda) count() (waiting, failing int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.queue.Len(), len(a.failing)
}

func (a *agenda) add(i image) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.queue.Add(i, 0) {
		a.overflow(time.Now())
	}
}

// next returns the next image, or a channel that is closed when an image or a sweep may have been added.
func (a *agenda) next() (i image, wait <-chan struct{}) {
	i, _, wait = a.queue.Take(func() job.Priority { return 1 })
	return i, wait
}

// done notes that the verdict on an image holds until then; zero: for ever.
func (a *agenda) done(i image, until time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.failing, i)
	if a.queue.Unschedule(i); !until.IsZero() {
		a.postpone(i, until)
	}
}

// fail has an image tried again, and says whether that is worth a warning.
func (a *agenda) fail(i image) (warn bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	before, again := a.failing[i]
	f := failure{now, job.Backoff{Initial: time.Second, Max: retryMost}.Next(before.pause)}
	if again || len(a.failing) < maxNoted {
		a.failing[i] = f
	}
	a.queue.Remove(i) // an event may have queued it meanwhile, and it would delay the others again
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
	if _, failing := a.failing[i]; failing {
		a.queue.ForceSchedule(i, until)
	} else if !a.queue.Schedule(i, until) {
		a.overflow(until)
	}
}

func (a *agenda) overflow(due time.Time) {
	if least := time.Now().Add(overflowPause); due.Before(least) {
		due = least
	}
	if a.sweepAt.IsZero() || due.Before(a.sweepAt) {
		a.sweepAt = due
	}
}

// ripen queues what has become due.
func (a *agenda) ripen(now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.sweepAt.IsZero() && !now.Before(a.sweepAt) && a.current == nil {
		a.sweepAll()
	}
	a.queue.PromoteDue(now)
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
		a.queue.Wake()
	}
}

func (a *agenda) sweepAll() {
	a.current, a.repositories, a.sweepAt = &sweep{all: true}, nil, time.Time{}
	a.queue.Wake()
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
