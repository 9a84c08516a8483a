package scan

import (
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
)

// Harbor's adapter for Trivy downloads a database only during a scan, and images are scanned again only after the database has
// changed. While nothing is pushed, each would wait for the other. So one image is scanned again when the database is due (SCAN-9).

const (
	// The first such scan follows the last scan after refreshChecks times Scanner.Check. The pause doubles up to maxRefreshPause
	// while the database stays the same.
	refreshChecks, maxRefreshPause = 10, time.Hour
)

// refresher schedules the scans that make an adapter update its database. It is safe for concurrent use.
type refresher struct {
	mu sync.Mutex // guards the fields below
	// sample is an image in use that has a report. It is zero if none is known.
	sample workItem
	// forced is the item to scan although its report is current.
	forced workItem
	// last is the time of the last scan or request, and pause the time from then until the next request.
	last  time.Time
	pause time.Duration
}

// setSample records an image that can be scanned again. scanned is true if its scan has just completed.
func (r *refresher) setSample(item workItem, scanned bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sample = item
	if scanned {
		r.last = time.Now()
	}
}

// takeForced reports, once, whether an item must be scanned although its report is current.
func (r *refresher) takeForced(item workItem) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.forced != item {
		return false
	}
	r.forced = workItem{}
	return true
}

// refreshDatabase queues the scan of one image if the scanner's database is due for an update.
func (p *pipeline) refreshDatabase() {
	h, r := p.health.Load(), &p.refresher
	r.mu.Lock()
	defer r.mu.Unlock()
	first := min(refreshChecks*p.Check, maxRefreshPause)
	switch {
	case h.updateDue.IsZero() || time.Now().Before(h.updateDue):
		r.pause = 0
	case time.Since(r.last) < max(r.pause, first):
	case r.sample != workItem{}:
		r.forced, r.sample = r.sample, workItem{}
		r.last = time.Now()
		r.pause = job.Backoff{Initial: first, Max: maxRefreshPause}.Next(r.pause)
		p.queue.Add(r.forced, priorityRescan) // if the queue is full, other scans update the database
	case r.pause > 0: // the last sample was deleted or has failed, so a sweep looks for another
		r.pause = 0
		pace.Signal(p.sweepNow)
	}
}
