package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxPlanBytes limits the size of one part of a retention plan.
const maxPlanBytes = 4 << 20

// retentionService implements RetentionService.
type retentionService struct{ historyService }

func (r retentionService) GetRetention(ctx context.Context, req *adminv1.GetRetentionRequest) (*adminv1.GetRetentionResponse, error) {
	out := &adminv1.GetRetentionResponse{Project: req.GetProject()}
	return out, viewAsCaller(ctx, r.ledger, "", func(v callerView) error {
		current, err := v.Retention()
		if err := cmp.Or(err, current.CheckProject(req.GetProject(), v.rights)); err != nil {
			return err
		}
		reviewed := v.reviewScope()
		listed := reviewed
		if req.GetProject() != "" {
			listed = newReviewScope([]string{req.GetProject(), retention.Scope(req.GetProject())})
		}
		rules, err := current.Rules(listed.patterns...)
		if err != nil {
			return err
		}
		rules = filter(rules, func(rule *metav1.RetentionRule) bool {
			return v.rights.Allows(policy.Review, rule.GetRepositories()...) && listed.overlaps(rule.GetRepositories())
		})
		out.Policy = &metav1.RetentionPolicy{
			Schedule:     current.Policy.GetSchedule(),
			ApproveAbove: current.Policy.GetApproveAbove(),
			Rules:        mapped(rules, reviewed.showRetentionRule),
		}
		locked := current.Locked(v.rights)
		for _, rule := range rules {
			if locked[retention.FullName(rule)] && v.rights.Allows(policy.Administer, rule.GetRepositories()...) {
				out.ReadOnlyRules = append(out.ReadOnlyRules, retention.FullName(rule))
			}
		}
		if req.GetProject() == "" {
			describeRegistryRetention(v, current, out)
		} else {
			describeProjectRetention(v, current, out)
		}
		runs, err := current.RunsIn(listed.patterns...)
		for _, run := range runs {
			if v.rights.Allows(policy.Review, run.GetRepositories()) && listed.overlaps([]string{run.GetRepositories()}) {
				out.Runs = append(out.Runs, &adminv1.RetentionRun{
					Begun: actOf(run.GetBegun()), Ended: actOf(run.GetEnded()), Undone: actOf(run.GetUndone()),
					Repositories: run.GetRepositories(), Removed: run.GetRemoved(),
				})
			}
		}
		return err
	})
}

// describeRegistryRetention completes a response whose policy has all rules that the caller may review.
func describeRegistryRetention(v callerView, current meta.Retention, out *adminv1.GetRetentionResponse) {
	out.Revision = current.State.GetRevision()
	if v.rights.Allows(policy.Review, policy.Everything) { // the last change may belong to another project
		out.Set = actOf(current.State.GetSet())
	}
	out.Waiting = current.Waiting(func(project string) bool { return v.rights.Allows(policy.Review, projectPattern(project)) })
	if !v.rights.Allows(policy.Administer, policy.Everything) {
		return
	}
	for _, rule := range out.GetPolicy().GetRules() {
		if _, own := findByName(current.ProjectPolicy(retention.Project(rule)).GetRules(), rule.GetName()); own {
			out.SelfServiceRules = append(out.SelfServiceRules, retention.FullName(rule))
		}
	}
}

// describeProjectRetention completes a response whose policy has the rules that apply to a project. It moves the registry's part
// out of that policy.
func describeProjectRetention(v callerView, current meta.Retention, out *adminv1.GetRetentionResponse) {
	project, rules := out.GetProject(), out.GetPolicy().GetRules()
	own := current.ProjectPolicy(project)
	out.RegistryPolicy, out.Revision = out.GetPolicy(), current.Revision(project)
	out.RegistryPolicy.Rules = filter(rules, func(rule *metav1.RetentionRule) bool { return retention.Project(rule) != project })
	out.Policy = &metav1.RetentionPolicy{
		Schedule: own.GetSchedule(), ApproveAbove: own.GetApproveAbove(),
		Rules: filter(rules, func(rule *metav1.RetentionRule) bool { return retention.Project(rule) == project }),
	}
	if v.rights.Allows(policy.Review, retention.Scope(project)) {
		out.Waiting = current.WaitingIn(project)
	}
}

// restoreHiddenExceptions replaces each given rule that equals the visible form of a stored rule with the stored rule. given
// may be nil.
func (v callerView) restoreHiddenExceptions(given *metav1.RetentionPolicy, current meta.Retention) {
	reviewed := v.reviewScope()
	for i := 0; !reviewed.all && i < len(given.GetRules()); i++ {
		rule := given.GetRules()[i]
		if !v.rights.Allows(policy.Review, rule.GetRepositories()...) {
			continue
		}
		for _, p := range []*metav1.RetentionPolicy{current.Policy, current.ProjectPolicy(retention.Project(rule))} {
			for _, stored := range p.GetRules() {
				if stored.GetName() == rule.GetName() && proto.Equal(reviewed.showRetentionRule(stored), rule) {
					given.Rules[i] = stored
				}
			}
		}
	}
}

func (r retentionService) SetRetention(ctx context.Context, req *adminv1.SetRetentionRequest) (*adminv1.SetRetentionResponse, error) {
	if text := req.GetPolicy().GetSchedule(); text != "" && r.CheckSchedule != nil {
		if err := r.CheckSchedule(text); err != nil {
			return nil, invalidField(metav1.Noun_NOUN_RETENTION, "schedule", "%v", err)
		}
	}
	set := &metav1.SetRetention{Revision: req.GetRevision(), Policy: req.GetPolicy(), Project: req.GetProject()}
	c := &metav1.Command{Kind: &metav1.Command_SetRetention{SetRetention: set}}
	var result *metav1.Result
	err := viewAsCaller(ctx, r.ledger, "", func(v callerView) error {
		now, err := v.Retention()
		if err := cmp.Or(err, now.CheckProject(req.GetProject(), v.rights)); err != nil {
			return err
		}
		v.restoreHiddenExceptions(req.GetPolicy(), now)
		result, err = v.try(ctx, c)
		return cmp.Or(checkDeleteEnabled(r.noDelete, v.rights), err,
			v.CheckScheduleVersion(req.GetPolicy().GetSchedule()))
	})
	if err == nil && !req.GetPreview() {
		result, err = propose(ctx, r.ledger, c)
	}
	return &adminv1.SetRetentionResponse{Revision: req.GetRevision() + uint64(result.GetCount().GetRows())}, err
}

func (r retentionService) ApplyRetention(ctx context.Context, req *adminv1.ApplyRetentionRequest) (*adminv1.ApplyRetentionResponse, error) {
	planned, err := r.checkPlan(ctx, req)
	if err != nil {
		return nil, err
	}
	out := &adminv1.ApplyRetentionResponse{Run: req.GetRun()}
	if out.GetRun() == 0 {
		plan := req.GetPlan()
		begin := &metav1.BeginRun{
			Repositories: plan.GetRepositories(),
			Planned:      plan.GetIndex(),
			Era:          plan.GetEra(),
			Once:         plan.GetOnce() != nil,
		}
		result, err := propose(ctx, r.ledger, &metav1.Command{Kind: &metav1.Command_BeginRun{BeginRun: begin}})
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
		_, err = propose(ctx, r.ledger, &metav1.Command{Kind: &metav1.Command_EndRun{EndRun: &metav1.EndRun{Run: out.GetRun()}}})
	}
	return out, err
}

// checkPlan validates a plan, and returns its deletions by repository and tag.
func (r retentionService) checkPlan(
	ctx context.Context, req *adminv1.ApplyRetentionRequest,
) (map[string]map[string]*adminv1.Verdict, error) {
	in, err := parsePattern(req.GetPlan().GetRepositories())
	if err != nil {
		return nil, err
	}
	planned := map[string]map[string]*adminv1.Verdict{}
	for _, v := range req.GetVerdicts() {
		name := v.GetRepository()
		if meta.ParseRepository(name) != nil || !in.covers(name) {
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
	return planned, viewAsCaller(ctx, r.ledger, string(in), func(v callerView) error {
		system, err := v.System()
		if err == nil && system.GetClusterId() != req.GetPlan().GetClusterId() {
			err = meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_RETENTION,
				"the plan is from another cluster, or from before a restore: create a new plan")
		}
		if err == nil && req.GetRun() == 0 {
			err = in.checkMatches(v.View)
		}
		return cmp.Or(checkDeleteEnabled(r.noDelete, v.rights), err)
	})
}

// expire evaluates the rules for a repository again, and deletes the tags that both the new result and the plan select.
func (r retentionService) expire(ctx context.Context, repository string, once *metav1.RetentionRule, planned map[string]*adminv1.Verdict,
	out *adminv1.ApplyRetentionResponse,
) error {
	var j meta.Judgement
	throttle := r.throttle(ctx)
	err := viewAsCaller(ctx, r.ledger, repository, func(v callerView) error {
		now, err := v.Retention()
		if err == nil {
			now, err = now.Once(once)
		}
		if err == nil {
			j, err = now.Judge(repository, throttle)
		}
		return err
	})
	if err != nil {
		return err
	}
	intersectWithPlan(j, planned)
	for _, c := range j.Commands(out.GetRun()) {
		result, err := propose(ctx, r.ledger, &metav1.Command{Kind: &metav1.Command_ExpireTags{ExpireTags: c}})
		if err := cmp.Or(err, throttle()); err != nil {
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

// intersectWithPlan removes from j the deletions that the plan does not list. It also sets the reason in each planned
// verdict, which is reported if the tag ends up being kept.
func intersectWithPlan(j meta.Judgement, planned map[string]*adminv1.Verdict) {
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
