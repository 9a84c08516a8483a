package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/retention"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// retentionRun is one run of the registry's or a project's schedule.
type retentionRun struct {
	Keeper
	// project is empty for the registry's schedule.
	project string
	// id is 0 until the run has begun. index is the log index at which the run was found to be due.
	id, index uint64
	// projects holds the tag counts of the repositories that rules apply to, by project. maxPercent holds the percentage of
	// them that the run may delete without approval. removals holds only the decisions to delete.
	projects   map[string]*tagCounts
	maxPercent map[string]int64
	removals   []meta.Judgement
}

type tagCounts struct{ tags, removed int64 }

// add counts the tags among the retention decisions. It skips replaced images, because one moving tag can leave any
// number of them.
func (s *tagCounts) add(verdicts []*meta.Verdict) {
	for _, v := range verdicts {
		if meta.NamesReplacedImage(v.Name) {
			continue
		}
		s.tags++
		if v.Remove {
			s.removed++
		}
	}
}

// approvalFloor is how many tags of a project a scheduled run may remove even if they exceed the percentage.
const approvalFloor = 5

// needsApproval reports whether a scheduled run must skip the project because it would remove more than percent of its
// tags. Without approvalFloor, a small project could never lose a single tag. That allowance covers at most half of the
// tags, so it does not let a run empty a small project.
func (s *tagCounts) needsApproval(percent int64) bool {
	return 100*s.removed > percent*s.tags && s.removed > min(approvalFloor, s.tags/2)
}

// retain performs the retention runs that are due, one at a time. A run that fails does not stop the others.
func (k Keeper) retain(ctx context.Context) error {
	var due []string
	err := k.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		due, err = k.findDue(ctx, v)
		return err
	})
	rest := pace.Rest(ctx)
	throttle := func() error {
		health.Progress(ctx)
		return rest()
	}
	for i := 0; i < len(due) && ctx.Err() == nil; i++ {
		err = cmp.Or(err, k.runSchedule(ctx, due[i], throttle), throttle())
	}
	return err
}

// findDue returns the projects whose schedules are due, and reports the times of the last and the next run.
func (k Keeper) findDue(ctx context.Context, v *meta.View) (due []string, err error) {
	var last, first time.Time
	all, err := v.Schedules()
	for _, s := range all {
		stamp := s.State.GetScheduled()
		ended := time.Unix(0, stamp.GetWallTime())
		if stamp.GetIndex() > s.State.GetSet().GetIndex() && ended.After(last) { // setting a schedule writes the stamp too
			last = ended
		}
		next, parseErr := k.nextRun(s)
		err = cmp.Or(err, parseErr)
		if next.IsZero() {
			continue
		}
		if first.IsZero() || next.Before(first) {
			first = next
		}
		if !next.After(k.Now()) {
			due = append(due, s.Project())
		}
	}
	health.Schedule(ctx, last, first)
	return due, err
}

// runSchedule performs the run of one schedule if it is still due. It resumes a previous leader's run under the same ID, so
// that one command can undo it.
func (k Keeper) runSchedule(ctx context.Context, project string, throttle func() error) error {
	r := &retentionRun{Keeper: k, project: project, projects: map[string]*tagCounts{}, maxPercent: map[string]int64{}}
	var due bool
	err := k.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		s, err := v.ProjectSchedule(project)
		r.index = v.Index()
		if err == nil {
			due, err = k.isDue(s)
		}
		if due {
			r.id, err = s.Unfinished()
		}
		return err
	})
	if err != nil || !due {
		return err
	}
	if err := r.plan(ctx, throttle); err != nil {
		return fmt.Errorf("plan retention in %s: %w", retention.Scope(project), err)
	}
	if err := r.apply(ctx, throttle); err != nil {
		return fmt.Errorf("run retention in %s: %w", retention.Scope(project), err)
	}
	return nil
}

// isDue reports whether a schedule calls for a run, and the state has no reason to suspend it.
func (k Keeper) isDue(s meta.Schedule) (bool, error) {
	next, err := k.nextRun(s)
	return !next.IsZero() && !next.After(k.Now()), err
}

// nextRun returns when the next run of a schedule is due, or the zero time if there is none or the state suspends it.
func (k Keeper) nextRun(s meta.Schedule) (time.Time, error) {
	if s.State.GetSchedule() == "" {
		return time.Time{}, nil
	}
	times, err := schedule.Parse(s.State.GetSchedule())
	if err != nil {
		return time.Time{}, fmt.Errorf("read the retention schedule of %s: %w", retention.Scope(s.Project()), err)
	}
	last := time.Unix(0, s.State.GetScheduled().GetWallTime())
	if last.After(k.Now().Add(time.Hour)) { // the clock has been set back since the last run
		last = time.Unix(0, s.State.GetTrusted().GetWallTime())
	}
	next := times.Next(last)
	if !next.After(k.Now()) && s.Doubt() != nil {
		return time.Time{}, nil
	}
	return next, nil
}

// checkWaiting returns an error while retention waits for an approval. The pause of a cluster is reported elsewhere.
func (k Keeper) checkWaiting(ctx context.Context) error {
	return k.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		paused, err := v.Paused()
		if paused || err != nil {
			return err
		}
		rules, err := v.Retention()
		if waiting := rules.Waiting(func(string) bool { return true }); waiting != "" {
			return health.Identify(errors.New(waiting), "retention-waiting", "")
		}
		return err
	})
}

func (r *retentionRun) plan(ctx context.Context, throttle func() error) (err error) {
	for after, more := "", true; more && err == nil; more = after != "" {
		var page []meta.Judgement
		err = r.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
			rules, err := v.Retention()
			if err == nil {
				page, after, err = rules.JudgeSome(retention.Scope(r.project), after, throttle)
			}
			for _, j := range page {
				r.maxPercent[meta.ProjectOf(j.Repository)] = rules.ApproveAbove(meta.ProjectOf(j.Repository))
			}
			return err
		})
		for _, j := range page {
			project := meta.ProjectOf(j.Repository)
			counts := cmp.Or(r.projects[project], &tagCounts{})
			r.projects[project] = counts
			if r.project == "" {
				j.KeepSelfScheduled()
			}
			counts.add(j.Verdicts)
			j.Rules, j.Verdicts = nil, slices.DeleteFunc(j.Verdicts, func(v *meta.Verdict) bool { return !v.Remove })
			if len(j.Verdicts) > 0 {
				r.removals = append(r.removals, j)
			}
		}
	}
	return err
}

func (r *retentionRun) apply(ctx context.Context, throttle func() error) error {
	if r.id == 0 {
		begin := &metav1.BeginRun{Repositories: retention.Scope(r.project), Scheduled: true, Planned: r.index}
		result, err := r.propose(ctx, "retention", &metav1.Command{Kind: &metav1.Command_BeginRun{BeginRun: begin}})
		if err != nil {
			return err
		}
		r.id = result.GetIndex()
	}
	var removed int64
	end := &metav1.EndRun{Run: r.id}
	for _, j := range r.removals {
		project := meta.ProjectOf(j.Repository)
		if r.projects[project].needsApproval(r.maxPercent[project]) {
			if len(end.Waiting) < meta.MaxWaiting && !slices.Contains(end.Waiting, project) {
				end.Waiting = append(end.Waiting, project)
			}
			continue
		}
		for _, c := range j.Commands(r.id) {
			result, err := r.propose(ctx, "retention", &metav1.Command{Kind: &metav1.Command_ExpireTags{ExpireTags: c}})
			if err := cmp.Or(err, throttle()); err != nil {
				return err
			}
			removed += result.GetCount().GetRows()
		}
	}
	if len(end.Waiting) > 0 {
		r.Log.Warn("retention skipped these projects because it would delete too much; to confirm, use pontoon retention run",
			"projects", end.Waiting)
	}
	r.Log.Info("retention run finished", "run", r.id, "repositories", retention.Scope(r.project), "removed", removed)
	_, err := r.propose(ctx, "retention", &metav1.Command{Kind: &metav1.Command_EndRun{EndRun: end}})
	return err
}
