package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (s offboardingService) DescribeUser(ctx context.Context, req *adminv1.DescribeUserRequest) (*adminv1.DescribeUserResponse, error) {
	subject, out := userSubject(req.GetName()), &adminv1.DescribeUserResponse{}
	if err := checkSubject(subject); err != nil {
		return nil, err
	}
	user, err := s.resolveUser(ctx, subject, "")
	if err != nil {
		return nil, err
	}
	subject = user.subject
	return out, s.viewAccounts(ctx, policy.Everything, func(v callerView, known accounts) error {
		all, err := departure{callerView: v, logins: known.loginMethods, subject: subject, after: v.Access()}.dependents()
		if err == nil && len(all) == 0 { // the objects of a deleted user remain
			err = known.checkKnownUser(subject, "")
		}
		for _, d := range all {
			out.Dependents = append(out.Dependents, d.Dependent)
		}
		members := groupsOf(v.rules().Policy())
		out.User = known.describeUser(subject, members.byMember(slices.Sorted(maps.Keys(members)))[subject])
		out.User.Groups = distinct(slices.Concat(out.User.GetGroups(), known.externalAccount(subject).GetGroups()))
		out.Roles = describeRoles(v.rules().For(v.simulateLogin(known, subject), nil))
		out.Tokens = filter(known.describeSecrets(subject), func(s *adminv1.Secret) bool {
			return s.GetState() != "revoked" && s.GetState() != "expired"
		})
		out.Sessions = known.validSessions(subject)
		return err
	})
}

// describeRoles returns one role for each rule of a user and each project that the rule covers.
func describeRoles(rights policy.Rights) (roles []*adminv1.UserRole) {
	seen := map[*metav1.Rule]bool{}
	for rule := range rights.Rules("") {
		through := filter(rule.GetWho(), func(principal string) bool { return principal != policy.Anonymous && rights.Matches(principal) })
		if seen[rule] || len(through) == 0 {
			continue
		}
		seen[rule] = true
		byProject := map[string][]string{}
		for _, pattern := range rule.GetRepositories() {
			project := policy.OnlyProject([]string{pattern})
			byProject[project] = append(byProject[project], pattern)
		}
		for project, patterns := range byProject {
			roles = append(roles, &adminv1.UserRole{
				Project: project, Role: rule.GetRole(), Repositories: patterns, Tags: rule.GetTags(),
				Rule: rule.GetName(), Through: through,
			})
		}
	}
	slices.SortFunc(roles, func(a, b *adminv1.UserRole) int {
		return cmp.Or(cmp.Compare(a.GetProject(), b.GetProject()), cmp.Compare(a.GetRule(), b.GetRule()))
	})
	return roles
}

// validSessions returns the sessions of a user that have not expired, and whose credential is still valid.
func (a accounts) validSessions(subject string) (out []*adminv1.UserSession) {
	_ = a.state.EachSession(subject, func(id string, s *metav1.Session) { // the View retains a storage error
		_, err := a.state.Rights(policy.Identity{
			Subject: subject, Session: id, Time: a.now,
			Method: s.GetMethod(), Source: s.GetSource(), Secret: s.GetSecret(), Issued: s.GetIssued(),
		})
		if err == nil {
			created, expires := stampTime(s.GetCreated()), timestampOf(s.GetExpires())
			out = append(out, &adminv1.UserSession{Id: id, Method: s.GetMethod(), Created: created, Expires: expires})
		}
	})
	return out
}

// disabledAmong returns the sorted principals that are disabled, or are no longer in their directory.
func (a accounts) disabledAmong(principals []string) []string {
	return filter(slices.Sorted(slices.Values(distinct(principals))), func(principal string) bool {
		return a.state.IsDisabled(principal) || a.externalAccount(principal).GetAbsent()
	})
}
