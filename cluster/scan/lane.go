package scan

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

const (
	// askTries is how often in a row a scanner fails to say how it is before it counts as down: gates do not wait for it then.
	askTries = 3
	// askSoon is the first pause after that; it doubles up to Scanner.Check.
	askSoon = 2 * time.Second
	// askPatience is after how long a scanner that has not said how it is counts as down too, until it does. Trivy scans nothing
	// while it waits for a database.
	askPatience = 2 * time.Minute
	// clockSlack is how far ahead the date of a database may be. One beyond it would never grow old, and is not believed.
	clockSlack = 24 * time.Hour
)

// maxQueue limits the queued items of each priority, and the scheduled retries. A sweep finds the items that did not fit.
const maxQueue = 10_000

// workItem identifies a single-platform manifest, and a repository that contains it.
type workItem struct {
	repository string
	digest     meta.Digest
}

// The priorities of work items, most urgent first.
const (
	wanted job.Priority = iota // a tag update is waiting for the report
	pushed                     // the image or one of its attachments has just changed
	again                      // rescans and retries
	urgencies
)

// lane is the work of one scanner in one term.
type lane struct {
	*Config
	Scanner
	driver driver
	queue  *job.Queue[workItem]
	// health is nil until the scanner was asked. reported is the date of the database in its last report, in Unix nanoseconds.
	health   atomic.Pointer[health]
	reported atomic.Int64
	// doubt has the scanner asked at once, and unswept asks for a sweep. Each has room for one.
	doubt, unswept chan struct{}
	// vouched has, by the manifest of a VEX statement, the jobs that it is about: the event of a deletion names no subject.
	vouched   vouched
	failures  failures
	refresher refresher
}

// health is what was last heard of a scanner.
type health struct {
	about
	// trouble is why it is down; about is then what it said before. since is when it came up.
	trouble string
	since   time.Time
}

func newLane(c *Config, s Scanner, d driver) *lane {
	queue := job.NewQueue(job.QueueConfig[workItem]{
		Priorities: urgencies, Limit: maxQueue, Conflict: func(a, b workItem) bool { return a.digest == b.digest },
	})
	return &lane{Config: c, Scanner: s, driver: d, queue: queue, doubt: make(chan struct{}, 1), unswept: make(chan struct{}, 1)}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (l *lane) covers(repository string) bool {
	return len(l.Repositories) == 0 || policy.Covers(l.Repositories, repository)
}

func (l *lane) database(h *health) time.Time {
	if reported := l.reported.Load(); h.database.IsZero() && reported != 0 {
		return time.Unix(0, reported)
	}
	return h.database
}

func believable(database time.Time) time.Time {
	if database.Unix() <= 0 || time.Until(database) > clockSlack {
		return time.Time{}
	}
	return database
}

func (l *lane) run(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()
	for i := range l.Concurrency {
		all.Go(func() { l.work(ctx, i == 0 && l.Concurrency > 1) })
	}
	all.Go(func() { l.sweeps(ctx) })
	backoff := job.Backoff{Initial: askSoon, Max: l.Check}
	for next := backoff.Next(0); ctx.Err() == nil; {
		pause := next
		if next = backoff.Next(next); l.ask(ctx) {
			pause, next = l.Check, backoff.Next(0)
			l.refreshDatabase()
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		case <-l.doubt:
		}
	}
}

// ask finds out whether the scanner is up.
func (l *lane) ask(ctx context.Context) (up bool) {
	asking, cancel := context.WithTimeout(ctx, l.Timeout)
	var patience sync.WaitGroup
	patience.Go(func() {
		if pace.Sleep(asking, askPatience) {
			l.hear(about{}, fmt.Errorf("it has not reported its status for %v: it may be waiting for its database", askPatience))
		}
	})
	is, err := l.driver.about(asking)
	for try := 1; err != nil && try < askTries && pace.Sleep(asking, time.Second); try++ {
		is, err = l.driver.about(asking)
	}
	cancel()
	patience.Wait()
	if ctx.Err() != nil {
		return false
	}
	l.hear(is, err)
	return err == nil
}

// hear notes how the scanner is, and has images in use scanned again if its database is newer. Calls must not overlap.
func (l *lane) hear(is about, err error) {
	was, now := l.health.Load(), health{}
	if was != nil {
		now = *was
	}
	if err != nil {
		if now.trouble == "" {
			l.Log.Warn("a scanner is down: tags are updated without its reports", "scanner", l.Name, "error", hide(err, l.secrets()))
			now.trouble = hide(err, l.secrets()) // later ones may differ by a port or a time, and each would be a write
		}
	} else {
		if was == nil || was.trouble != "" {
			l.Log.Info("a scanner is up", "scanner", l.Name)
			now.since = time.Now()
		}
		if is.warning != "" && is.warning != now.warning {
			l.Log.Warn("a scanner is degraded", "scanner", l.Name, "error", is.warning)
		}
		is.database = believable(is.database)
		now.about, now.trouble = is, ""
	}
	l.health.Store(&now)
	if err == nil && (was == nil || was.trouble != "" || now.database.After(was.database)) {
		signal(l.unswept)
	}
	l.queue.Wake()
}

// work does jobs until ctx ends. A reserved worker leaves old images to the others (SCAN-2).
func (l *lane) work(ctx context.Context, reserved bool) {
	limit := func() job.Priority {
		switch h := l.health.Load(); {
		case h == nil:
			return 0
		case h.trouble != "":
			return wanted + 1 // they are told so; the others keep their place
		case reserved:
			return again
		}
		return urgencies
	}
	for ctx.Err() == nil {
		j, u, wait := l.queue.Take(limit)
		if wait != nil {
			select {
			case <-wait:
			case <-ctx.Done():
			}
			continue
		}
		if err := l.do(ctx, j, u); err != nil && ctx.Err() == nil {
			l.Log.Warn("failed to write a scan report; retrying", "scanner", l.Name, "repository", j.repository, "digest", j.digest.String(), "error", err)
			l.queue.Schedule(j, time.Now().Add(firstRetry))
		}
		l.queue.Done(j)
	}
}
