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

// run is one scheduled run of retention.
type run struct {
	Keeper
	// id is 0 until it has begun; index is that at which it was found due.
	id, index uint64
	// most is the percentage of a project's tags that may go.
	most int64
	// projects are summed up over the repositories that rules name. removals has only the verdicts that remove.
	projects map[string]*share
	removals []meta.Judgement
}

type share struct{ tags, removed int64 }

// add counts the tags among the verdicts. Replaced images do not count: one moving tag leaves any number of them.
func (s *share) add(verdicts []*meta.Verdict) {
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

// needsApproval reports whether a scheduled run must leave the project alone. Without the floor, a small project could never lose
// a single tag. The floor covers at most half of the tags, so it does not let a run empty a small project.
func (s *share) needsApproval(percent int64) bool {
	return 100*s.removed > percent*s.tags && s.removed > min(approvalFloor, s.tags/2)
}

// retain makes a run if one is due. One that a former leader left goes on under its id, so that one command undoes it.
func (k Keeper) retain(ctx context.Context) error {
	var r *run
	for _, read := range []meta.Read{{Local: true}, {}} {
		err := k.Ledger.View(ctx, read, func(v *meta.View) (err error) {
			r, err = k.due(v)
			return err
		})
		if err != nil || r == nil {
			return err
		}
	}
	rest := pace.Rest(ctx)
	if err := r.plan(ctx, rest); err != nil {
		return fmt.Errorf("plan retention: %w", err)
	}
	if err := r.apply(ctx, rest); err != nil {
		return fmt.Errorf("run retention: %w", err)
	}
	return nil
}

// due answers nil unless the schedule asks for a run and nothing is in doubt.
func (k Keeper) due(v *meta.View) (*run, error) {
	now, err := v.Schedule()
	if err != nil || now.State.GetSchedule() == "" || now.Doubt() != nil {
		return nil, err
	}
	times, err := schedule.Parse(now.State.GetSchedule())
	if err != nil {
		return nil, fmt.Errorf("read the retention schedule: %w", err)
	}
	last := time.Unix(0, now.State.GetScheduled().GetWallTime())
	if last.After(k.Now().Add(time.Hour)) { // by a clock that has been set back since
		last = time.Unix(0, now.State.GetTrusted().GetWallTime())
	}
	if next := times.Next(last); next.IsZero() || next.After(k.Now()) {
		return nil, nil
	}
	rules, err := v.Retention()
	if err != nil {
		return nil, err
	}
	r := &run{Keeper: k, index: v.Index(), most: retention.ApproveAbove(rules.Policy), projects: map[string]*share{}}
	runs, err := rules.Runs()
	if i := slices.IndexFunc(runs, (*metav1.Run).GetScheduled); i >= 0 && runs[i].GetEnded() == nil {
		r.id = runs[i].GetBegun().GetIndex()
	}
	return r, err
}

func (r *run) plan(ctx context.Context, rest func() error) (err error) {
	for after, more := "", true; more && err == nil; more = after != "" {
		var page []meta.Judgement
		err = r.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
			now, err := v.Retention()
			if err == nil {
				page, after, err = now.JudgeSome(policy.Everything, after, rest)
			}
			return err
		})
		for _, j := range page {
			project := meta.ProjectOf(j.Repository)
			sum := cmp.Or(r.projects[project], &share{})
			r.projects[project] = sum
			sum.add(j.Verdicts)
			j.Rules, j.Verdicts = nil, slices.DeleteFunc(j.Verdicts, func(v *meta.Verdict) bool { return !v.Remove })
			if len(j.Verdicts) > 0 {
				r.removals = append(r.removals, j)
			}
		}
	}
	return err
}

func (r *run) apply(ctx context.Context, rest func() error) error {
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
		if r.projects[project].needsApproval(r.most) {
			if len(end.Waiting) < meta.MaxWaiting && !slices.Contains(end.Waiting, project) {
				end.Waiting = append(end.Waiting, project)
			}
			continue
		}
		for _, c := range j.Commands(r.id) {
			result, err := r.propose(ctx, "retention", &metav1.Command{Kind: &metav1.Command_ExpireTags{ExpireTags: c}})
			if err := cmp.Or(err, rest()); err != nil {
				return err
			}
			removed += result.GetCount().GetRows()
		}
	}
	if len(end.Waiting) > 0 {
		r.Log.Warn("retention skipped these projects because it would delete too much; to confirm, use pontoon retention run", "projects", end.Waiting, "percent", r.most)
	}
	r.Log.Info("retention run finished", "run", r.id, "removed", removed)
	_, err := r.propose(ctx, "retention", &metav1.Command{Kind: &metav1.Command_EndRun{EndRun: end}})
	return err
}
