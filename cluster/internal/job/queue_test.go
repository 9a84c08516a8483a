package job

import (
	"testing"
	"time"
)

// wantTaken takes all items with a priority less than below, and compares their concatenation.
func wantTaken(t *testing.T, q *Queue[string], below Priority, want string) (wait <-chan struct{}) {
	t.Helper()
	var got, item string
	for wait == nil {
		item, _, wait = q.Take(func() Priority { return below })
		got += item
	}
	if got != want {
		t.Errorf("took %q, want %q", got, want)
	}
	return wait
}

func TestQueueOrdersByPriorityThenArrival(t *testing.T) {
	q := NewQueue(QueueConfig[string]{Priorities: 2, Limit: 4})
	for _, item := range []string{"a", "b", "c", "d"} {
		q.Add(item, 1)
	}
	if q.Add("e", 1) || !q.Add("a", 1) {
		t.Error("a full priority must reject new items and accept those that it has")
	}
	q.Add("c", 0)
	q.Add("c", 1) // must not lower the priority
	q.Remove("b")
	if q.Len() != 3 {
		t.Errorf("Len = %d, want 3", q.Len())
	}
	wantTaken(t, q, 0, "")
	wantTaken(t, q, 2, "cad")
}

func TestQueueHoldsBackConflictingItems(t *testing.T) {
	q := NewQueue(QueueConfig[string]{Priorities: 1, Limit: 3, Conflict: func(a, b string) bool { return a[0] == b[0] }})
	for _, item := range []string{"a1", "a2", "b1"} {
		q.Add(item, 0)
	}
	wantTaken(t, q, 1, "a1b1")
	q.Done("a1")
	wantTaken(t, q, 1, "a2")
}

func TestQueueWakesWorkers(t *testing.T) {
	q := NewQueue(QueueConfig[string]{Priorities: 1, Limit: 1})
	for name, change := range map[string]func(){"Add": func() { q.Add("a", 0) }, "Done": func() { q.Done("b") }, "Wake": q.Wake} {
		wait := wantTaken(t, q, 0, "")
		change()
		select {
		case <-wait:
		default:
			t.Errorf("%s did not wake the worker", name)
		}
	}
}

func TestQueuePromotesScheduledItems(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	q := NewQueue(QueueConfig[string]{Priorities: 2, Limit: 1})
	if !q.Schedule("a", at(20)) || q.Schedule("x", at(1)) {
		t.Error("Schedule must accept exactly Limit items")
	}
	q.ForceSchedule("b", at(10))
	q.ForceSchedule("c", at(10))
	q.Unschedule("c")
	q.PromoteDue(at(9))
	wantTaken(t, q, 2, "")
	q.PromoteDue(at(10))
	q.PromoteDue(at(20)) // no room for a
	wantTaken(t, q, 1, "")
	wantTaken(t, q, 2, "b")
	q.PromoteDue(at(20))
	wantTaken(t, q, 2, "a")
	q.PromoteDue(at(30))
	wantTaken(t, q, 2, "")
}
