package policy

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// WithRenamedUsers returns a copy of a policy in which each key of names is replaced by its value.
func WithRenamedUsers(p *metav1.Policy, names map[string]string) *metav1.Policy {
	p = proto.CloneOf(p)
	for _, g := range p.GetGroups() {
		g.Members = renamed(g.GetMembers(), names)
	}
	for _, rule := range p.GetRules() {
		rule.Who = renamed(rule.GetWho(), names)
	}
	for _, protection := range p.GetProtections() {
		RenameExemptions(protection, names)
	}
	return p
}

// RenameExemptions replaces each key of names by its value among those who may move or delete protected tags.
func RenameExemptions(p *metav1.Protection, names map[string]string) {
	p.Move, p.Delete = renamed(p.GetMove(), names), renamed(p.GetDelete(), names)
}

// renamed keeps the order of the principals, and adds no duplicate.
func renamed(principals []string, names map[string]string) (out []string) {
	for _, principal := range principals {
		to := names[principal]
		if to == "" || !slices.Contains(principals, to) {
			out = append(out, cmp.Or(to, principal))
		}
	}
	return out
}

// ProjectsReferringTo returns the sorted projects that have a key of names as a member, as their creator or in a protection.
func (r *Rules) ProjectsReferringTo(names map[string]string) (projects []string) {
	for subject := range names { // the order has no effect
		projects = append(projects, r.ProjectsNaming(subject)...)
		projects = append(projects, r.ProjectsNaming(creatorKey+subject)...)
	}
	return sortedSet(projects)
}

// NamedUsers returns the sorted users that the policy or a project refers to.
func (r *Rules) NamedUsers() []string {
	all := slices.Collect(maps.Keys(r.byPrincipal))
	all = slices.AppendSeq(slices.AppendSeq(all, maps.Keys(r.groups)), maps.Keys(r.exempting))
	for _, name := range r.ProjectNames() {
		for _, m := range r.Project(name).GetMembers() {
			all = append(all, m.GetSubject())
		}
		for _, p := range r.Project(name).GetProtections() {
			all = append(append(all, p.GetMove()...), p.GetDelete()...)
		}
	}
	return sortedSet(slices.DeleteFunc(all, func(principal string) bool { return !strings.HasPrefix(principal, KindUser) }))
}

// RoleIncludes reports whether a role has all verbs of another.
func RoleIncludes(role, other string) bool {
	i := slices.IndexFunc(roles, func(r Role) bool { return r.Name == other })
	return i >= 0 && !slices.ContainsFunc(roles[i].Verbs, func(verb Verb) bool { return !RoleHas(role, verb) })
}
