package policy

import (
	"fmt"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// AnonymousLimit restricts the permissions that rules and public projects grant to Anonymous.
type AnonymousLimit int

// The limits, from the widest to the narrowest.
const (
	AnonymousUnlimited AnonymousLimit = iota
	// AnonymousNoPush reduces a role that may push to viewer.
	AnonymousNoPush
	// AnonymousNoAccess grants nothing.
	AnonymousNoAccess
)

func (l AnonymousLimit) forbids(role string) bool {
	return l == AnonymousNoAccess || (l == AnonymousNoPush && RoleHas(role, Push))
}

// limitGrants returns the grants that an external token server's anonymous token keeps.
func (l AnonymousLimit) limitGrants(grants []Access) []Access {
	return slices.DeleteFunc(slices.Clone(grants), func(g Access) bool {
		return l == AnonymousNoAccess || (l == AnonymousNoPush && !RoleHas("viewer", g.Verb))
	})
}

// WithAnonymousLimit returns the rules with a limit. The limit changes no stored rule, so lifting it restores their effect.
func (r *Rules) WithAnonymousLimit(limit AnonymousLimit) *Rules {
	if r.anonymous == limit {
		return r
	}
	next := *r
	next.anonymous = limit
	return &next
}

// AnonymousLimit returns the limit that is in effect.
func (r *Rules) AnonymousLimit() AnonymousLimit { return r.anonymous }

// effectiveRule returns one of the caller's rules as the AnonymousLimit leaves it, or nil if it grants the caller nothing.
func (r Rights) effectiveRule(rule *metav1.Rule) *metav1.Rule {
	if !r.rules.anonymous.forbids(rule.GetRole()) || !slices.Contains(rule.GetWho(), Anonymous) {
		return rule
	}
	namesLogin := slices.ContainsFunc(r.principals, func(p string) bool { return p != Anonymous && slices.Contains(rule.GetWho(), p) })
	switch {
	case namesLogin:
		return rule
	case r.rules.anonymous == AnonymousNoAccess:
		return nil
	}
	return &metav1.Rule{Name: rule.GetName(), Who: rule.GetWho(), Role: "viewer", Repositories: rule.GetRepositories()}
}

// checkAnonymous rejects a policy that adds a grant which the AnonymousLimit forbids. Earlier grants may stay, so that they do not
// block other changes.
func (r *Rules) checkAnonymous(next *metav1.Policy) error {
	earlier := byName(r.byPrincipal[Anonymous])
	for _, rule := range next.GetRules() {
		if !r.anonymous.forbids(rule.GetRole()) || !slices.Contains(rule.GetWho(), Anonymous) {
			continue
		}
		old := earlier[rule.GetName()]
		wider := slices.ContainsFunc(rule.GetRepositories(), func(pattern string) bool { return !Covers(old.GetRepositories(), pattern) })
		if !wider && old.GetRole() == rule.GetRole() {
			continue
		}
		reason := "projects.forbidanonymouspush forbids pushes"
		if r.anonymous == AnonymousNoAccess {
			reason = "projects.forbidpublic forbids access"
		}
		return &DeniedError{Message: fmt.Sprintf("rule %s: the setting %s without a login: "+
			"replace anonymous with users, robots or everybody",
			rule.GetName(), reason)}
	}
	return nil
}
