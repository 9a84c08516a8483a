package admin

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// GetOwnAccess implements ProjectAccessService.
func (s projectService) GetOwnAccess(ctx context.Context, req *adminv1.GetOwnAccessRequest) (*adminv1.GetOwnAccessResponse, error) {
	name, out := req.GetProject(), &adminv1.GetOwnAccessResponse{}
	if _, _, err := s.read(ctx, name); err != nil {
		return nil, err
	}
	return out, viewAsCaller(ctx, s.ledger, "", func(v callerView) error {
		limit := v.rights.Limit()
		out.Roles, out.TokenRole = v.rolesIn(name), limit.GetRole()
		patterns := v.memberPatterns(out.GetRoles())
		if limit != nil {
			patterns = newReviewScope(limit.GetRepositories()).showPatterns(patterns)
		}
		// A rule for ** and a token for another project overlap, but not in this project.
		project := newReviewScope([]string{policy.ProjectPattern(name)})
		tokenElsewhere := limit != nil && !project.overlaps(limit.GetRepositories())
		if len(patterns) == 0 || tokenElsewhere {
			return nil
		}
		out.Member = true
		out.Admins = slices.DeleteFunc(v.rules().ProjectAdmins(name), v.Access().IsDisabled)
		if slices.Contains(patterns, policy.Everything) {
			return v.addPushRules(out, name, project)
		}
		return v.addPushRules(out, name, newReviewScope(patterns))
	})
}

// rolesIn returns the caller's rules in a project, without other principals and without the patterns of other projects.
func (v callerView) rolesIn(project string) (roles []*metav1.Rule) {
	within, seen := newReviewScope([]string{policy.ProjectPattern(project)}), map[string]bool{}
	for rule := range v.rights.Rules("") {
		if seen[rule.GetName()] || !within.overlaps(rule.GetRepositories()) {
			continue
		}
		seen[rule.GetName()] = true
		rule = within.showRule(rule)
		rule.Who = filter(rule.GetWho(), v.rights.Includes)
		roles = append(roles, rule)
	}
	return roles
}

// memberPatterns returns the repositories of the roles that need a login.
func (v callerView) memberPatterns(roles []*metav1.Rule) (patterns []string) {
	if v.rights.Allows(policy.Review, policy.Everything) { // includes the admin socket, which has no rules
		return []string{policy.Everything}
	}
	for _, rule := range roles {
		if slices.ContainsFunc(rule.GetWho(), func(principal string) bool { return principal != policy.Anonymous }) {
			patterns = append(patterns, rule.GetRepositories()...)
		}
	}
	return patterns
}

// addPushRules adds the rules that apply within a part of a project, without their other patterns.
func (v callerView) addPushRules(out *adminv1.GetOwnAccessResponse, project string, within reviewScope) error {
	own, policyErr := v.ProjectPolicy(project)
	current, err := v.Retention()
	if err := cmp.Or(policyErr, err); err != nil {
		return err
	}
	protections := slices.Concat(v.rules().ProjectPolicy(project).GetProtections(), v.rules().Policy().GetProtections())
	out.Protections = mapped(withoutOwners(rulesWithin(within, protections)), within.showProtection)
	for prefix, p := range map[string]*metav1.VerdictPolicy{project + "/": own, "": v.VerdictPolicy()} {
		for _, r := range rulesWithin(within, p.GetRequirements()) {
			r.Name, r.Repositories = prefix+r.GetName(), within.showPatterns(r.GetRepositories())
			out.SignatureRules = append(out.SignatureRules, r)
		}
		for _, g := range rulesWithin(within, p.GetGates()) {
			g.Name, g.Repositories = prefix+g.GetName(), within.showPatterns(g.GetRepositories())
			out.VulnerabilityRules = append(out.VulnerabilityRules, g)
		}
	}
	slices.SortFunc(out.SignatureRules, compareRuleNames)
	slices.SortFunc(out.VulnerabilityRules, compareRuleNames)
	rules, err := current.Rules(project, retention.Scope(project))
	for _, r := range rulesWithin(within, rules) {
		r.Repositories = within.showPatterns(r.GetRepositories())
		out.RetentionRules = append(out.RetentionRules, within.showRetentionRule(r))
	}
	return err
}

// repositoryRule is any kind of rule that selects repositories.
type repositoryRule interface {
	proto.Message
	GetName() string
	GetRepositories() []string
}

func compareRuleNames[R repositoryRule](a, b R) int { return cmp.Compare(a.GetName(), b.GetName()) }

// rulesWithin returns copies of the rules that overlap a scope.
func rulesWithin[R repositoryRule](scope reviewScope, rules []R) []R {
	return mapped(filter(rules, func(r R) bool { return scope.overlaps(r.GetRepositories()) }), proto.CloneOf[R])
}
