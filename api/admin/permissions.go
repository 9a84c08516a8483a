package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

type permissionService struct{ access *accessService }

func (s permissionService) ListPermissions(
	ctx context.Context, req *adminv1.ListPermissionsRequest,
) (*adminv1.ListPermissionsResponse, error) {
	out := &adminv1.ListPermissionsResponse{}
	return out, s.access.viewAccounts(ctx, policy.Everything, func(v callerView, known accounts) (err error) {
		out.Sources = known.sources
		if !known.required {
			all := []string{policy.Everything}
			out.Accounts = []*adminv1.AccountPermissions{{Subject: policy.Anonymous, Pull: all, Push: all}}
			return nil
		}
		var page []string
		out.NextPageToken, err = v.pageSubjects(req, "", known.principalsFor(req), func(subject string) { page = append(page, subject) })
		if err != nil {
			return err
		}
		for _, subject := range page {
			account, err := v.permissionsOf(known, subject)
			if err := cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			out.Accounts = append(out.Accounts, account)
		}
		return nil
	})
}

// principalsFor returns the accounts that a page may need, and every principal of the access policy and the projects. It may repeat them.
func (a accounts) principalsFor(req pageRequest) []string {
	principals := append(a.knownSubjectsAfter(req.GetPageToken(), subjectsNeeded(req)), policy.Anonymous, policy.Everybody)
	robots := allNames(a.rules.Policy().GetRobots())
	for _, name := range a.rules.ProjectNames() {
		project := a.rules.ProjectPolicy(name)
		principals = append(principals, principalsOf(project)...)
		robots = append(robots, allNames(project.GetRobots())...)
	}
	for _, name := range robots {
		principals = append(principals, policy.KindRobot+name)
	}
	return filter(principals, func(principal string) bool { return principal != policy.Nobody })
}

// permissionsOf evaluates the rules for a subject as a request of that subject would.
func (v callerView) permissionsOf(known accounts, subject string) (*adminv1.AccountPermissions, error) {
	out := &adminv1.AccountPermissions{
		Subject: subject,
		NoLogin: known.loginProblem(subject) != "",
		From:    v.rules().Robot(subject).GetFrom(),
	}
	id := v.simulateLogin(known, subject)
	if _, err := v.Access().Rights(id); err != nil {
		out.Disabled = true
		return out, unlessDenial(err)
	}
	id.Groups = nil // a provider's groups have their own entries
	for rule := range v.rules().For(id, nil).OwnRules() {
		if policy.RoleHas(rule.GetRole(), policy.Pull) {
			out.Pull = append(out.Pull, rule.GetRepositories()...)
		}
		allTags := len(rule.GetTags()) == 0 || policy.MatchesTag(rule.GetTags(), policy.AllTags)
		if policy.RoleHas(rule.GetRole(), policy.Delete) && allTags {
			out.Delete = append(out.Delete, rule.GetRepositories()...)
		}
		if policy.RoleHas(rule.GetRole(), policy.Administer) {
			out.Administer = append(out.Administer, rule.GetRepositories()...)
		}
		switch {
		case !policy.RoleHas(rule.GetRole(), policy.Push):
		case allTags:
			out.Push = append(out.Push, rule.GetRepositories()...)
		default:
			out.PushSomeTags = append(out.PushSomeTags, rule.GetRepositories()...)
		}
	}
	for _, patterns := range []*[]string{&out.Pull, &out.Push, &out.PushSomeTags, &out.Delete, &out.Administer} {
		slices.Sort(*patterns)
		*patterns = slices.Compact(*patterns)
	}
	return out, nil
}
