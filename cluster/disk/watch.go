package disk

import (
	"sync"
	"time"
)

// Watch tracks the disk writes in progress, such as log appends, state commits and identity updates. A hung disk returns
// no error, so it can be detected only by how long a write takes. It is safe for concurrent use.
type Watch struct {
	mu sync.Mutex // guards the fields below
	// pending holds the writes in progress, by sequence number.
	pending map[uint64]pendingWrite
	next    uint64
	// runTime is how long the process had been running at the time of the last tick, ticked. It excludes periods in which
	// the process or machine was suspended, which say nothing about the disk.
	runTime time.Duration
	ticked  time.Time
}

type pendingWrite struct {
	op           string
	since        time.Time
	startRunTime time.Duration // runTime when the write started
}

// TickEvery is the interval at which Tick must be called, and thus the resolution of the running time.
const TickEvery = time.Second

// Tick records that the process is running at now. Any time beyond two intervals since the last tick counts as suspended.
func (w *Watch) Tick(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.runTime, w.ticked = w.runTimeAt(now), now
}

func (w *Watch) runTimeAt(now time.Time) time.Duration {
	if w.ticked.IsZero() {
		return w.runTime
	}
	return w.runTime + min(now.Sub(w.ticked), 2*TickEvery)
}

// Begin records the start of a write. The caller must call done when it ends.
func (w *Watch) Begin(op string) (done func()) {
	if w == nil {
		return func() {}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pending == nil {
		w.pending = map[uint64]pendingWrite{}
	}
	w.next++
	number := w.next
	now := time.Now()
	w.pending[number] = pendingWrite{op, now, w.runTimeAt(now)}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.pending, number)
	}
}

// Oldest returns the oldest write in progress and its age, or "" if there is none.
func (w *Watch) Oldest() (op string, took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.pending {
		if t := time.Since(c.since); t >= took {
			op, took = c.op, t
		}
	}
	return op, took
}

// Stuck is like Oldest, but counts only the time in which the process was running, up to the last tick.
func (w *Watch) Stuck() (op string, took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.pending {
		if t := w.runTime - c.startRunTime; t >= took {
			op, took = c.op, t
		}
	}
	return op, took
}
