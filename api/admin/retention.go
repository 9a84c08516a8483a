package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// planBound is how long a part of a plan may be, in bytes.
const planBound = 4 << 20

// retainer serves RetentionService.
type retainer struct{ history }

func (r retainer) GetRetention(ctx context.Context, _ *adminv1.GetRetentionRequest) (*adminv1.GetRetentionResponse, error) {
	out := &adminv1.GetRetentionResponse{}
	return out, look(ctx, r.ledger, "", func(v sight) error {
		now, err := v.Retention()
		if err != nil {
			return err
		}
		w := v.window()
		if out.Policy, out.Revision = now.Policy, now.State.GetRevision(); w.whole { // the last change may be another project's
			out.Set = actOf(now.State.GetSet())
		}
		out.Policy.Rules = slices.DeleteFunc(out.Policy.Rules, func(rule *metav1.RetentionRule) bool {
			return !v.rights.Allows(policy.Review, rule.GetRepositories()...)
		})
		out.Policy.Rules = mapped(out.Policy.GetRules(), w.showRetentionRule)
		out.Waiting = now.Waiting(func(project string) bool { return v.rights.Allows(policy.Review, projectPattern(project)) })
		runs, err := now.Runs()
		for _, run := range runs {
			if v.rights.Allows(policy.Review, run.GetRepositories()) {
				out.Runs = append(out.Runs, &adminv1.RetentionRun{
					Begun: actOf(run.GetBegun()), Ended: actOf(run.GetEnded()), Undone: actOf(run.GetUndone()),
					Repositories: run.GetRepositories(), Removed: run.GetRemoved(),
				})
			}
		}
		return err
	})
}

func (r retainer) SetRetention(ctx context.Context, req *adminv1.SetRetentionRequest) (*adminv1.SetRetentionResponse, error) {
	if text := req.GetPolicy().GetSchedule(); text != "" && r.CheckSchedule != nil {
		if err := r.CheckSchedule(text); err != nil {
			return nil, invalid(metav1.Noun_NOUN_RETENTION, "schedule: %v", err)
		}
	}
	c := &metav1.Command{Kind: &metav1.Command_SetRetention{SetRetention: &metav1.SetRetention{Revision: req.GetRevision(), Policy: req.GetPolicy()}}}
	var result *metav1.Result
	err := look(ctx, r.ledger, "", func(v sight) error {
		now, err := v.Retention()
		if err != nil {
			return err
		}
		v.window().restoreRetention(req.GetPolicy(), now.Policy)
		result, err = v.try(ctx, c)
		return cmp.Or(mayRemove(r.noDelete, v.rights), v.CheckRuleVersion(req.GetPolicy().GetRules()...), err,
			v.CheckScheduleVersion(req.GetPolicy().GetSchedule()))
	})
	if err == nil && !req.GetPreview() {
		result, err = cause(ctx, r.ledger, c)
	}
	return &adminv1.SetRetentionResponse{Revision: req.GetRevision() + uint64(result.GetCount().GetRows())}, err
}

func (r retainer) ApplyRetention(ctx context.Context, req *adminv1.ApplyRetentionRequest) (*adminv1.ApplyRetentionResponse, error) {
	planned, err := r.planned(ctx, req)
	if err != nil {
		return nil, err
	}
	out := &adminv1.ApplyRetentionResponse{Run: req.GetRun()}
	if out.GetRun() == 0 {
		plan := req.GetPlan()
		begin := &metav1.BeginRun{Repositories: plan.GetRepositories(), Planned: plan.GetIndex(), Era: plan.GetEra(), Once: plan.GetOnce() != nil}
		result, err := cause(ctx, r.ledger, &metav1.Command{Kind: &metav1.Command_BeginRun{BeginRun: begin}})
		if err != nil {
			return nil, err
		}
		out.Run = result.GetIndex()
	}
	for _, repository := range slices.Sorted(maps.Keys(planned)) {
		if err := r.expire(ctx, repository, req.GetPlan().GetOnce(), planned[repository], out); err != nil {
			return nil, fmt.Errorf("run %d stopped at %s: %w", out.GetRun(), repository, err)
		}
	}
	if !req.GetMore() {
		_, err = cause(ctx, r.ledger, &metav1.Command{Kind: &metav1.Command_EndRun{EndRun: &metav1.EndRun{Run: out.GetRun()}}})
	}
	return out, err
}

// planned checks a plan, and answers what it removes by repository and tag.
func (r retainer) planned(ctx context.Context, req *adminv1.ApplyRetentionRequest) (map[string]map[string]*adminv1.Verdict, error) {
	in, err := selectionOf(req.GetPlan().GetRepositories())
	if err != nil {
		return nil, err
	}
	planned := map[string]map[string]*adminv1.Verdict{}
	for _, v := range req.GetVerdicts() {
		name := v.GetRepository()
		if meta.ParseRepository(name) != nil || !in.has(name) {
			return nil, invalid(metav1.Noun_NOUN_RETENTION, "the plan applies to %s, but lists %.255q", in, name)
		}
		if !v.GetRemove() {
			continue
		}
		if planned[name] == nil {
			planned[name] = map[string]*adminv1.Verdict{}
		}
		planned[name][v.GetTag()] = v
	}
	return planned, look(ctx, r.ledger, string(in), func(v sight) error {
		system, err := v.System()
		if err == nil && system.GetClusterId() != req.GetPlan().GetClusterId() {
			err = meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_RETENTION, "the plan is from another cluster, or from before a restore: create a new plan")
		}
		if err == nil && req.GetRun() == 0 {
			err = in.found(v.View)
		}
		return cmp.Or(mayRemove(r.noDelete, v.rights), err)
	})
}

// expire judges a repository anew, and removes what both that and the plan name.
func (r retainer) expire(ctx context.Context, repository string, once *metav1.RetentionRule, planned map[string]*adminv1.Verdict,
	out *adminv1.ApplyRetentionResponse,
) error {
	var j meta.Judgement
	rest := r.rest(ctx)
	err := look(ctx, r.ledger, repository, func(v sight) error {
		now, err := v.Retention()
		if err == nil {
			now, err = now.Once(once)
		}
		if err == nil {
			j, err = now.Judge(repository, rest)
		}
		return err
	})
	if err != nil {
		return err
	}
	agree(j, planned)
	for _, c := range j.Commands(out.GetRun()) {
		result, err := cause(ctx, r.ledger, &metav1.Command{Kind: &metav1.Command_ExpireTags{ExpireTags: c}})
		if err := cmp.Or(err, rest()); err != nil {
			return err
		}
		out.Removed += result.GetCount().GetRows()
		for _, t := range c.GetTags() {
			if !slices.Contains(result.GetCount().GetSpared(), t.GetTag()) {
				delete(planned, t.GetTag())
			}
		}
	}
	for _, tag := range slices.Sorted(maps.Keys(planned)) {
		out.Spared = append(out.Spared, planned[tag])
	}
	return nil
}

// agree takes from a judgement what the plan does not name. Each verdict of the plan then says why its tag stays, if it does.
func agree(j meta.Judgement, planned map[string]*adminv1.Verdict) {
	for _, p := range planned {
		p.Remove, p.Rule, p.Reason = false, "", "already deleted, or no rule matches it"
	}
	for _, v := range j.Verdicts {
		switch p := planned[v.Name]; {
		case p == nil:
			v.Remove = false
		case p.GetRevision() != v.Revision || p.GetDigest() != meta.Digest(v.Image).String():
			v.Remove, p.Reason = false, "written since the plan"
		case !v.Remove:
			p.Rule, p.Reason = v.Rule, v.Reason
		default:
			p.Reason = "pushed, pulled, pinned, frozen or protected during the run"
		}
	}
}
