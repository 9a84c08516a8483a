package scrub

import (
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// idleRate and busyRate limit the layers that are started per second. busyRate applies for busyFor after the log has
	// grown, because the requests for many small layers would delay pushes.
	idleRate, busyRate = 200, 10
	busyFor            = time.Second
)

// throttle limits how many layers are started, depending on whether the cluster is taking writes.
type throttle struct {
	starts *rate.Limiter

	mu sync.Mutex // guards the fields below
	// index is the last log index that was seen, and grown is when it last differed from the previous one.
	index uint64
	grown time.Time
	// repaired is the time of the last repair.
	repaired time.Time
}

func newThrottle() *throttle { return &throttle{starts: rate.NewLimiter(idleRate, 1)} }

// ignoreUpTo makes the throttle ignore the log up to index, which includes the job's own commands.
func (t *throttle) ignoreUpTo(index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.index = index
}

// noteRepair lifts busyRate for busyFor, so that an emptied store is refilled quickly.
func (t *throttle) noteRepair() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.repaired = time.Now()
}

// wait blocks until the next layer may start. index is the current log index.
func (t *throttle) wait(ctx context.Context, index uint64) error {
	t.mu.Lock()
	if index > t.index {
		t.index, t.grown = index, time.Now()
	}
	if time.Since(t.grown) < busyFor && time.Since(t.repaired) >= busyFor {
		t.starts.SetLimit(busyRate)
	} else {
		t.starts.SetLimit(idleRate)
	}
	t.mu.Unlock()
	return t.starts.Wait(ctx)
}
