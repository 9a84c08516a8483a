package admin

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The rules of a project share a limit of patterns. Exceeding it is a conflict if the rules of the request alone are within it.

// rejectFullProjects reports the access rules and tag protections for which other entries of next leave no room in a project.
func (p *objectPlan) rejectFullProjects(next *metav1.Policy, changes []*objectChange) {
	err := policy.CheckSize(next)
	if err == nil {
		return
	}
	listed := selectEntries(next, func(ref objectRef, _ []string) bool { return p.applies(ref) })
	listed.Groups = next.GetGroups()
	if policy.CheckSize(listed) != nil {
		return
	}
	results := map[projectKindKey]error{}
	for _, c := range p.upserts(metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE, metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION) {
		for _, pattern := range p.reader.scope(c.want).review {
			key := projectKindKey{firstComponent(pattern), c.kind}
			if _, checked := results[key]; !checked {
				results[key] = checkProjectSize(next, key)
			}
			if results[key] != nil {
				p.reject(c, &conflictError{error: invalid(metav1.Noun_NOUN_POLICY, "%v", results[key])})
				break
			}
		}
	}
	if len(p.problems) > 0 {
		return
	}
	for _, c := range changes { // the policy as a whole is full, so only the changes that need no room are made
		if c.want != nil && (c.stored == nil || proto.Size(specOf(c.want).Interface()) > proto.Size(specOf(c.stored).Interface())) {
			p.reject(c, &conflictError{error: asInvalid(err)})
		}
	}
}

// checkProjectSize is policy.CheckSize for the entries of one kind that have a pattern in one project.
func checkProjectSize(all *metav1.Policy, key projectKindKey) error {
	inProject := func(pattern string) bool { return firstComponent(pattern) == key.project }
	return policy.CheckSize(selectEntries(all, func(ref objectRef, patterns []string) bool {
		return ref.kind == key.kind && slices.ContainsFunc(patterns, inProject)
	}))
}

// selectEntries returns a policy with the rules and protections that satisfy keep.
func selectEntries(all *metav1.Policy, keep func(ref objectRef, patterns []string) bool) *metav1.Policy {
	return &metav1.Policy{
		Rules: filter(all.GetRules(), func(r *metav1.Rule) bool {
			return keep(objectRef{metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE, r.GetName()}, r.GetRepositories())
		}),
		Protections: filter(all.GetProtections(), func(r *metav1.Protection) bool {
			return keep(objectRef{metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION, r.GetName()}, r.GetRepositories())
		}),
	}
}

// rejectFullPolicy reports the changes of a project's signature and vulnerability policy, and returns true, if other rules of next
// leave no room for them.
func (p *objectPlan) rejectFullPolicy(project string, next *metav1.VerdictPolicy, changes []*objectChange) bool {
	err := meta.CheckProjectPolicy(project, next)
	if err == nil {
		return false
	}
	listed := proto.CloneOf(next)
	listed.Requirements = filter(next.GetRequirements(), func(r *metav1.Requirement) bool {
		return p.applies(objectRef{metav1.ObjectKind_OBJECT_KIND_SIGNATURE_RULE, project + "/" + r.GetName()})
	})
	listed.Gates = filter(next.GetGates(), func(g *metav1.Gate) bool {
		return p.applies(objectRef{metav1.ObjectKind_OBJECT_KIND_VULNERABILITY_RULE, project + "/" + g.GetName()})
	})
	listed.Signers = filter(next.GetSigners(), func(s *metav1.Signer) bool {
		uses := func(r *metav1.Requirement) bool { return slices.Contains(r.GetSigners(), s.GetName()) }
		return p.applies(objectRef{metav1.ObjectKind_OBJECT_KIND_SIGNER, project + "/" + s.GetName()}) ||
			slices.ContainsFunc(listed.GetRequirements(), uses)
	})
	if meta.CheckProjectPolicy(project, listed) != nil {
		return false
	}
	for _, c := range changes {
		p.reject(c, &conflictError{error: asInvalid(err)})
	}
	return true
}
