package admin

import (
	"cmp"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// removals holds the robots, remotes, signers and project admins that accounts other than the caller have removed. Only the event
// log distinguishes a deleted object from a misspelled name, so the input counts as invalid once the event is trimmed.
type removals struct {
	objects map[objectRef]bool
	// lostAdmin holds the projects in which an admin was removed or demoted, and lostCaller those in which that was the caller.
	lostAdmin, lostCaller map[string]bool
	// roles holds the last role that the events gave to each PROJECT/SUBJECT.
	roles map[string]string
}

// removedByOthers returns the removals that the caller may see. It reads the whole event log once per call, so it is only for
// classifying a problem.
func (p *objectPlan) removedByOthers() *removals {
	if p.removals != nil {
		return p.removals
	}
	p.removals = &removals{
		objects: map[objectRef]bool{}, lostAdmin: map[string]bool{}, lostCaller: map[string]bool{}, roles: map[string]string{},
	}
	var after meta.EventCursor
	for more := p.req.GetSkipConflicts(); more && p.err == nil; {
		events, hasMore, err := p.before.Events(after, maxPageSize)
		more, p.err = hasMore, cmp.Or(err, p.canceled())
		for _, e := range events {
			after = e.EventCursor
			p.noteRemovals(e)
		}
	}
	return p.removals
}

func (p *objectPlan) noteRemovals(e meta.EventItem) {
	r, project := p.removals, policy.CommonProject(e.GetRepository())
	add := func(kind metav1.ObjectKind, name string) {
		r.objects[objectRef{kind, name}] = p.isByOthers(e, project)
	}
	switch e.GetAction() {
	case metav1.Action_ACTION_REMOVE_ROBOT:
		add(metav1.ObjectKind_OBJECT_KIND_ROBOT, strings.TrimPrefix(e.GetSubject(), policy.KindRobot))
	case metav1.Action_ACTION_DELETE_PROJECT:
		if policy.RoleHas(r.roles[project+"/"+p.before.id.Subject], policy.Administer) {
			r.lostCaller[project] = true
		}
	case metav1.Action_ACTION_REMOVE_REMOTE:
		add(metav1.ObjectKind_OBJECT_KIND_REMOTE, e.GetSubject())
	case metav1.Action_ACTION_SET_VERDICT_POLICY: // the subject is "REVISION: CHANGE, CHANGE"
		for change := range strings.SplitSeq(e.GetSubject(), ", ") {
			if _, name, ok := strings.Cut(change, "deleted signer "); ok {
				add(metav1.ObjectKind_OBJECT_KIND_SIGNER, project+"/"+name)
			}
		}
	case metav1.Action_ACTION_SET_MEMBER, metav1.Action_ACTION_REMOVE_MEMBER:
		subject, role := e.GetSubject(), ""
		if i := strings.LastIndexByte(subject, ' '); i >= 0 && e.GetAction() == metav1.Action_ACTION_SET_MEMBER {
			subject, role = subject[:i], subject[i+1:]
		}
		previous, known := r.roles[project+"/"+subject]
		r.roles[project+"/"+subject] = role
		mayHaveBeenAdmin := policy.RoleHas(previous, policy.Administer) || (!known && role == "")
		demoted := mayHaveBeenAdmin && !policy.RoleHas(role, policy.Administer)
		if demoted && subject == p.before.id.Subject {
			r.lostCaller[project] = true
		}
		if demoted && p.isByOthers(e, project) {
			r.lostAdmin[project] = true
		}
	}
}

// isByOthers reports whether another account caused an event that the caller may see. A project's admins do not see the events
// of an earlier project with the same name.
func (p *objectPlan) isByOthers(e meta.EventItem, project string) bool {
	rights := p.before.rights
	inOwnProject := projectScope(project).visibleTo(rights) && !p.before.Access().PrecedesProject(e)
	return e.GetActor() != p.envelope.GetActor().GetName() && (inOwnProject || projectScope("").visibleTo(rights))
}

// usesRemoved reports whether a change refers to missing robots, remotes or signers, all of which other accounts have deleted.
func (p *objectPlan) usesRemoved(c *objectChange) (found bool) {
	for _, ref := range p.kinds[c.kind].uses(p.before.View, c.want) {
		mayBeAbsent := ref.kind == metav1.ObjectKind_OBJECT_KIND_PROJECT || ref.kind == metav1.ObjectKind_OBJECT_KIND_GROUP
		if mayBeAbsent || p.kinds[ref.kind] == nil || p.input[ref] != nil || p.mayKnow(ref) {
			continue
		}
		if !p.removedByOthers().objects[ref] {
			return false
		}
		found = true
	}
	return found
}

// mayKnow reports whether an object exists, and the caller may know that. Another project's object must look like a missing one.
func (p *objectPlan) mayKnow(ref objectRef) bool {
	stored := p.reader.get(ref)
	return stored != nil && p.reader.scope(stored).visibleTo(p.before.rights)
}
