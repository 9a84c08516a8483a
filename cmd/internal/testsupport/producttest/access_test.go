package producttest

import (
	"context"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func accessExecutors(executors executorTable) {
	executors["create-project"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.projects().CreateProject(ctx, &adminv1.CreateProjectRequest{Project: c.Project}))
	}
	executors["delete-project"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.projects().DeleteProject(ctx, &adminv1.DeleteProjectRequest{Project: c.Project}))
	}
	executors["set-visibility"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.projects().UpdateProject(ctx, &adminv1.UpdateProjectRequest{Project: c.Project, Visibility: &c.Mode}))
	}
	executors["set-member"] = func(ctx context.Context, c *call) ([]string, error) {
		if c.Role == "" {
			return done(c.projects().RemoveProjectMember(ctx, &adminv1.RemoveProjectMemberRequest{
				Project: c.Project, Subject: c.Subject, Force: true,
			}))
		}
		req := &adminv1.SetProjectMemberRequest{Project: c.Project, Subject: c.Subject, Role: c.Role, Force: true}
		return done(c.projects().SetProjectMember(ctx, req))
	}
	executors["set-rule"] = func(ctx context.Context, c *call) ([]string, error) {
		return c.editAccessFile(ctx, "rules", func(p *metav1.Policy) {
			p.Rules = slices.DeleteFunc(p.Rules, func(r *metav1.Rule) bool {
				return r.GetName() == c.Name || strings.HasPrefix(r.GetName(), "own-")
			})
			if c.Role != "" {
				rule := &metav1.Rule{
					Name: c.Name, Who: []string{c.Subject}, Role: c.Role, Repositories: []string{c.Repo}, Tags: strings.Fields(c.Tag),
				}
				p.Rules = append(p.Rules, rule)
			}
		})
	}
	executors["add-project-rule"] = addProjectRule
	executors["list-permissions"] = func(ctx context.Context, c *call) ([]string, error) {
		res, err := c.access().ListVerbs(ctx, &adminv1.ListVerbsRequest{Repositories: c.Repo})
		return res.GetVerbs(), err
	}
}

func (c *call) projects() adminv1connect.ProjectServiceClient {
	return site.API(c.client, adminv1connect.NewProjectServiceClient)
}

func (c *call) access() adminv1connect.AccessServiceClient {
	return site.API(c.client, adminv1connect.NewAccessServiceClient)
}

func (c *call) editAccessFile(ctx context.Context, section string, edit func(*metav1.Policy)) ([]string, error) {
	res, err := c.access().GetPolicy(ctx, &adminv1.GetPolicyRequest{})
	if err != nil {
		return nil, err
	}
	edit(res.GetPolicy())
	req := &adminv1.ApplyPolicyRequest{Policy: res.GetPolicy(), Sections: []string{section}, KeepDelegatedAfter: new(uint64)}
	return done(c.access().ApplyPolicy(ctx, req))
}

func addProjectRule(ctx context.Context, c *call) ([]string, error) {
	res, err := c.access().ListVerbs(ctx, &adminv1.ListVerbsRequest{Repositories: "**"})
	if err != nil || slices.Contains(res.GetVerbs(), "administer") {
		return nil, err
	}
	rule := &metav1.Rule{Name: "own-" + c.Project, Who: []string{"user:ben"}, Role: "pinner", Repositories: []string{c.Project + "/**"}}
	return c.editAccessFile(ctx, "rules", func(p *metav1.Policy) {
		p.Rules = slices.DeleteFunc(p.Rules, func(r *metav1.Rule) bool { return r.GetName() == rule.GetName() })
		p.Rules = append(p.Rules, rule)
	})
}
