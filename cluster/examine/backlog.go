package examine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxTracked limits each set of images, and maxSweeps the repositories that wait for a sweep. After an overflow, a
	// full sweep finds the dropped work, but no sooner than overflowDelay later.
	maxTracked, maxSweeps, overflowDelay = 50_000, 1000, 10 * time.Minute
	// The retry delay of an image doubles from one second to maxRetryDelay, or to maxUrgentRetryDelay if a tag update is
	// waiting.
	maxRetryDelay, maxUrgentRetryDelay = 5 * time.Minute, 4 * time.Second
	// warnInterval rate-limits warnings, because a store failure affects many images.
	warnInterval = time.Minute
)

// backlog holds the pending work of a term: images to verify, retries and sweeps. It is safe for concurrent use.
type backlog struct {
	queue *job.Queue[image]

	// mu guards the fields below.
	mu sync.Mutex
	// sweepAt is when the full sweep after an overflow is due. It is zero if nothing has overflowed.
	sweepAt time.Time
	failing map[image]failure
	warned  time.Time
	// current is the sweep in progress. repositories are waiting for a sweep.
	current      *sweep
	repositories []string
}

type failure struct {
	at    time.Time
	delay time.Duration
	err   error
}

func newBacklog() *backlog {
	return &backlog{queue: job.NewQueue(job.QueueConfig[image]{Priorities: 1, Limit: maxTracked}), failing: map[image]failure{}}
}

func (b *backlog) count() (waiting, failing int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queue.Len(), len(b.failing)
}

// check returns an error if the verification of an image has failed repeatedly. An invalid signature is a result, not a failure.
func (b *backlog) check(context.Context) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	var count int
	var example image
	for i, f := range b.failing {
		first := f.delay <= time.Second
		incomplete := meta.KindOf(f.err) == metav1.Kind_KIND_UNKNOWN || errors.Is(f.err, errPartial) // a push may omit a layer
		if first || incomplete {
			continue
		}
		count++
		if count == 1 || i.digest < example.digest {
			example = i
		}
	}
	if count == 0 {
		return nil
	}
	return fmt.Errorf("images whose signatures cannot be verified: %d, such as %s@%s: %w",
		count, example.repository, example.digest, b.failing[example].err)
}

func (b *backlog) add(i image) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.queue.Add(i, 0) {
		b.overflow(time.Now())
	}
}

// next returns the next image, or a channel that is closed when an image or a sweep may have been added.
func (b *backlog) next() (i image, wait <-chan struct{}) {
	i, _, wait = b.queue.Take(func() job.Priority { return 1 })
	return i, wait
}

// done records that an image's result is valid until the given time, and schedules it for then. The zero time means
// forever.
func (b *backlog) done(i image, until time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.failing, i)
	b.queue.Unschedule(i)
	if !until.IsZero() {
		b.schedule(i, until)
	}
}

// fail schedules a retry for an image and reports whether the failure should be logged.
func (b *backlog) fail(i image, err error) (warn bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	before, failedBefore := b.failing[i]
	f := failure{now, job.Backoff{Initial: time.Second, Max: maxRetryDelay}.Next(before.delay), err}
	if failedBefore || len(b.failing) < maxTracked {
		b.failing[i] = f
	}
	b.queue.Remove(i) // an event may have queued it meanwhile, and it would delay the others again
	b.schedule(i, now.Add(f.delay))
	warn = !failedBefore && now.Sub(b.warned) >= warnInterval
	if warn {
		b.warned = now
	}
	return warn
}

// urgentImage is an image that a tag update is waiting for. failed is the time of its last failed verification, or zero.
type urgentImage struct {
	image
	failed time.Time
	// turn is the number of older requests of the same project.
	turn int
}

// orderUrgent returns the wanted images whose retry delay has passed. Projects take turns. Images that have failed come
// last, the oldest failure first.
func (b *backlog) orderUrgent(wanted []*metav1.Wanted) (all []urgentImage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	turns := map[string]int{}
	for _, w := range wanted {
		i := image{w.GetRepository(), meta.Digest(w.GetDigest()), w.GetProject()}
		project := cmp.Or(i.target, meta.ProjectOf(i.repository))
		if f := b.failing[i]; time.Since(f.at) >= min(f.delay, maxUrgentRetryDelay) {
			all = append(all, urgentImage{i, f.at, turns[project]})
		}
		turns[project]++
	}
	slices.SortStableFunc(all, func(x, y urgentImage) int { return cmp.Or(x.failed.Compare(y.failed), cmp.Compare(x.turn, y.turn)) })
	return all
}

// schedule queues an image for a later time. A failing image is always accepted, because only a retry removes it from
// b.failing.
func (b *backlog) schedule(i image, until time.Time) {
	if _, failing := b.failing[i]; failing {
		b.queue.ForceSchedule(i, until)
	} else if !b.queue.Schedule(i, until) {
		b.overflow(until)
	}
}

func (b *backlog) overflow(due time.Time) {
	if earliest := time.Now().Add(overflowDelay); due.Before(earliest) {
		due = earliest
	}
	if b.sweepAt.IsZero() || due.Before(b.sweepAt) {
		b.sweepAt = due
	}
}

// promoteDue queues the images and starts the full sweep whose time has come.
func (b *backlog) promoteDue(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.sweepAt.IsZero() && !now.Before(b.sweepAt) && b.current == nil {
		b.sweepAll()
	}
	b.queue.PromoteDue(now)
}

// requestSweep requests a sweep of one repository, or of a project given as PROJECT/**. For allRepositories, it restarts the full sweep.
func (b *backlog) requestSweep(repository string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case repository == allRepositories:
		b.sweepAll()
	case len(b.repositories) >= maxSweeps:
		b.overflow(time.Now())
	case !slices.Contains(b.repositories, repository):
		b.repositories = append(b.repositories, repository)
		b.queue.Wake()
	}
}

func (b *backlog) sweepAll() {
	b.current, b.repositories, b.sweepAt = &sweep{several: true}, nil, time.Time{}
	b.queue.Wake()
}

// currentSweep returns the sweep to continue, or nil if there is none.
func (b *backlog) currentSweep() *sweep {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.current == nil && len(b.repositories) > 0 {
		b.current, b.repositories = newSweep(b.repositories[0]), b.repositories[1:]
	}
	return b.current
}

func (b *backlog) finishSweep(s *sweep) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.current == s {
		b.current = nil
	}
}
