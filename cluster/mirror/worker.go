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
	// share is how many tasks a round takes of the events, of the setbacks and of the run: none starves the others.
	share = 32
	// A cursor that has only passed events is reported after so many, or so long after fewer: trimming needs no more.
	tellAfter, tellEvery = 1000, time.Hour
)

// worker serves one mirror during one term. All that must not be lost is in the ledger.
type worker struct {
	m    *Mirrors
	row  *metav1.Mirror
	pair *pair
	walk walk
	// held are the jobs that had ended when an outage cut their round. Under a tight limit it would else never get past them.
	held map[key]*attempt
	// at may be ahead of the ledger's cursor, by events that concern others: so many, since told.
	at     meta.EventCursor
	passed int
	told   time.Time
	// Nothing is to do while the state is at seen and wake has not come.
	seen uint64
	wake time.Time
	// The remote is left alone until rest, unless somebody asks for a run after asked. strikes are the reasons in a row.
	rest    time.Time
	asked   uint64
	strikes int
}

func (w *worker) run(ctx context.Context) {
	for ctx.Err() == nil {
		var r *round
		err := w.m.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			r, err = w.plan(v, time.Now())
			return err
		})
		if r != nil && err == nil {
			err = w.play(ctx, r)
		}
		if err != nil && ctx.Err() == nil && meta.NounOf(err) != metav1.Noun_NOUN_MIRROR {
			w.m.cfg.Log.Warn("a mirror cannot access the cluster's state; retrying", "mirror", w.row.GetName(), "error", err)
			w.strike(outageWait)
		}
		if r == nil || err != nil {
			pace.Wait(ctx, lookEvery)
		}
	}
}

func (w *worker) strike(wait job.Backoff) {
	w.rest = time.Now().Add(wait.Delay(w.strikes))
	w.strikes++
}

// plan answers the next round; nil if nothing is to do.
func (w *worker) plan(v *meta.View, now time.Time) (*round, error) {
	if v.Index() == w.seen && now.Before(w.wake) {
		return nil, nil
	}
	row, err := w.m.current(v, w.row)
	if err != nil || now.Before(w.rest) && row.GetAsked().GetIndex() == w.asked {
		return nil, err
	}
	w.asked, w.wake = row.GetAsked().GetIndex(), now.Add(tellEvery)
	r := &round{row: row, progress: cmp.Or(proto.CloneOf(row.GetProgress()), &metav1.MirrorProgress{}), byKey: map[key]*attempt{}}
	if err := w.planEvents(v, r); err != nil {
		return nil, err
	}
	if reason := w.runDue(r, now); reason != metav1.RunReason_RUN_REASON_UNSPECIFIED {
		r.progress.Running = &metav1.MirrorRun{Reason: reason, Answers: w.asked, Begun: now.UnixNano()}
		r.progress.Owed, r.begins = 0, true
	}
	if err := w.planSetbacks(v, r, now); err != nil {
		return nil, err
	}
	untold := w.passed + r.feed.read
	if len(r.jobs) > 0 || r.progress.GetRunning() != nil || r.progress.GetFailing() != 0 || untold >= tellAfter || untold > 0 && now.Sub(w.told) >= tellEvery {
		w.seen = 0
		return r, nil
	}
	w.at, w.passed, w.seen = r.feed.at, untold, v.Index()
	return nil, nil
}

func (w *worker) planEvents(v *meta.View, r *round) (err error) {
	if !r.row.GetRule().GetEvents() {
		return nil
	}
	if r.feed.at, err = v.Mirrors().Cursor(r.row.GetName()); err != nil {
		return err
	}
	if w.at.Compare(r.feed.at) > 0 {
		r.feed.at = w.at
	}
	return r.feed.each(v, r.row, func(e meta.EventItem, task *metav1.MirrorTask) bool {
		if r.byKey[keyOf(task)] == nil && len(r.jobs) >= share {
			return false
		}
		j := r.add(task)
		j.task, j.event = task, e.EventCursor // the last event says whether the tag was deleted
		return true
	})
}

// runDue says why a run begins now. Only trimmed events end one that is under way, which may have passed their tags (MIRROR-4).
func (w *worker) runDue(r *round, now time.Time) metav1.RunReason {
	p, rule := r.progress, r.row.GetRule()
	switch {
	case r.feed.trimmed:
		return metav1.RunReason_RUN_REASON_TRIMMED
	case p.GetRunning() != nil:
	case w.asked > p.GetLast().GetAnswers():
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

// due says whether a wall time has come, and else wakes the worker for it. 0 is never.
func (w *worker) due(at int64, now time.Time) bool {
	if t := time.Unix(0, at); at != 0 && t.After(now) && t.Before(w.wake) {
		w.wake = t
	}
	return at != 0 && at <= now.UnixNano()
}

// nextRun counts from the end of the last run, so that what was due meanwhile does not pile up. 0: none is planned.
func nextRun(row *metav1.Mirror) int64 {
	last := row.GetProgress().GetLast()
	if row.GetRule().GetSchedule() == "" || last == nil {
		return 0
	}
	s, err := schedule.Parse(row.GetRule().GetSchedule())
	if err != nil { // Check has taken it, but on a node that knows other time zones
		s, _ = schedule.Parse("@hourly")
	}
	return s.Next(time.Unix(0, last.GetEnded()).UTC()).UnixNano()
}

// planSetbacks takes those that have waited longest. A run that somebody asked for tries all.
func (w *worker) planSetbacks(v *meta.View, r *round, now time.Time) error {
	if r.row.GetSetbacks() == 0 {
		return nil
	}
	all, err := v.Mirrors().Setbacks(r.row.GetName())
	slices.SortStableFunc(all, func(a, b *metav1.Setback) int { return cmp.Compare(a.GetNext(), b.GetNext()) })
	r.setbacks = make(map[key]*metav1.Setback, len(all))
	run, taken := r.progress.GetRunning(), 0
	for _, s := range all {
		r.setbacks[keyOf(s.GetTask())] = s
		asked := run.GetReason() == metav1.RunReason_RUN_REASON_REQUEST && s.GetTried() < run.GetBegun()
		switch {
		case !asked && !w.due(s.GetNext(), now):
		case taken < share:
			r.add(s.GetTask())
			taken++
		case asked:
			r.unfinished = true
		}
	}
	return err
}
