package policy

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Rights are the permissions of one caller, as returned by Rules.For. They are immutable.
type Rights struct {
	rules   *Rules
	subject string
	// principals are the names in a rule that match this caller.
	principals []string
	// externalGroups are all groups of the caller's identity provider, even those that no rule names.
	externalGroups []string
	limit          *metav1.Limit
	// If foreign is set, grants are used instead of the rules.
	foreign bool
	grants  []Access
	// skipsPublic omits the rules that make projects public. See forVerb.
	skipsPublic bool
	// withoutProjects omits the roles in projects.
	withoutProjects bool
}

// DeniedError reports that the caller is not authorized, and why.
type DeniedError struct {
	// Rule is the name of the deciding rule or protection. It is empty if no rule grants the caller anything, or if the
	// limit of the caller's secret caused the denial.
	Rule string
	// Tag is the tag that caused the denial, if any. Protected is true if Rule names a protection.
	Tag       string
	Protected bool
	Message   string
}

func (e *DeniedError) Error() string { return e.Message }

// KindPreview marks a subject that exists only in a dry run. Like a KindForeign subject, it has only Identity.Grants.
const KindPreview = "preview:"

// For returns the permissions of an identity, restricted by the limit of its secret. A nil limit means no restriction.
func (r *Rules) For(id Identity, limit *metav1.Limit) Rights {
	if id.Subject == KindForeign+Anonymous {
		id.Grants = r.anonymous.limitGrants(id.Grants)
	}
	if strings.HasPrefix(id.Subject, KindForeign) || strings.HasPrefix(id.Subject, KindPreview) {
		return Rights{rules: r, subject: id.Subject, foreign: true, grants: id.Grants}
	}
	principals := append(make([]string, 0, 4+len(r.groups[id.Subject])), Anonymous)
	if id.Subject != Anonymous {
		principals = append(append(principals, Everybody, id.Subject), r.groups[id.Subject]...)
	}
	if id.Source != "" {
		principals = append(principals, KindLogin+id.Source)
	} else if strings.HasPrefix(id.Subject, KindUser) {
		principals = append(principals, Htpasswd)
	}
	for _, group := range id.Groups {
		if r.Names(KindGroup + group) { // skip unused groups: a user in a large company has hundreds
			principals = append(principals, KindGroup+group)
		}
	}
	return Rights{rules: r, subject: id.Subject, principals: principals, externalGroups: id.Groups, limit: limit}
}

// Subject returns the caller's Identity.Subject.
func (r Rights) Subject() string { return r.subject }

// Limit returns the limit of the caller's secret, or nil if it has none. The caller must not modify it.
func (r Rights) Limit() *metav1.Limit { return r.limit }

// Includes reports whether a principal of a rule, such as group:team or everybody, matches the caller.
func (r Rights) Includes(principal string) bool { return slices.Contains(r.principals, principal) }

// Matches reports whether an entry of a rule, such as group:sre, applies to the caller.
func (r Rights) Matches(principal string) bool { return slices.Contains(r.principals, principal) }

// Rules yields the caller's rules that match repository, or all of them if repository is empty. It may yield a rule
// twice. The AnonymousLimit is applied to the rules.
func (r Rights) Rules(repository string) iter.Seq[*metav1.Rule] {
	return func(yield func(*metav1.Rule) bool) {
		r.storedRules(repository, func(rule *metav1.Rule) bool {
			rule = r.effectiveRule(rule)
			return rule == nil || yield(rule)
		})
	}
}

// storedRules is like Rules, but ignores the AnonymousLimit.
func (r Rights) storedRules(repository string, yield func(*metav1.Rule) bool) {
	if !r.withoutProjects && !r.projectRules(repository, yield) {
		return
	}
	callerRules, byProject := 0, [...][]scopedRule{r.rules.byProject[project(repository)], r.rules.byProject[Everything]}
	for _, principal := range r.principals {
		callerRules += len(r.rules.byPrincipal[principal])
	}
	if repository == "" || callerRules <= len(byProject[0])+len(byProject[1]) { // both indexes contain the rules; scan the smaller
		for _, principal := range r.principals {
			for _, rule := range r.rules.byPrincipal[principal] {
				if (repository == "" || Covers(rule.GetRepositories(), repository)) && !yield(rule) {
					return
				}
			}
		}
		return
	}
	for _, rules := range byProject {
		for _, rule := range rules {
			matches := slices.ContainsFunc(r.principals, func(principal string) bool { return rule.principals[principal] })
			if matches && Covers(rule.GetRepositories(), repository) && !yield(rule.Rule) {
				return
			}
		}
	}
}

// AllTags is passed as the tag to check an action on every tag.
const AllTags = "*"

// Grant reports whether a rule allows the access and returns the rule's name, which is empty if rules do not apply to the
// caller. tag is the tag being pushed or deleted, if any. Grant ignores protections.
func (r Rights) Grant(a Access, tag string) (rule string, ok bool) {
	if r.subject == "" {
		return "", true
	}
	if r.foreign {
		return "", slices.ContainsFunc(r.grants, func(g Access) bool {
			return g.Verb == a.Verb && (a.Repository == "" || covers(g.Repository, a.Repository))
		})
	}
	if !r.withinLimit(a) {
		return r.rules.For(Identity{Subject: Anonymous}, nil).Grant(a, tag)
	}
	anyTag := tag == "" || (a.Verb != Push && a.Verb != Delete)
	for rule := range r.forVerb(a.Verb).Rules(a.Repository) {
		if RoleHas(rule.GetRole(), a.Verb) && (anyTag || len(rule.GetTags()) == 0 || MatchesTag(rule.GetTags(), tag)) {
			return rule.GetName(), true
		}
	}
	return "", false
}

// GrantByAlias is like Grant for an access by a former name of the repository current. The rules of current apply, while the
// limit of the caller's secret may cover either name. An external token must grant current, because no rules apply to it.
func (r Rights) GrantByAlias(a Access, current string) (rule string, ok bool) {
	if r.withinLimit(a) {
		r.limit = nil
	}
	return r.Grant(Access{current, a.Verb}, "")
}

func (r Rights) withinLimit(a Access) bool {
	if r.limit == nil {
		return true
	}
	return RoleHas(r.limit.GetRole(), a.Verb) && (a.Repository == "" || Covers(r.limit.GetRepositories(), a.Repository))
}

// Allows reports whether the rules allow verb on all of the given names or patterns.
func (r Rights) Allows(verb Verb, repositories ...string) bool {
	for _, repository := range repositories {
		if _, ok := r.Grant(Access{repository, verb}, ""); !ok {
			return false
		}
	}
	return true
}

// Judge authorizes an access like Grant, but returns nil or a *DeniedError that names the closest matching rule. The
// error reveals only the caller's own rules.
func (r Rights) Judge(a Access, tag string) error {
	if a.Repository == "" { // the caller may have a lesser role in thousands of projects
		global := r
		global.withoutProjects = true
		if _, ok := global.Grant(a, tag); ok {
			return nil
		}
	}
	if _, ok := r.Grant(a, tag); ok {
		return nil
	}
	denied, reason := &DeniedError{Tag: tag}, "no rule allows it"
	for rule := range r.Rules(a.Repository) {
		denied.Rule, reason = rule.GetName(), fmt.Sprintf("rule %s gives only the role %s", rule.GetName(), rule.GetRole())
		if RoleHas(rule.GetRole(), a.Verb) {
			reason = fmt.Sprintf("rule %s allows only the tags %s", rule.GetName(), joinFirst(rule.GetTags()))
			break
		}
	}
	if !r.withinLimit(a) {
		denied.Rule = ""
		reason = fmt.Sprintf("this token is limited to the role %s on %s", r.limit.GetRole(), joinFirst(r.limit.GetRepositories()))
	}
	if r.foreign {
		reason = "the token does not grant it within auth.token.repositories"
	}
	caller := r.subject
	if caller == Passerby {
		caller, reason = "a visitor", "in a registry without authentication, this requires the admin socket of a node"
	}
	target := cmp.Or(a.Repository, "any repository")
	if tag != "" {
		target += ":" + tag
	}
	action := string(a.Verb)
	if a.Verb == Review {
		action = "view the settings and logs of"
	}
	denied.Message = fmt.Sprintf("%s may not %s %s: %s", caller, action, target, reason)
	if roles := map[Verb]string{Review: "auditor or admin", Administer: "admin"}[a.Verb]; roles != "" && target == Everything {
		denied.Message += ". This needs the registry-wide " + roles + " role"
	}
	return denied
}

// Patterns returns the sorted patterns on which the rules grant verb to the caller. It ignores the limit of the caller's
// secret; use Allows to take that into account.
func (r Rights) Patterns(verb Verb) (patterns []string) {
	if r.subject == "" {
		return []string{Everything}
	}
	for rule := range r.forVerb(verb).Rules("") {
		if RoleHas(rule.GetRole(), verb) {
			patterns = append(patterns, rule.GetRepositories()...)
		}
	}
	for _, g := range r.grants {
		if g.Verb == verb {
			patterns = append(patterns, g.Repository)
		}
	}
	return sortedSet(patterns)
}

// Listed returns patterns that match every repository that the caller may list. They may match other repositories too.
func (r Rights) Listed() []string { return r.Reach(List) }

// Reach is like Listed, but for any verb.
func (r Rights) Reach(verb Verb) []string {
	if r.limit == nil || (slices.Contains(r.limit.GetRepositories(), Everything) && RoleHas(r.limit.GetRole(), verb)) {
		return r.Patterns(verb)
	}
	public := r.rules.For(Identity{Subject: Anonymous}, nil).Patterns(verb)
	if !RoleHas(r.limit.GetRole(), verb) {
		return public
	}
	return append(public, r.limit.GetRepositories()...)
}

// Act is an operation on a tag.
type Act int

// The operations on a tag.
const (
	// Create creates a tag or pushes the same content to it again. Protections never prevent it.
	Create Act = iota
	// Sign adds a signature to the tag's image without removing any. It is allowed for callers who may move the tag. If
	// nobody may move it, push permission is enough, because otherwise releases could not be signed.
	Sign
	// Move points a tag at different content.
	Move
	// Drop deletes a tag or something that its image depends on.
	Drop
)

// Verb returns the verb that the rules must allow for the operation.
func (a Act) Verb() Verb {
	if a == Drop {
		return Delete
	}
	return Push
}

// Unprotected returns a *DeniedError that names the protection that forbids act, or nil if there is none. It ignores
// rules.
func (r Rights) Unprotected(repository, tag string, act Act) error {
	if act == Create {
		return nil
	}
	return r.UnprotectedBy(r.rules.Protections(repository, tag), repository, tag, act)
}

// UnprotectedBy is like Unprotected for the given protections, which must match the tag. act must not be Create.
func (r Rights) UnprotectedBy(protections []*metav1.Protection, repository, tag string, act Act) error {
	for _, p := range protections {
		allowed, verb := p.GetMove(), "move"
		if act == Drop {
			allowed, verb = p.GetDelete(), "delete"
		}
		if len(allowed) == 0 || (act == Sign && allowed[0] == Nobody) || slices.ContainsFunc(allowed, r.Includes) {
			continue
		}
		exempted := "only " + joinFirst(allowed)
		if allowed[0] == Nobody {
			exempted = Nobody
		}
		return &DeniedError{Rule: p.GetName(), Tag: tag, Protected: true,
			Message: fmt.Sprintf("tag %s:%s is protected by rule %s: %s may %s it", repository, tag, p.GetName(), exempted, verb)}
	}
	return nil
}

// joinFirst joins the first ten items of a list for use in a message.
func joinFirst(items []string) string {
	const limit = 10
	if len(items) > limit {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:limit], ", "), len(items)-limit)
	}
	return strings.Join(items, ", ")
}
