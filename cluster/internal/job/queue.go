package job

import (
	"slices"
	"sync"
	"time"
)

// Priority orders the items of a Queue. Zero is the most urgent.
type Priority int

// QueueConfig configures a Queue.
type QueueConfig[T comparable] struct {
	// Priorities is the number of priorities, at least 1.
	Priorities Priority
	// Limit is the maximum number of ready items of each priority, and separately of scheduled items.
	Limit int
	// Conflict reports whether two items must not be processed at the same time. If it is nil, workers need not call Done.
	Conflict func(a, b T) bool
}

// Queue is a bounded work queue with priorities and delayed retries. An item is ready at most once and scheduled at most once.
// Ready items of the same priority are taken in the order in which they were added. A Queue is safe for concurrent use.
type Queue[T comparable] struct {
	cfg QueueConfig[T]

	mu        sync.Mutex
	ready     [][]T          // indexed by priority
	priority  map[T]Priority // of every ready item
	scheduled map[T]time.Time
	earliest  time.Time     // no scheduled item is due before this time
	active    []T           // taken and not yet done; only tracked if cfg.Conflict is set
	changed   chan struct{} // closed and replaced when Take may succeed
}

// NewQueue returns an empty queue.
func NewQueue[T comparable](c QueueConfig[T]) *Queue[T] {
	return &Queue[T]{
		cfg: c, ready: make([][]T, c.Priorities), priority: map[T]Priority{}, scheduled: map[T]time.Time{}, changed: make(chan struct{}),
	}
}

// Len returns the number of ready items.
func (q *Queue[T]) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.priority)
}

// Add makes an item ready, or raises the priority of an item that is already ready. It returns false if there is no room.
func (q *Queue[T]) Add(item T, p Priority) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.addLocked(item, p)
}

func (q *Queue[T]) addLocked(item T, p Priority) bool {
	if current, ok := q.priority[item]; ok && current <= p {
		return true
	}
	if len(q.ready[p]) >= q.cfg.Limit {
		return false
	}
	q.removeLocked(item)
	q.priority[item], q.ready[p] = p, append(q.ready[p], item)
	q.wakeLocked()
	return true
}

// Remove removes an item from the ready items. It does not affect the item's schedule.
func (q *Queue[T]) Remove(item T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.removeLocked(item)
}

func (q *Queue[T]) removeLocked(item T) {
	p, ok := q.priority[item]
	if !ok {
		return
	}
	delete(q.priority, item)
	if i := slices.Index(q.ready[p], item); i == 0 { // the usual case, which must not copy a long list
		q.ready[p] = q.ready[p][1:]
	} else {
		q.ready[p] = slices.Delete(q.ready[p], i, i+1)
	}
}

// Schedule sets the time at which an item is due for PromoteDue. It returns false, and changes nothing, if Limit items are scheduled.
func (q *Queue[T]) Schedule(item T, due time.Time) bool { return q.schedule(item, due, false) }

// ForceSchedule is like Schedule but ignores Limit. The caller must limit the number of such items.
func (q *Queue[T]) ForceSchedule(item T, due time.Time) { q.schedule(item, due, true) }

func (q *Queue[T]) schedule(item T, due time.Time, force bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !force && len(q.scheduled) >= q.cfg.Limit {
		return false
	}
	if len(q.scheduled) == 0 || due.Before(q.earliest) {
		q.earliest = due
	}
	q.scheduled[item] = due
	return true
}

// Unschedule cancels an item's schedule. An item that is ready stays ready.
func (q *Queue[T]) Unschedule(item T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.scheduled, item)
}

// PromoteDue makes the scheduled items that are due ready, with the lowest priority. Items that find no room stay scheduled.
// The queue has no timer, so its owner must call PromoteDue periodically.
func (q *Queue[T]) PromoteDue(now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if now.Before(q.earliest) {
		return
	}
	q.earliest = time.Time{}
	for item, due := range q.scheduled {
		if !now.Before(due) && q.addLocked(item, q.cfg.Priorities-1) {
			delete(q.scheduled, item)
		} else if q.earliest.IsZero() || due.Before(q.earliest) {
			q.earliest = due
		}
	}
}

// Take removes and returns the most urgent ready item that does not conflict with an item in progress. If there is none, it
// returns a non-nil channel that is closed when it is worth trying again.
//
// Only priorities less than below() are considered. Take calls below with the queue locked, so a worker cannot miss a change of
// that value that is followed by Wake.
func (q *Queue[T]) Take(below func() Priority) (item T, p Priority, wait <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for p := range below() {
		for _, item := range q.ready[p] {
			if slices.ContainsFunc(q.active, func(other T) bool { return q.cfg.Conflict(item, other) }) {
				continue
			}
			q.removeLocked(item)
			if q.cfg.Conflict != nil {
				q.active = append(q.active, item)
			}
			return item, p, nil
		}
	}
	return item, 0, q.changed
}

// Done marks a taken item as finished, so that conflicting items can be taken.
func (q *Queue[T]) Done(item T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.active = slices.DeleteFunc(q.active, func(other T) bool { return other == item })
	q.wakeLocked()
}

// Wake wakes all workers that are waiting on a channel returned by Take.
func (q *Queue[T]) Wake() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.wakeLocked()
}

func (q *Queue[T]) wakeLocked() {
	close(q.changed)
	q.changed = make(chan struct{})
}
