package producttest

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type retentionPlan = adminv1.ApplyRetentionRequest

func retentionExecutors(executors executorTable) {
	executors["set-retention"] = setRetention
	executors["run-retention"] = runRetention
	executors["plan-retention"] = func(ctx context.Context, c *call) ([]string, error) {
		plan, err := c.planRetention(ctx)
		if err == nil {
			c.plans[c.Project] = plan
		}
		return tagsOfVerdicts(plan.GetVerdicts()), err
	}
	executors["undo-retention"] = func(ctx context.Context, c *call) ([]string, error) {
		const unknownRun = 1
		return c.undelete(ctx, &adminv1.RestoreRequest{
			Repositories: c.Repo, Run: cmp.Or(c.runs[c.Repo], unknownRun), Move: c.Mode == "overwrite",
		})
	}
	executors["list-retention"] = func(ctx context.Context, c *call) (names []string, _ error) {
		res, err := c.retention().GetRetention(ctx, &adminv1.GetRetentionRequest{})
		for _, rule := range res.GetPolicy().GetRules() {
			project, _, _ := strings.Cut(rule.GetRepositories()[0], "/")
			names = append(names, project+"/"+rule.GetName())
		}
		return names, err
	}
}

func (c *call) retention() adminv1connect.RetentionServiceClient {
	return site.API(c.client, adminv1connect.NewRetentionServiceClient)
}

func setRetention(ctx context.Context, c *call) ([]string, error) {
	rule := &metav1.RetentionRule{Name: c.Name, Repositories: []string{c.Repo}, Tags: []string{c.Tag}}
	switch c.Mode {
	case "keep":
		rule.KeepAlways = true
	case "newest":
		rule.KeepNewest, rule.DeleteAfter = int32(c.N), new(int64)
	case "last-pulled":
		rule.KeepLastPulled, rule.DeleteAfter = int32(c.N), new(int64)
	default:
		rule.DeleteAfter = new(int64(c.Duration()))
	}
	current, err := c.retention().GetRetention(ctx, &adminv1.GetRetentionRequest{Project: c.Project})
	if err != nil {
		return nil, err
	}
	policy := &metav1.RetentionPolicy{Rules: []*metav1.RetentionRule{rule}}
	return done(c.retention().SetRetention(ctx, &adminv1.SetRetentionRequest{
		Project: c.Project, Revision: current.GetRevision(), Policy: policy,
	}))
}

func (c *call) planRetention(ctx context.Context) (*retentionPlan, error) {
	pages, err := receive(c.retention().PlanRetention(ctx, &adminv1.PlanRetentionRequest{
		Repositories: c.Project + "/**", OnlyRemoved: true,
	}))
	plan := &retentionPlan{}
	for _, page := range pages {
		plan.Plan, plan.Verdicts = page.GetSummary(), append(plan.Verdicts, page.GetVerdicts()...)
	}
	return plan, err
}

func runRetention(ctx context.Context, c *call) (deleted []string, err error) {
	plan := c.plans[c.Project]
	if plan == nil || c.Mode != "saved" {
		plan, err = c.planRetention(ctx)
		if err != nil {
			return nil, err
		}
	}
	res, err := c.retention().ApplyRetention(ctx, plan)
	if err != nil {
		return nil, err
	}
	for i, tag := range tagsOfVerdicts(plan.GetVerdicts()) {
		if !slices.Contains(tagsOfVerdicts(res.GetSpared()), tag) {
			deleted = append(deleted, tag)
			c.runs[plan.GetVerdicts()[i].GetRepository()] = res.GetRun()
		}
	}
	return deleted, nil
}

func tagsOfVerdicts(verdicts []*adminv1.Verdict) (tags []string) {
	for _, v := range verdicts {
		tags = append(tags, v.GetRepository()+":"+v.GetTag())
	}
	return tags
}
