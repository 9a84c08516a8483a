package lifecycle

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// retentionRun is one scheduled retention run.
type retentionRun struct {
	Keeper
	// id is 0 until the run has begun. index is the log index at which the run was found to be due.
	id, index uint64
	// maxPercent is the percentage of a project's tags that the run may delete without approval.
	maxPercent int64
	// projects holds the tag counts of the repositories that rules apply to, by project. removals holds only the
	// decisions to delete.
	projects map[string]*tagCounts
	removals []meta.Judgement
}

type tagCounts struct{ tags, removed int64 }

// add counts the tags among the retention decisions. It skips replaced images, because one moving tag can leave any
// number of them.
func (s *tagCounts) add(verdicts []*meta.Verdict) {
	for _, v := range verdicts {
		if meta.NamesReplacedImage(v.Name) {
			continue
		}
		if s.tags++; v.Remove {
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

// retain performs a retention run if one is due. It resumes a previous leader's run under the same ID, so that one
// command can undo it.
func (k Keeper) retain(ctx context.Context) error {
	var r *retentionRun
	for _, read := range []meta.Read{{Local: true}, {}} {
		err := k.Ledger.View(ctx, read, func(v *meta.View) (err error) {
			r, err = k.dueRun(v)
			return err
		})
		if err != nil || r == nil {
			return err
		}
	}
	throttle := pace.Rest(ctx)
	if err := r.plan(ctx, throttle); err != nil {
		return fmt.Errorf("plan retention: %w", err)
	}
	if err := r.apply(ctx, throttle); err != nil {
		return fmt.Errorf("run retention: %w", err)
	}
	return nil
}

// dueRun returns the run that is due. It returns nil if there is none, or if the state has a reason to suspend scheduled
// runs.
func (k Keeper) dueRun(v *meta.View) (*retentionRun, error) {
	current, err := v.Schedule()
	if err != nil || current.State.GetSchedule() == "" || current.Doubt() != nil {
		return nil, err
	}
	times, err := schedule.Parse(current.State.GetSchedule())
	if err != nil {
		return nil, fmt.Errorf("read the retention schedule: %w", err)
	}
	last := time.Unix(0, current.State.GetScheduled().GetWallTime())
	if last.After(k.Now().Add(time.Hour)) { // the clock has been set back since the last run
		last = time.Unix(0, current.State.GetTrusted().GetWallTime())
	}
	if next := times.Next(last); next.IsZero() || next.After(k.Now()) {
		return nil, nil
	}
	rules, err := v.Retention()
	if err != nil {
		return nil, err
	}
	r := &retentionRun{Keeper: k, index: v.Index(), maxPercent: retention.ApproveAbove(rules.Policy), projects: map[string]*tagCounts{}}
	runs, err := rules.Runs()
	if i := slices.IndexFunc(runs, (*metav1.Run).GetScheduled); i >= 0 && runs[i].GetEnded() == nil {
		r.id = runs[i].GetBegun().GetIndex()
	}
	return r, err
}

func (r *retentionRun) plan(ctx context.Context, throttle func() error) (err error) {
	for after, more := "", true; more && err == nil; more = after != "" {
		var page []meta.Judgement
		err = r.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
			rules, err := v.Retention()
			if err == nil {
				page, after, err = rules.JudgeSome(policy.Everything, after, throttle)
			}
			return err
		})
		for _, j := range page {
			project := meta.ProjectOf(j.Repository)
			counts := cmp.Or(r.projects[project], &tagCounts{})
			r.projects[project] = counts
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
		begin := &metav1.BeginRun{Repositories: policy.Everything, Scheduled: true, Planned: r.index}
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
		if r.projects[project].needsApproval(r.maxPercent) {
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
		r.Log.Warn("retention skipped these projects because it would delete too much; to confirm, use pontoon retention run", "projects", end.Waiting, "percent", r.maxPercent)
	}
	r.Log.Info("retention run finished", "run", r.id, "removed", removed)
	_, err := r.propose(ctx, "retention", &metav1.Command{Kind: &metav1.Command_EndRun{EndRun: end}})
	return err
}
