package mirror

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxInterruptions limits how often in a row a new value of a tag interrupts the copy of the previous value. Without a
// limit, a tag that moves faster than it can be copied would never arrive.
const maxInterruptions = 3

type taskKey struct{ repository, reference string }

func keyOf(t *metav1.MirrorTask) taskKey { return taskKey{t.GetRepository(), t.GetReference()} }

func isAttachment(reference string) bool {
	return strings.Contains(reference, ":") || meta.SubjectOfTag(reference) != ""
}

// demand is a request to execute a task. It records what must not advance until the task has succeeded or is a setback.
type demand struct {
	task *metav1.MirrorTask
	lane lane
	// order is the position in the lane.
	order uint64
	// urgent is when an event or a user last requested the task.
	urgent time.Time
	// If event is set, the cursor stays at or before cursor (MIRROR-1).
	event  bool
	cursor meta.EventCursor
	// If run is set, it stays at or before position.
	run      *run
	position runPosition
}

// merge returns a demand that fulfills d, which may be nil, and a later demand.
func (d *demand) merge(later demand) *demand {
	if d == nil {
		return &later
	}
	merged := *d
	if later.lane < d.lane {
		merged.lane, merged.order = later.lane, later.order
	}
	if later.urgent.After(d.urgent) {
		merged.urgent = later.urgent
	}
	if later.event { // the last event decides whether the tag was deleted
		merged.task = later.task
	}
	if !d.event {
		merged.event, merged.cursor = later.event, later.cursor
	}
	if later.run != nil && (later.run != d.run || later.position.compare(d.position) < 0) {
		merged.run, merged.position = later.run, later.position
	}
	return &merged
}

// entry is the queue's state of one tag or digest. It has one attempt at a time, which keeps the writes of a tag in order.
type entry struct {
	key taskKey
	// wanted is the demand for the next attempt. At least one of wanted and running is set.
	wanted  *demand
	running *attempt
	// interruptions counts the attempts in a row that an event interrupted.
	interruptions int
	// limited means that the remote's rate limit ended the last attempt.
	limited bool
	// An attachment is copied only if the target has its image. overtaken lists the attempts that may be copying the image
	// and may have missed the attachment. If the image is missing, the entry is blocked until one of them ends. recheck
	// means that one has ended since the entry's attempt started.
	overtaken        []*attempt
	blocked, recheck bool
}

func (e *entry) isReady(l lane) bool {
	return e.wanted != nil && e.wanted.lane == l && e.running == nil && !e.blocked
}

// demands yields the demands that the entry has not fulfilled.
func (e *entry) demands(yield func(*demand) bool) {
	if (e.running == nil || yield(&e.running.demand)) && e.wanted != nil {
		yield(e.wanted)
	}
}

// request queues a task, or merges it with the queued task for the same tag.
func (q *queue) request(d demand) *entry {
	key := keyOf(d.task)
	if q.entries[key] == nil {
		q.entries[key] = &entry{key: key}
	}
	e := q.entries[key]
	listed := e.wanted != nil && e.isReady(e.wanted.lane) && e.wanted.lane <= d.lane
	q.order++
	d.order = q.order
	e.wanted, e.blocked = e.wanted.merge(d), false
	if !listed {
		q.enqueue(e)
	}
	if a := e.running; a != nil && d.lane < a.lane && !a.begun.Load() { // move it to the faster lane
		a.interrupt()
	}
	return e
}

// enqueue lists an entry as ready if it is.
func (q *queue) enqueue(e *entry) {
	if e.wanted == nil || !e.isReady(e.wanted.lane) {
		return
	}
	q.ready[e.wanted.lane] = append(q.ready[e.wanted.lane], e)
}

func (q *queue) start(ctx context.Context, e *entry) {
	a := &attempt{
		demand:   *e.wanted,
		key:      e.key,
		project:  q.projectOf(e.key),
		requests: &q.requests[e.wanted.lane],
		blobs:    &q.blobs,
		quotas:   &q.quotas,
	}
	if s := q.setbacks[e.key]; s != nil && !a.event { // a run's listing may still contain a tag whose deletion is waiting for a retry
		a.task = s.GetTask()
	}
	a.interrupted, a.interrupt = context.WithCancel(ctx)
	e.wanted, e.running, e.recheck = nil, a, false
	q.attempts[a.lane]++
	p, first := q.pair, a.requests.join(a, 0) // not in the goroutine, so that attempts begin in order
	q.inBackground(ctx, func() func() {
		out := a.execute(ctx, p, first)
		return func() { q.finish(e, out) }
	})
}

// finish records the outcome of an entry's attempt.
func (q *queue) finish(e *entry, out outcome) {
	a := e.running
	interrupted := a.interrupted.Err() != nil
	a.interrupt() // releases the context
	e.running = nil
	e.limited = errors.Is(out.outage, remote.ErrLimited) || (e.limited && interrupted)
	q.attempts[a.lane]--
	again := true
	switch {
	case out.outage != nil:
		q.suspend(out.outage)
	case out.err != nil && interrupted, q.outage.down && isRemoteError(out.err): // the outage is the more likely cause
	case errors.Is(out.err, errNoSubject) && (e.recheck || len(e.overtaken) > 0):
		e.blocked = !e.recheck && e.wanted == nil
	case out.err == nil, errors.Is(out.err, errNoSubject):
		again = false
		q.recordSuccess(a, out.count)
	default:
		again = false
		out.count.Failed++
		q.recordFailure(a, out.err)
	}
	q.addCounts(a, out.count)
	switch {
	case !again:
		e.interruptions = 0
		q.changed = true
	case e.wanted == nil:
		e.wanted = new(a.demand)
	default:
		e.wanted = a.merge(*e.wanted)
	}
	q.enqueue(e)
	if e.wanted == nil {
		delete(q.entries, e.key)
	}
	q.recheckAttachments(a)
}

// recheckAttachments repeats the tasks of the attachments that an attempt may have missed.
func (q *queue) recheckAttachments(ended *attempt) {
	for _, e := range q.entries {
		if i := slices.Index(e.overtaken, ended); i >= 0 {
			e.overtaken, e.recheck = slices.Delete(e.overtaken, i, i+1), true
			if e.blocked {
				e.blocked = false
				q.enqueue(e)
			}
		}
	}
}
