package api

import (
	"container/list"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// stallThreshold is how long a transfer must be stalled before it may be aborted in favor of other clients.
const stallThreshold = time.Minute

// maxStalled returns the number of transfers that may be stalled for longer than stallThreshold, given the connection
// limit.
func maxStalled(connections int) int { return min(max(connections/16, 8), 512) }

// expiredDeadline returns a deadline that interrupts a read or write immediately.
func expiredDeadline() time.Time { return time.Unix(1, 0) }

// stallTracker limits the number of stalled layer transfers. A transfer may stall for a long time (Config.IdleBody),
// during which it holds a connection and about 200 KiB. Beyond the limit, the transfer that has been stalled longest is
// aborted. It is safe for concurrent use.
type stallTracker struct {
	limit   int
	aborted prometheus.Counter

	mu sync.Mutex // guards the fields below and the fields of every clientWait
	// stalled holds the waits that trim has found to exceed stallThreshold, and waiting holds the others. Both are
	// ordered oldest first.
	waiting, stalled list.List
	// timerSet is true while a timer is pending that will call trim.
	timerSet bool
}

// clientWait tracks a read or write that waits for the client. A request reuses it for consecutive calls. The zero value
// tracks nothing, so only the deadline applies.
type clientWait struct {
	tracker *stallTracker
	// abort interrupts the read or write. It must not block.
	abort   func()
	since   time.Time
	element *list.Element
}

// begin must be called before the read or write, and end after it.
func (w *clientWait) begin(now time.Time) {
	if w.tracker == nil {
		return
	}
	w.tracker.mu.Lock()
	defer w.tracker.mu.Unlock()
	w.since, w.element = now, w.tracker.waiting.PushBack(w)
	w.tracker.trim()
}

// trim aborts the stalled transfers that exceed the limit. It sets a timer for when the next wait reaches stallThreshold,
// because no new wait begins while stalled transfers hold all connections. The caller must hold mu.
func (s *stallTracker) trim() {
	for !s.timerSet && s.stalled.Len()+s.waiting.Len() > s.limit {
		if s.stalled.Len() > s.limit {
			oldest := s.stalled.Front().Value.(*clientWait)
			oldest.remove()
			oldest.abort()
			s.aborted.Inc()
			continue
		}
		next := s.waiting.Front().Value.(*clientWait)
		if left := stallThreshold - time.Since(next.since); left > 0 {
			s.timerSet = true
			time.AfterFunc(left, s.onTimer)
			return
		}
		next.remove()
		next.element = s.stalled.PushBack(next)
	}
}

func (s *stallTracker) onTimer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timerSet = false
	s.trim()
}

// end stops tracking the wait and reports whether it was aborted. If so, the transfer must fail even if data arrived at
// the same time.
func (w *clientWait) end() (aborted bool) {
	if w.tracker == nil {
		return false
	}
	w.tracker.mu.Lock()
	defer w.tracker.mu.Unlock()
	if w.element == nil {
		return true
	}
	w.remove()
	return false
}

// remove takes the wait out of its list. The caller must hold the tracker's mutex.
func (w *clientWait) remove() {
	w.tracker.waiting.Remove(w.element) // Remove ignores an element of another list
	w.tracker.stalled.Remove(w.element)
	w.element = nil
}
