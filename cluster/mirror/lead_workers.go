package mirror

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxWorkers limits the mirrors that work at the same time. As many again may work for projects that have no other worker,
	// so that busy projects do not stop the others (MIRROR-9).
	maxWorkers = 200
	// maxParked is how long a queue without work stays parked. It then stores its cursor if that is due.
	maxParked = 5 * time.Minute
)

// worker is the state of one mirror's queue. Its goroutine owns the queue while done is open, and the pool otherwise.
type worker struct {
	queue *queue
	// project is empty for a registry-wide mirror.
	project      string
	ruleRevision uint64
	// stop and done are nil unless the goroutine has been started. Before it closes done, it sets parked if the queue can continue.
	stop   context.CancelFunc
	done   chan struct{}
	parked bool
	// due is when the queue needs a goroutine again.
	due time.Time
	// seen is the position up to which a parked queue has read or skipped all events. Its cursor stays at the last event.
	seen meta.EventCursor
}

// pool runs the queues of the active mirrors. With more than maxWorkers mirrors, a queue that has nothing to do now is parked: it
// keeps its state, but has no goroutine and reads no events.
type pool struct {
	m       *Mirrors
	workers map[string]*worker
	running sync.WaitGroup
	crowded atomic.Bool
	// polled is the position up to which wakeParked has read events.
	polled meta.EventCursor
}

// update stops the workers of mirrors that are no longer active, and starts those that are due.
func (p *pool) update(ctx context.Context, active map[string]*metav1.Mirror) {
	p.crowded.Store(len(active) > maxWorkers)
	now, busy, total := time.Now(), map[string]int{}, 0
	for name, w := range p.workers {
		outdated := meta.MirrorRuleRevision(active[name]) != w.ruleRevision
		if w.isRunning(outdated) {
			busy[w.project]++
			total++
		} else if outdated || !w.parked {
			delete(p.workers, name)
		}
	}
	for name, row := range active {
		switch w := p.workers[name]; { // at most one worker per mirror (MIRROR-3)
		case w == nil:
			project := policy.CommonProject(row.GetRule().GetRepositories())
			p.workers[name] = &worker{
				queue:        newQueue(p.m, row),
				project:      project,
				ruleRevision: meta.MirrorRuleRevision(row),
				parked:       true,
				due:          now,
			}
		case w.done == nil && (!p.crowded.Load() || w.queue.wasSteered(row)):
			w.wake(now)
		}
	}
	due := slices.DeleteFunc(slices.Collect(maps.Values(p.workers)), func(w *worker) bool { return w.done != nil || w.due.After(now) })
	slices.SortFunc(due, func(a, b *worker) int { return a.due.Compare(b.due) })
	for _, w := range due {
		if total < maxWorkers || (total < 2*maxWorkers && busy[w.project] == 0) {
			busy[w.project]++
			total++
			p.start(ctx, w)
		}
	}
}

// isRunning reports whether the worker has a goroutine. If stop is set, it also interrupts that goroutine, even during a layer
// transfer or a hanging request.
func (w *worker) isRunning(stop bool) bool {
	if w.done == nil {
		return false
	}
	if stop {
		w.stop()
	}
	select {
	case <-w.done:
		w.stop, w.done = nil, nil
		return false
	default:
		return true
	}
}

func (w *worker) wake(at time.Time) {
	if at.Before(w.due) {
		w.due = at
	}
}

func (p *pool) start(ctx context.Context, w *worker) {
	ctx, stop := context.WithCancel(ctx)
	done := make(chan struct{})
	w.stop, w.done = stop, done
	p.running.Go(func() {
		defer close(done)
		defer stop()
		w.parked = w.queue.work(ctx, &p.crowded)
		if w.parked {
			w.due, w.seen = w.queue.nextWork(), meta.EndOf(w.queue.index)
		}
	})
}

// wakeParked reads the new events once for all parked queues. It wakes those whose project has an event, and moves the cursors of
// the others past the events.
func (p *pool) wakeParked(v *meta.View) error {
	from, cursor, events, touched := p.polled, p.polled, 0, map[string]bool{}
	p.polled = meta.EndOf(v.Index())
	if !p.crowded.Load() {
		return nil
	}
	gap, err := job.SkipTrimmed(v, &cursor)
	more, readErr := job.ReadEvents(v, &cursor, pageSize, 10*feedPages, func(e meta.EventItem) bool {
		events++
		touched[""], touched[policy.CommonProject(e.GetRepository())] = true, true
		return true
	})
	err = cmp.Or(err, readErr)
	for _, w := range p.workers {
		if w.isRunning(false) || !w.parked {
			continue
		}
		switch feed := &w.queue.feed; {
		case feed.more: // the remote is down, and the queue is full
		case err != nil, gap != nil, more, touched[w.project], w.seen.Compare(from) < 0:
			w.wake(time.Now())
		case w.seen.Compare(p.polled) < 0:
			w.seen, feed.cursor, feed.read = p.polled, p.polled, feed.read+events
		}
	}
	return err
}

// wasSteered reports whether a user has requested a run or cleared the failures since the queue read its row.
func (q *queue) wasSteered(row *metav1.Mirror) bool {
	return row.GetAsked().GetIndex() != q.row.GetAsked().GetIndex() || row.GetRevision() != q.row.GetRevision()
}

// canPark reports whether the queue has no call in progress, and can do nothing until an event or a later time.
func (q *queue) canPark() bool {
	if q.attempts != [lanes]int{} || q.outage.probing || (q.run != nil && q.run.busy) {
		return false
	}
	return q.outage.down || (len(q.entries) == 0 && q.run == nil && !q.feed.more)
}

// nextWork returns when a parked queue has to work again, unless there is an event or a request before.
func (q *queue) nextWork() time.Time {
	next := time.Now().Add(maxParked).UnixNano()
	if q.outage.down {
		return time.Unix(0, min(next, max(q.outage.probeAt.UnixNano(), time.Now().UnixNano())))
	}
	next = min(next, cmp.Or(q.scheduled, next), cmp.Or(q.state.GetOwed(), next))
	for _, s := range q.setbacks {
		next = min(next, s.GetNext())
	}
	return time.Unix(0, next)
}
