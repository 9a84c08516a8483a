package ledger

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A node is distant if no round in the last one to two distanceWindows was faster than distantFrom. The fastest round
	// measures the network. An average would also rise with the CPU load, which more rounds would only make worse.
	distantFrom    = 10 * time.Millisecond
	distanceWindow = 5 * time.Second
)

// roundTimes tracks the durations of successful rounds. It is safe for concurrent use.
type roundTimes struct {
	// last is the duration of the last round, and fastest the minimum of the current and the previous window, in nanoseconds.
	last, fastest atomic.Int64

	// mu guards the start and the minimum of the current window.
	mu          sync.Mutex
	windowStart time.Time
	windowMin   time.Duration
}

func (t *roundTimes) record(took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fastest := time.Duration(t.fastest.Load())
	if t.windowStart.IsZero() {
		t.windowMin = took
	}
	if time.Since(t.windowStart) >= distanceWindow {
		fastest = t.windowMin
		t.windowStart, t.windowMin = time.Now(), took
	}
	t.windowMin = min(t.windowMin, took)
	t.fastest.Store(int64(min(fastest, took)))
	t.last.Store(int64(took))
}

// roundTrip estimates the network's round trip to the leader or the nearest majority, whichever is longer.
func (t *roundTimes) roundTrip() time.Duration { return time.Duration(t.fastest.Load()) }

func (t *roundTimes) isDistant() bool { return t.roundTrip() >= distantFrom }
