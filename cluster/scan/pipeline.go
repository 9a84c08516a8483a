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
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

const (
	// checkAttempts is the number of consecutive failed health checks after which a scanner counts as down. Tag updates
	// then do not wait for its reports.
	checkAttempts = 3
	// recheckDelay is the first delay before a scanner that is down is checked again. It doubles up to Scanner.Check.
	recheckDelay = 2 * time.Second
	// A scanner whose health check takes longer than checkStallTime also counts as down until it responds, because Trivy
	// scans nothing while it waits for a database.
	checkStallTime = 2 * time.Minute
	// maxClockSkew is how far in the future a database date may be. A later date is ignored, because the database would
	// never become old.
	maxClockSkew = 24 * time.Hour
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
	priorityWanted    job.Priority = iota // a tag update is waiting for the report
	priorityPushed                        // the image or one of its attachments has just changed, or a user has requested its scan
	priorityRequested                     // a user has requested the scan of a repository or project
	priorityRescan                        // rescans and retries
	numPriorities
)

// pipeline holds the queue, the workers and the health of one scanner during one term.
type pipeline struct {
	*Config
	Scanner
	driver driver
	queue  *job.Queue[workItem]
	// health is nil until the first health check ends. reportedDatabase is the database date in the last report, in Unix
	// nanoseconds.
	health           atomic.Pointer[scannerHealth]
	reportedDatabase atomic.Int64
	// checkNow requests an immediate health check, and sweepNow a sweep. Both have a buffer of one.
	checkNow, sweepNow chan struct{}
	// vexIndex finds the items that a deleted VEX document applied to, because a deletion event does not name the
	// subject.
	vexIndex  vexIndex
	failures  failureTracker
	refresher refresher
	requested requestedItems
	progress  map[requestKey]*requestProgress
}

// scannerHealth is the result of a scanner's last health check.
type scannerHealth struct {
	scannerInfo
	// downReason is empty if the scanner is up. While it is down, scannerInfo keeps its last value. since is when it came
	// up.
	downReason string
	since      time.Time
}

func newPipeline(c *Config, s Scanner, d driver) *pipeline {
	queue := job.NewQueue(job.QueueConfig[workItem]{
		Priorities: numPriorities, Limit: maxQueue, Conflict: func(a, b workItem) bool { return a.digest == b.digest },
	})
	return &pipeline{
		Config: c, Scanner: s, driver: d, queue: queue, checkNow: make(chan struct{}, 1), sweepNow: make(chan struct{}, 1),
		progress: map[requestKey]*requestProgress{},
	}
}

func (p *pipeline) covers(repository string) bool {
	return len(p.Repositories) == 0 || policy.Covers(p.Repositories, repository)
}

func (p *pipeline) database(h *scannerHealth) time.Time {
	if reported := p.reportedDatabase.Load(); h.database.IsZero() && reported != 0 {
		return time.Unix(0, reported)
	}
	return h.database
}

func plausibleDate(database time.Time) time.Time {
	if database.Unix() <= 0 || time.Until(database) > maxClockSkew {
		return time.Time{}
	}
	return database
}

// part returns the context through which one activity of the pipeline reports its health.
func (p *pipeline) part(ctx context.Context, activity string) context.Context {
	return health.Part(ctx, "scanner "+p.Name+", "+activity)
}

func (p *pipeline) run(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()
	for i := range p.Concurrency {
		workerCtx := p.part(ctx, fmt.Sprint("worker ", i+1))
		all.Go(func() { p.runWorker(workerCtx, i == 0 && p.Concurrency > 1) })
	}
	all.Go(func() { p.runSweeps(p.part(ctx, "rescans")) })
	backoff := job.Backoff{Initial: recheckDelay, Max: p.Check}
	for next := backoff.Next(0); ctx.Err() == nil; {
		pause := next
		next = backoff.Next(next)
		if p.checkHealth(ctx) {
			pause, next = p.Check, backoff.Next(0)
			p.refreshDatabase()
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		case <-p.checkNow:
		}
	}
}

// checkHealth updates the scanner's health and reports whether it is up.
func (p *pipeline) checkHealth(ctx context.Context) (up bool) {
	checkCtx, cancel := context.WithTimeout(ctx, p.Timeout)
	var watchdog sync.WaitGroup
	watchdog.Go(func() {
		if pace.Sleep(checkCtx, checkStallTime) {
			p.updateHealth(scannerInfo{}, fmt.Errorf("it has not reported its status for %v: it may be waiting for its database",
				checkStallTime))
		}
	})
	info, err := p.driver.info(checkCtx)
	for try := 1; err != nil && try < checkAttempts && pace.Sleep(checkCtx, time.Second); try++ {
		info, err = p.driver.info(checkCtx)
	}
	cancel()
	watchdog.Wait()
	if ctx.Err() != nil {
		return false
	}
	p.updateHealth(info, err)
	return err == nil
}

// updateHealth stores the result of a health check. It requests a sweep if the scanner has come up or has a newer
// database. Calls must not overlap.
func (p *pipeline) updateHealth(info scannerInfo, err error) {
	previous, current := p.health.Load(), scannerHealth{}
	if previous != nil {
		current = *previous
	}
	if err != nil {
		if current.downReason == "" {
			p.Log.Warn("a scanner is down: tags are updated without its reports", "scanner", p.Name, "error", redact(err, p.secrets()))
			// Keep the first error: later ones may differ by a port or a time, and each would cause a write.
			current.downReason = redact(err, p.secrets())
		}
	} else {
		if previous == nil || previous.downReason != "" {
			p.Log.Info("a scanner is up", "scanner", p.Name)
			current.since = time.Now()
		}
		if info.warning != "" && info.warning != current.warning {
			p.Log.Warn("a scanner is degraded", "scanner", p.Name, "error", info.warning)
		}
		info.database = plausibleDate(info.database)
		current.scannerInfo, current.downReason = info, ""
	}
	p.health.Store(&current)
	if err == nil && (previous == nil || previous.downReason != "" || current.database.After(previous.database)) {
		pace.Signal(p.sweepNow)
	}
	p.queue.Wake()
}

// runWorker processes items until ctx is done. A reserved worker takes neither rescans nor the images of a large request (SCAN-2).
func (p *pipeline) runWorker(ctx context.Context, reserved bool) {
	limit := func() job.Priority {
		switch h := p.health.Load(); {
		case h == nil:
			return 0
		case h.downReason != "":
			return priorityWanted + 1 // waiting tag updates get a failed report; other items stay queued
		case reserved:
			return priorityRequested
		}
		return numPriorities
	}
	for ctx.Err() == nil {
		item, priority, wait := p.queue.Take(limit)
		if wait != nil {
			select {
			case <-wait:
			case <-ctx.Done():
			}
			continue
		}
		health.Allow(ctx, 3*p.Timeout) // for fetching the layers, the scan, and reading the attachments
		err := p.process(ctx, item, priority)
		health.Schedule(ctx, time.Time{}, time.Time{})
		health.Done(p.part(ctx, "reports"), err, time.Time{}) // shared, because another worker may retry the item
		if err != nil && ctx.Err() == nil {
			p.Log.Warn("failed to write a scan report; retrying",
				"scanner", p.Name, "repository", item.repository, "digest", item.digest.String(), "error", err)
			p.queue.Schedule(item, time.Now().Add(retryDelay))
		}
		p.queue.Done(item)
	}
}
