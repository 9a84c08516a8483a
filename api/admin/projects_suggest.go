package admin

import (
	"context"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Limits of SuggestMembers.
const (
	maxSuggestedMembers       = 20
	minMemberPrefixCharacters = 2
	maxMemberPrefixBytes      = 255
)

// SuggestMembers implements ProjectAccessService.
func (s projectService) SuggestMembers(ctx context.Context, req *adminv1.SuggestMembersRequest) (*adminv1.SuggestMembersResponse, error) {
	project, kind, out := req.GetProject(), req.GetKind()+":", &adminv1.SuggestMembersResponse{}
	if !slices.Contains([]string{policy.KindUser, policy.KindGroup, policy.KindRobot}, kind) {
		return nil, invalidField(metav1.Noun_NOUN_PROJECT, "kind", "got %.80q, expected user, group or robot", req.GetKind())
	}
	if n := len(req.GetPrefix()); n > maxMemberPrefixBytes {
		return nil, invalidField(metav1.Noun_NOUN_PROJECT, "prefix", "got %d bytes, at most %d are accepted", n, maxMemberPrefixBytes)
	}
	return out, s.viewProject(ctx, project, func(v callerView) error {
		row := v.rules().Project(project)
		// Every user may have a personal project, so being its admin is no reason to see other users.
		hidden := row.GetPersonal() && !v.rights.Allows(policy.Review, policy.Everything)
		if hidden || utf8.RuneCountInString(req.GetPrefix()) < minMemberPrefixCharacters {
			return nil
		}
		known, prefix := accounts{loginMethods: s.logins(), state: v.Access()}, kind+strings.ToLower(req.GetPrefix())
		candidates, err := v.memberCandidates(known, kind)
		candidates = filter(candidates, func(subject string) bool { return strings.HasPrefix(strings.ToLower(subject), prefix) })
		slices.Sort(candidates)
		for _, subject := range slices.Compact(candidates) {
			isMember := slices.ContainsFunc(row.GetMembers(), func(m *metav1.ProjectMember) bool { return m.GetSubject() == subject })
			canLogIn := kind == policy.KindGroup || known.matchesLogin(v.rules(), subject)
			if !isMember && canLogIn && v.rights.MayName(project, subject) == nil {
				out.Names = append(out.Names, strings.TrimPrefix(subject, kind))
			}
			if len(out.GetNames()) == maxSuggestedMembers {
				break
			}
		}
		return err
	})
}

// memberCandidates returns the principals of a kind whose names the caller may see.
func (v callerView) memberCandidates(known accounts, kind string) ([]string, error) {
	switch kind {
	case policy.KindUser:
		return slices.Concat(known.subjects(), known.state.Accounts()), nil
	case policy.KindRobot:
		robots, err := v.visibleRobots(&adminv1.ListRobotsRequest{})
		return filter(robots, v.maySeeSecrets), err
	}
	all, subjects := groupsOf(v.rules().Policy()), []string{v.id.Subject}
	if v.rights.Allows(policy.Review, policy.Everything) {
		subjects = known.state.Accounts()
	} else {
		maps.DeleteFunc(all, func(group string, _ []string) bool { return !v.rights.Includes(group) })
	}
	for _, subject := range subjects {
		for _, group := range known.externalAccount(subject).GetGroups() {
			all[policy.KindGroup+group] = nil
		}
	}
	return slices.Collect(maps.Keys(all)), nil
}
