package admin

import (
	"cmp"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The rules of a project share a limit of patterns. Exceeding it is a conflict if the rules of the request alone are within it.

// rejectFullAccess reports the changes for which other entries leave no room in the access policy. Updates and protections may
// restrict access, so they are reported only if the policy is full without the other new entries.
func (p *objectPlan) rejectFullAccess(command *metav1.ApplyPolicy, changes []*objectChange) {
	next, err := p.view.rights.Apply(command)
	if err == nil {
		err = p.view.rights.CheckShare(next)
	}
	full, isFull := errors.AsType[*policy.FullError](err)
	if err == nil {
		err = p.view.checkSelfServiceGrowth(next)
		full, isFull = &policy.FullError{}, err != nil
	}
	listed := proto.CloneOf(command.GetPolicy())
	listed.Rules = appliedEntries(p, metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE, listed.GetRules())
	listed.Protections = appliedEntries(p, metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION, listed.GetProtections())
	listed.Robots = appliedEntries(p, metav1.ObjectKind_OBJECT_KIND_ROBOT, listed.GetRobots())
	if !isFull || policy.CheckSize(listed) != nil || policy.Compile(listed).CheckReach() != nil {
		return
	}
	growing := filter(changes, func(c *objectChange) bool { return p.needsRoom(c, full) })
	if created := filter(growing, func(c *objectChange) bool { return c.stored == nil && !c.isProtection() }); len(created) > 0 {
		growing = created
	}
	for _, c := range growing {
		p.reject(c, &conflictError{error: asInvalid(err), noRoom: true, partial: c.stored.GetGroup() != nil})
	}
}

// needsRoom reports whether a change may add to the exceeded amount.
func (p *objectPlan) needsRoom(c *objectChange, full *policy.FullError) bool {
	isFull := func(pattern string) bool { return slices.Contains(full.Projects, firstComponent(pattern)) }
	switch {
	case c.want == nil || c.kind == metav1.ObjectKind_OBJECT_KIND_INITIAL_RULE:
		return false
	case full.Section == policy.SectionRules:
		return slices.ContainsFunc(c.want.GetAccessRule().GetRepositories(), isFull)
	case len(full.Projects) > 0:
		return slices.ContainsFunc(c.want.GetTagProtection().GetRepositories(), isFull)
	case c.stored == nil:
		return true
	case full.Section == policy.SectionRobots:
		return len(p.newlyUsed(c)) > 0 || len(p.reader.scope(c.want).review) > len(p.reader.scope(c.stored).review)
	}
	return proto.Size(specOf(c.want).Interface()) > proto.Size(specOf(c.stored).Interface())
}

// missingSafeguard returns an object that was skipped for lack of room, and without which a change would grant or deny too much.
func (p *objectPlan) missingSafeguard(c *objectChange, unfit map[projectKindKey]*objectChange) (first *objectChange) {
	project := p.reader.scope(c.object()).project
	isProjectRobot := c.want.GetRobot() != nil && !c.isPolicyRobot()
	grants := isProjectRobot || c.want.GetMember() != nil || c.want.GetAccessRule() != nil || c.want.GetMirror() != nil
	switch {
	case c.want.GetVulnerabilityRule() != nil:
		return firstOverlapping(project, []metav1.ObjectKind{metav1.ObjectKind_OBJECT_KIND_EXEMPTION}, unfit)
	case grants && c.stored == nil:
		return firstOverlapping(project, restrictingKinds, unfit)
	case len(without(c.want.GetGroup().GetMembers(), c.stored.GetGroup().GetMembers())) > 0:
		group := p.before.rules().For(policy.Identity{Subject: policy.KindGroup + c.name}, nil)
		for _, pattern := range group.Patterns(policy.Pull) {
			first = cmp.Or(first, firstOverlapping(policy.CommonProject(pattern), restrictingKinds, unfit))
		}
	}
	return first
}

var restrictingKinds = []metav1.ObjectKind{
	metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE, metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION, metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS,
}

// appliedEntries returns the entries that will have the settings of the request.
func appliedEntries[T namedEntry](p *objectPlan, kind metav1.ObjectKind, entries []T) []T {
	return filter(entries, func(e T) bool { return p.applies(objectRef{kind, e.GetName()}) })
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
