package mirror

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// tasksPerSource is the number of tasks that a round takes from each of events, setbacks and the run, so that none
	// starves the others.
	tasksPerSource = 32
	// A cursor that has only skipped events is stored after reportAfter events, or after reportInterval if there were
	// fewer. Trimming of the event log waits for the stored cursor, but needs no more frequent updates.
	reportAfter, reportInterval = 1000, time.Hour
)

// worker executes one mirror during one term. All durable state is in the metadata store.
type worker struct {
	m       *Mirrors
	row     *metav1.Mirror
	pair    *pair
	listing runListing
	// finished holds the attempts that had finished when an outage interrupted their round. They are not repeated,
	// because under a tight rate limit the round would never get past them.
	finished map[taskKey]*attempt
	// cursor may be ahead of the stored cursor by unreported irrelevant events. reportedAt is when the cursor was last
	// stored.
	cursor     meta.EventCursor
	unreported int
	reportedAt time.Time
	// There is nothing to do until the log index differs from idleIndex or wakeAt has passed.
	idleIndex uint64
	wakeAt    time.Time
	// The remote is not contacted before backoffUntil, unless a run is requested after the index requestIndex. backoffs
	// counts consecutive backoffs.
	backoffUntil time.Time
	requestIndex uint64
	backoffs     int
}

func (w *worker) run(ctx context.Context) {
	for ctx.Err() == nil {
		var r *round
		err := w.m.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			r, err = w.plan(v, time.Now())
			return err
		})
		if r != nil && err == nil {
			err = w.runRound(ctx, r)
		}
		if err != nil && ctx.Err() == nil && meta.NounOf(err) != metav1.Noun_NOUN_MIRROR {
			w.m.cfg.Log.Warn("a mirror cannot access the cluster's state; retrying", "mirror", w.row.GetName(), "error", err)
			w.backOff(outageBackoff)
		}
		if r == nil || err != nil {
			pace.Wait(ctx, pollInterval)
		}
	}
}

func (w *worker) backOff(backoff job.Backoff) {
	w.backoffUntil = time.Now().Add(backoff.Delay(w.backoffs))
	w.backoffs++
}

// plan returns the next round, or nil if there is nothing to do.
func (w *worker) plan(v *meta.View, now time.Time) (*round, error) {
	if v.Index() == w.idleIndex && now.Before(w.wakeAt) {
		return nil, nil
	}
	row, err := w.m.current(v, w.row)
	if err != nil || now.Before(w.backoffUntil) && row.GetAsked().GetIndex() == w.requestIndex {
		return nil, err
	}
	w.requestIndex, w.wakeAt = row.GetAsked().GetIndex(), now.Add(reportInterval)
	r := &round{row: row, progress: cmp.Or(proto.CloneOf(row.GetProgress()), &metav1.MirrorProgress{}), byKey: map[taskKey]*attempt{}}
	if err := w.planEvents(v, r); err != nil {
		return nil, err
	}
	if reason := w.runDue(r, now); reason != metav1.RunReason_RUN_REASON_UNSPECIFIED {
		r.progress.Running = &metav1.MirrorRun{Reason: reason, Answers: w.requestIndex, Begun: now.UnixNano()}
		r.progress.Owed, r.startsRun = 0, true
	}
	if err := w.planSetbacks(v, r, now); err != nil {
		return nil, err
	}
	unreported := w.unreported + r.feed.read
	if len(r.attempts) > 0 || r.progress.GetRunning() != nil || r.progress.GetFailing() != 0 || unreported >= reportAfter || unreported > 0 && now.Sub(w.reportedAt) >= reportInterval {
		w.idleIndex = 0
		return r, nil
	}
	w.cursor, w.unreported, w.idleIndex = r.feed.cursor, unreported, v.Index()
	return nil, nil
}

func (w *worker) planEvents(v *meta.View, r *round) (err error) {
	if !r.row.GetRule().GetEvents() {
		return nil
	}
	if r.feed.cursor, err = v.Mirrors().Cursor(r.row.GetName()); err != nil {
		return err
	}
	if w.cursor.Compare(r.feed.cursor) > 0 {
		r.feed.cursor = w.cursor
	}
	return r.feed.each(v, r.row, func(e meta.EventItem, task *metav1.MirrorTask) bool {
		if r.byKey[keyOf(task)] == nil && len(r.attempts) >= tasksPerSource {
			return false
		}
		a := r.add(task)
		a.task, a.event = task, e.EventCursor // the last event decides whether the tag was deleted
		return true
	})
}

// runDue returns the reason to start a run now, if any. Only trimmed events restart a run in progress, because it may
// already have passed their tags (MIRROR-4).
func (w *worker) runDue(r *round, now time.Time) metav1.RunReason {
	p, rule := r.progress, r.row.GetRule()
	switch {
	case r.feed.trimmed:
		return metav1.RunReason_RUN_REASON_TRIMMED
	case p.GetRunning() != nil:
	case w.requestIndex > p.GetLast().GetAnswers():
		return metav1.RunReason_RUN_REASON_REQUEST
	case p.GetLast() == nil && (rule.GetEvents() || rule.GetSchedule() != ""):
		return metav1.RunReason_RUN_REASON_FIRST
	case w.due(nextRun(r.row), now):
		return metav1.RunReason_RUN_REASON_SCHEDULE
	case w.due(p.GetOwed(), now):
		return metav1.RunReason_RUN_REASON_FAILURES
	}
	return metav1.RunReason_RUN_REASON_UNSPECIFIED
}

// due reports whether a time in Unix nanoseconds has passed. If not, it makes the worker wake up by then. Zero means
// never.
func (w *worker) due(at int64, now time.Time) bool {
	if t := time.Unix(0, at); at != 0 && t.After(now) && t.Before(w.wakeAt) {
		w.wakeAt = t
	}
	return at != 0 && at <= now.UnixNano()
}

// nextRun returns the time of the next scheduled run in Unix nanoseconds, or 0 if there is none. It counts from the end
// of the last run, so that missed runs do not pile up.
func nextRun(row *metav1.Mirror) int64 {
	last := row.GetProgress().GetLast()
	if row.GetRule().GetSchedule() == "" || last == nil {
		return 0
	}
	s, err := schedule.Parse(row.GetRule().GetSchedule())
	if err != nil { // Check accepted the schedule, but on a node that knows a time zone that this node lacks
		s, _ = schedule.Parse("@hourly")
	}
	return s.Next(time.Unix(0, last.GetEnded()).UTC()).UnixNano()
}

// planSetbacks adds the setbacks that have been due the longest. A run that a user requested retries all setbacks.
func (w *worker) planSetbacks(v *meta.View, r *round, now time.Time) error {
	if r.row.GetSetbacks() == 0 {
		return nil
	}
	all, err := v.Mirrors().Setbacks(r.row.GetName())
	slices.SortStableFunc(all, func(a, b *metav1.Setback) int { return cmp.Compare(a.GetNext(), b.GetNext()) })
	r.setbacks = make(map[taskKey]*metav1.Setback, len(all))
	run, taken := r.progress.GetRunning(), 0
	for _, s := range all {
		r.setbacks[keyOf(s.GetTask())] = s
		requested := run.GetReason() == metav1.RunReason_RUN_REASON_REQUEST && s.GetTried() < run.GetBegun()
		switch {
		case !requested && !w.due(s.GetNext(), now):
		case taken < tasksPerSource:
			r.add(s.GetTask())
			taken++
		case requested:
			r.moreSetbacks = true
		}
	}
	return err
}
