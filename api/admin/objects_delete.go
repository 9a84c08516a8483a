package admin

import (
	"context"
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// planDeletions adds the requested deletions and the pruned objects to the plan, unless they are in use.
func planDeletions(ctx context.Context, p *objectPlan) error {
	for _, given := range p.req.GetDeletions() {
		p.planDeletion(&objectChange{objectRef: objectRef{given.GetKind(), given.GetName()}, index: noIndex})
	}
	p.planExpiries()
	requested := maps.Clone(p.deleted)
	if p.req.GetPrune() {
		if err := p.planPrune(); err != nil {
			return err
		}
	}
	keep := func(c *objectChange, reason string) {
		delete(p.deleted, c.objectRef)
		if requested[c.objectRef] == nil {
			p.addKept(c, reason)
			p.warnOfKeptAccess(c)
			return
		}
		p.report(c, adminv1.ObjectProblemReason_OBJECT_PROBLEM_REASON_IN_USE,
			meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_NAME, "cannot be deleted: %s", reason))
	}
	for _, c := range p.sortedDeletions() {
		p.unwanted[c.objectRef] = true
		if c.kind == metav1.ObjectKind_OBJECT_KIND_PROJECT {
			if _, err := p.before.try(ctx, deleteProjectCommand(c.name)); meta.KindOf(err) == metav1.Kind_KIND_PRECONDITION {
				keep(c, err.Error())
				p.markUnconditional(c)
			}
		}
	}
	users := p.findUsers()
	for again := true; again; { // a kept object keeps the objects that it uses
		again = false
		for _, c := range p.sortedDeletions() {
			if reason := p.describeUsers(c, users[c.objectRef]); reason != "" {
				keep(c, reason)
				again = true
			}
		}
	}
	p.changes = append(p.changes, p.sortedDeletions()...)
	return nil
}

// addKept records that pruning keeps an object.
func (p *objectPlan) addKept(c *objectChange, reason string) {
	p.out.Kept = append(p.out.Kept, &adminv1.KeptObject{Object: c.proto(), Reason: reason, GrantsAccess: grantsAccess(c.stored)})
}

// grantsAccess reports whether deleting a stored object would end the access of a user or robot.
func grantsAccess(o *adminv1.Object) bool {
	if robot := o.GetRobot(); robot != nil {
		return !robot.GetDisabled()
	}
	return o.GetMember() != nil || o.GetAccessRule() != nil || len(o.GetGroup().GetMembers()) > 0
}

// warnOfKeptAccess warns if an object that pruning keeps still gives access, which its removal from the input was meant to end.
func (p *objectPlan) warnOfKeptAccess(c *objectChange) {
	if robot := c.stored.GetRobot(); robot != nil && !robot.GetDisabled() {
		p.warn("the robot " + c.name + " is kept, and can still log in: `pontoon robot disable " + c.name + "` prevents that")
	}
	if len(c.stored.GetGroup().GetMembers()) > 0 {
		p.warn("the group " + c.name + " is kept, and its members keep their access: to end it, apply the group without members")
	}
	if c.stored.GetProject().GetPublic() {
		p.warn("the project " + c.name + " is kept, and stays public: make it private to change that")
	}
}

func (p *objectPlan) sortedDeletions() []*objectChange {
	return slices.SortedFunc(maps.Values(p.deleted), func(a, b *objectChange) int { return a.compare(b.objectRef) })
}

// planDeletion adds a requested deletion. It ignores an object that the caller may not see, like one that does not exist.
func (p *objectPlan) planDeletion(c *objectChange) {
	switch err := p.checkRef(c.objectRef); {
	case err != nil:
		p.reject(c, err)
		return
	case p.input[c.objectRef] != nil:
		p.reject(c, invalid(metav1.Noun_NOUN_NAME, "the request both applies and deletes it"))
		return
	case c.kind == metav1.ObjectKind_OBJECT_KIND_INITIAL_RULE:
		p.reject(c, invalid(metav1.Noun_NOUN_POLICY, "cannot be deleted, because that would give every user full access"))
		return
	}
	c.stored = p.reader.get(c.objectRef)
	if c.stored == nil {
		return
	}
	switch scope := p.reader.scope(c.stored); {
	case !scope.visibleTo(p.view.rights), p.skips(c.objectRef):
	case !scope.changeableBy(p.view.rights):
		p.deny(c, scope)
	case p.checkManaged(c, p.view.recordedSource(p.req.GetSource(), scope)):
		p.deleted[c.objectRef] = c
	}
}

// ownSources returns the recorded sources of the request's objects.
func (p *objectPlan) ownSources() map[string]bool {
	own := map[string]bool{}
	for _, c := range p.input {
		own[c.source] = true
	}
	return own
}

// planPrune adds the objects that the request omits, and that have the source of one of its objects.
func (p *objectPlan) planPrune() error {
	own, skipped := p.ownSources(), map[string]bool{}
	for _, kind := range slices.Sorted(maps.Keys(p.kinds)) {
		sources, err := p.before.ObjectSources(kind, "")
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(sources)) {
			c := &objectChange{objectRef: objectRef{kind, name}, index: noIndex}
			if !own[sources[name]] {
				skipped[sources[name]] = true
			}
			if !own[sources[name]] || p.input[c.objectRef] != nil || p.skips(c.objectRef) {
				continue
			}
			c.stored = p.reader.get(c.objectRef)
			if c.stored == nil {
				continue
			}
			if scope := p.reader.scope(c.stored); scope.changeableBy(p.view.rights) {
				p.deleted[c.objectRef] = c
			} else if scope.visibleTo(p.view.rights) {
				p.addKept(c, p.view.id.Subject+" may no longer change it")
			}
		}
	}
	p.warnOfSkippedProjects(slices.Sorted(maps.Keys(skipped)))
	return nil
}

// warnOfSkippedProjects warns a project's admin of the other projects in which the request's source has objects. sources are the
// recorded sources that are not pruned.
func (p *objectPlan) warnOfSkippedProjects(sources []string) {
	var projects []string
	for _, source := range sources {
		project, _ := splitObjectName(source)
		if scope := projectScope(project); scope.changeableBy(p.view.rights) && p.view.recordedSource(p.req.GetSource(), scope) == source {
			projects = append(projects, project)
		}
	}
	if len(projects) > 0 {
		p.warn("projects in which this source has objects, but which are not pruned because the input has no object in them: " +
			joinFirst(projects))
	}
}

// usedKinds are the kinds that objectKind.uses may return.
var usedKinds = []metav1.ObjectKind{
	metav1.ObjectKind_OBJECT_KIND_PROJECT, metav1.ObjectKind_OBJECT_KIND_GROUP, metav1.ObjectKind_OBJECT_KIND_ROBOT,
	metav1.ObjectKind_OBJECT_KIND_SIGNER, metav1.ObjectKind_OBJECT_KIND_REMOTE,
}

// findUsers returns the stored and requested objects that use each deleted object.
func (p *objectPlan) findUsers() map[objectRef][]*adminv1.Object {
	if !slices.ContainsFunc(p.sortedDeletions(), func(c *objectChange) bool { return slices.Contains(usedKinds, c.kind) }) {
		return nil
	}
	users := map[objectRef][]*adminv1.Object{}
	add := func(o *adminv1.Object) {
		ref := refOf(o)
		ownProject := objectRef{metav1.ObjectKind_OBJECT_KIND_PROJECT, p.reader.scope(o).project}
		for _, used := range append(p.kinds[ref.kind].uses(p.before.View, o), ownProject) {
			if p.deleted[used] != nil && used != ref && !slices.Contains(users[used][max(len(users[used])-1, 0):], o) {
				users[used] = append(users[used], o)
			}
		}
	}
	for kind := range p.kinds {
		for name, o := range p.reader.load(kind, "") {
			if !p.applies(objectRef{kind, name}) && !p.isOwnMembership(o) {
				add(o)
			}
		}
	}
	for _, c := range p.input {
		if p.applies(c.objectRef) {
			add(c.want)
		}
	}
	return users
}

// isOwnMembership reports whether an object is the membership that the caller got by creating a project.
func (p *objectPlan) isOwnMembership(o *adminv1.Object) bool {
	project, subject := splitObjectName(o.GetName())
	return o.GetMember() != nil && o.GetSource() == "" &&
		subject == p.view.id.Subject && subject == p.before.rules().Project(project).GetCreator()
}

// describeUsers returns the reason why an object cannot be deleted, or "". It reports the requested objects that would be left
// with a dangling reference. They may name a deleted group, which an identity provider can supply.
func (p *objectPlan) describeUsers(c *objectChange, users []*adminv1.Object) string {
	var labels []string
	hidden := false
	for _, o := range users {
		switch ref := refOf(o); {
		case p.deleted[ref] != nil, p.input[ref] != nil && c.kind == metav1.ObjectKind_OBJECT_KIND_GROUP:
		case p.applies(ref) && c.kind != metav1.ObjectKind_OBJECT_KIND_PROJECT:
			p.reject(p.input[ref], invalid(metav1.Noun_NOUN_NAME,
				"uses the %s, which would be deleted: add that to the input, or remove the reference", c.objectRef))
			delete(p.deleted, c.objectRef)
		case p.reader.scope(o).visibleTo(p.view.rights):
			labels = append(labels, ref.String())
		default:
			hidden = true
		}
	}
	slices.Sort(labels)
	if hidden {
		labels = append(labels, "objects that you may not see")
	}
	if len(labels) == 0 {
		return ""
	}
	return "it is still used by " + joinFirst(labels)
}
