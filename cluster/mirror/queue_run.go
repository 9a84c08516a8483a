package mirror

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/schedule"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// run is the queue's state of MirrorProgress.running.
type run struct {
	listing *runListing
	// position is the end of the last page that was queued.
	position runPosition
	// busy means that a page is being listed, failed that the last page could not be, and listed that no page is left.
	busy, failed, listed bool
	// requested is when a user's request started the run, or the zero time. Such a run retries all earlier setbacks.
	requested time.Time
}

// resumeRun continues the stored run, if there is one.
func (q *queue) resumeRun() {
	stored := q.state.GetRunning()
	if stored == nil {
		return
	}
	q.run = &run{listing: &runListing{}, position: runPosition{stored.GetRepository(), stored.GetTag()}}
	if stored.GetAnswers() > q.state.GetLast().GetAnswers() {
		q.run.requested = time.Unix(0, stored.GetBegun())
	}
}

func (q *queue) startRun(reason metav1.RunReason, now time.Time) {
	q.state.Running = &metav1.MirrorRun{Reason: reason, Answers: q.row.GetAsked().GetIndex(), Begun: now.UnixNano()}
	q.state.Owed, q.owedChanged = 0, true
	q.resumeRun()
}

// startRunIfDue starts a run. If the current run only waits for large images, it compares all tags again instead, so that new
// tags do not wait for those images.
func (q *queue) startRunIfDue(now time.Time) {
	rule, asked := q.row.GetRule(), q.row.GetAsked().GetIndex()
	isDue := func(at int64) bool { return at != 0 && at <= now.UnixNano() }
	requested := asked > max(q.state.GetLast().GetAnswers(), q.state.GetRunning().GetAnswers())
	if requested && asked != q.outage.asked { // a request ends the backoff, once
		q.outage.asked, q.outage.probeAt = asked, time.Time{}
	}
	switch r, stored := q.run, q.state.GetRunning(); {
	case r != nil:
		if !r.listed || (!requested && !isDue(q.scheduled)) || !q.runOnlyWaits() {
			return
		}
		r.listing, r.position, r.listed = &runListing{}, runPosition{}, false
		stored.Answers = asked
		stored.Count = &metav1.MirrorCount{Copied: stored.GetCount().GetCopied(), Bytes: stored.GetCount().GetBytes()}
		if requested {
			r.requested = now
		}
	case requested:
		q.startRun(metav1.RunReason_RUN_REASON_REQUEST, now)
	case q.state.GetLast() == nil && (rule.GetEvents() || rule.GetSchedule() != ""):
		q.startRun(metav1.RunReason_RUN_REASON_FIRST, now)
	case isDue(q.scheduled):
		q.startRun(metav1.RunReason_RUN_REASON_SCHEDULE, now)
	case isDue(q.state.GetOwed()):
		q.startRun(metav1.RunReason_RUN_REASON_FAILURES, now)
	}
}

// runOnlyWaits reports whether all unfinished tasks of the run have begun, and none is sending requests.
func (q *queue) runOnlyWaits() bool {
	for _, e := range q.entries {
		if e.isIn(q.run) && (e.running == nil || !e.running.begun.Load()) {
			return false
		}
	}
	return !q.outage.down && q.requests[laneRun].idle()
}

func (q *queue) needsPage() bool {
	return q.run != nil && !q.run.busy && !q.run.listed && len(q.ready[laneRun]) == 0
}

// listPage queues the next page of the run.
func (q *queue) listPage(ctx context.Context) {
	r, p := q.run, q.pair
	listing, from := r.listing, r.position
	r.busy = true
	q.inBackground(ctx, func() func() {
		page, err := listing.next(ctx, p, from)
		return func() {
			r.busy, r.failed = false, err != nil
			switch {
			case r != q.run:
			case err != nil:
				q.suspend(err)
			default:
				q.requestPage(r, page)
			}
		}
	})
}

func (q *queue) requestPage(r *run, page runPage) {
	request := func(task *metav1.MirrorTask) {
		q.request(demand{task: task, lane: laneRun, urgent: r.requested, run: r, position: r.position})
	}
	for _, task := range page.tasks {
		request(task)
	}
	r.position, r.listed = page.runPosition, page.end
	if !r.listed {
		return
	}
	q.scheduled = nextRunAfter(q.row.GetRule(), time.Now().UnixNano())
	for key, s := range q.setbacks { // deletions, for example, are not listed
		if e := q.entries[key]; time.Unix(0, s.GetTried()).Before(r.requested) && (e == nil || !e.isIn(r)) {
			request(s.GetTask())
		}
	}
}

// isIn reports whether a run waits for the entry.
func (e *entry) isIn(r *run) bool {
	for d := range e.demands {
		if d.run == r {
			return true
		}
	}
	return false
}

// finishRun ends the run once all its tasks have succeeded or are setbacks.
func (q *queue) finishRun(now time.Time) {
	if q.run == nil || !q.run.listed {
		return
	}
	for _, e := range q.entries {
		if e.isIn(q.run) {
			return
		}
	}
	last := q.state.GetRunning()
	last.Repository, last.Tag, last.Ended = "", "", now.UnixNano()
	q.run, q.state.Running, q.state.Last, q.scheduled = nil, nil, last, nextRunAfter(q.row.GetRule(), last.GetEnded())
}

// updateRunPosition sets the position from which a new leader continues the run.
func (q *queue) updateRunPosition() {
	if q.run == nil {
		return
	}
	at := q.run.position
	for _, e := range q.entries {
		for d := range e.demands {
			if d.run == q.run && d.position.compare(at) < 0 {
				at = d.position
			}
		}
	}
	q.state.Running.Repository, q.state.Running.Tag = at.repository, at.tag
}

// nextRun returns the time of the next scheduled run in Unix nanoseconds, or 0 if there is none. It counts from the end
// of the last run, so that missed runs do not pile up.
func nextRun(row *metav1.Mirror) int64 {
	return nextRunAfter(row.GetRule(), row.GetProgress().GetLast().GetEnded())
}

func nextRunAfter(rule *metav1.MirrorRule, ended int64) int64 {
	if rule.GetSchedule() == "" || ended == 0 {
		return 0
	}
	s, err := schedule.Parse(rule.GetSchedule())
	if err != nil { // Check accepted the schedule, but on a node that knows a time zone that this node lacks
		s, _ = schedule.Parse("@hourly")
	}
	return s.Next(time.Unix(0, ended).UTC()).UnixNano()
}
