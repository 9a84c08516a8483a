package meta

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// findEntry returns the position of a key in a sorted list of entries, and the entry if there is one.
func findEntry[T any](entries []*T, key func(*T) string, name string) (int, *T) {
	i, found := slices.BinarySearchFunc(entries, name, func(e *T, name string) int { return cmp.Compare(key(e), name) })
	if !found {
		return i, nil
	}
	return i, entries[i]
}

// replaceEntry replaces old, at the position that findEntry returned, with next. Either may be nil.
func replaceEntry[T any](entries []*T, i int, old, next *T) []*T {
	if old != nil {
		entries = slices.Delete(entries, i, i+1)
	}
	if next != nil {
		entries = slices.Insert(entries, i, next)
	}
	return entries
}

// LastAdminError returns the error for a change that leaves a project without an admin of its own.
func LastAdminError(project, subject string) error {
	return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_PROJECT,
		"%s is the last admin of project %s who can log in: "+
			"add another admin first, or force the change to leave the project to the registry-wide admins", subject, project).See("force")
}

func (t *txn) setProjectMember(c *metav1.SetProjectMember) (*metav1.Result, error) {
	return nil, t.setProjectMembers(c)
}

// setProjectMembers applies commands of one project, and stores the project once. The last command decides whether the project may
// lose its last admin.
func (t *txn) setProjectMembers(commands ...*metav1.SetProjectMember) error {
	last := commands[len(commands)-1]
	name, changed := last.GetProject(), false
	row, err := t.editProject(name)
	for i := 0; i < len(commands) && err == nil; i++ {
		var edited bool
		edited, err = t.editMember(row, commands[i])
		changed = changed || edited
	}
	if err != nil || !changed {
		return err
	}
	hasAdmin := func() bool {
		return slices.ContainsFunc(t.rules.ProjectAdmins(name), func(admin string) bool { return !t.access().IsDisabled(admin) })
	}
	needsAdmin := !last.GetForce() && hasAdmin()
	if err := t.saveProject(row); err != nil {
		return err
	}
	if needsAdmin && !hasAdmin() {
		return LastAdminError(name, last.GetSubject())
	}
	return nil
}

// editMember applies a command to a project's row, and reports whether that changed the row.
func (t *txn) editMember(row *metav1.Project, c *metav1.SetProjectMember) (changed bool, err error) {
	name, subject := row.GetName(), c.GetSubject()
	i, old := findEntry(row.GetMembers(), (*metav1.ProjectMember).GetSubject, subject)
	var next *metav1.ProjectMember
	switch {
	case c.GetRole() == "" && old == nil:
		err := unknown(metav1.Noun_NOUN_PROJECT,
			"%.80q is not a member of project %s: `pontoon project member list %[2]s` shows the members and the other rules", subject, name)
		return false, err.inObject(subject)
	case c.GetRole() == "":
		t.projectEvent(metav1.Action_ACTION_REMOVE_MEMBER, name, subject)
	case c.GetRole() == old.GetRole():
		return false, nil
	default:
		if err := fromPolicyError(t.rights, cmp.Or(policy.CheckMember(subject, c.GetRole()), t.rights.MayName(name, subject))); err != nil {
			return false, err
		}
		next = &metav1.ProjectMember{Subject: subject, Role: c.GetRole(), Added: t.stamp()}
		t.projectEvent(metav1.Action_ACTION_SET_MEMBER, name, subject+" "+c.GetRole())
	}
	row.Members = replaceEntry(row.GetMembers(), i, old, next)
	return true, nil
}

func (t *txn) setProjectRobot(c *metav1.SetProjectRobot) (*metav1.Result, error) {
	name, next := c.GetProject(), c.GetRobot()
	row, err := t.editProject(name)
	if err != nil {
		return nil, err
	}
	login := name + "/" + next.GetName()
	subject, action := policy.KindRobot+login, metav1.Action_ACTION_CREATE_ROBOT
	i, old := findEntry(row.GetRobots(), (*metav1.ProjectRobot).GetName, next.GetName())
	switch invalidErr := policy.CheckProjectRobot(name, next); {
	case c.GetEdit() == metav1.EntryEdit_ENTRY_EDIT_DELETE && old == nil:
		return nil, unknown(metav1.Noun_NOUN_SECRET, "%s: not found", clip(subject))
	case c.GetEdit() == metav1.EntryEdit_ENTRY_EDIT_DELETE:
		row.Robots = replaceEntry(row.GetRobots(), i, old, nil)
		t.projectEvent(metav1.Action_ACTION_REMOVE_ROBOT, name, subject)
		t.putProject(row)
		accounts{&t.change}.purgeSubject(subject)
		return nil, nil
	case invalidErr != nil:
		return nil, invalid(metav1.Noun_NOUN_POLICY, "%w", invalidErr)
	case old == nil:
	case c.GetEdit() == metav1.EntryEdit_ENTRY_EDIT_CREATE:
		return nil, conflict(metav1.Noun_NOUN_POLICY,
			"robot %s: already exists: `pontoon robot rotate %[1]s` gives it a new secret, and `pontoon robot delete %[1]s` frees its name",
			login)
	case proto.Equal(old, next):
		return nil, nil
	default:
		if err := (accounts{&t.change}).mayManage(subject, t.rules.Reach(subject)); err != nil {
			return nil, fromPolicyError(t.rights, err)
		}
		action = metav1.Action_ACTION_UPDATE_ROBOT
	}
	row.Robots = replaceEntry(row.GetRobots(), i, old, proto.CloneOf(next))
	t.projectEvent(action, name, strings.TrimSpace(subject+" "+next.GetRole()))
	return nil, t.saveProject(row)
}

// leaveProjects removes a deleted subject from the members and protections of all projects.
func (t *change) leaveProjects(subject string) {
	for _, name := range t.rules.ProjectsNaming(subject) {
		row := proto.CloneOf(t.rules.Project(name))
		if i, old := findEntry(row.GetMembers(), (*metav1.ProjectMember).GetSubject, subject); old != nil {
			row.Members = replaceEntry(row.GetMembers(), i, old, nil)
			t.projectEvent(metav1.Action_ACTION_REMOVE_MEMBER, name, subject)
		}
		for _, p := range row.GetProtections() {
			policy.EndExemptions(p, func(principal string) bool { return principal == subject })
		}
		t.putProject(row)
	}
}

// RobotWithSecret returns the subject of the project's robot that has a secret, if its name within the project is name.
// It returns "" otherwise.
func (a Access) RobotWithSecret(name, id string) string {
	subject := lookup[metav1.SecretName](a.r, nameKey(a.r.key[:0], rangeProjectSecret, id)).GetSubject()
	if _, own, _ := policy.ProjectRobot(subject); own != name {
		return ""
	}
	return subject
}

// setProjectProtection changes a protection. A project's admin cannot change one that a registry-wide admin has set.
func (t *txn) setProjectProtection(c *metav1.SetProjectProtection) (*metav1.Result, error) {
	name, next := c.GetProject(), proto.CloneOf(cmp.Or(c.GetProtection(), &metav1.Protection{}))
	row, err := t.editProject(name)
	if err != nil {
		return nil, err
	}
	i, old := findEntry(row.GetProtections(), (*metav1.Protection).GetName, next.GetName())
	label, deleting := name+"/"+clip(next.GetName()), c.GetEdit() == metav1.EntryEdit_ENTRY_EDIT_DELETE
	next.Owner = old.GetOwner()
	switch repository, inherited := strings.CutPrefix(next.GetName(), inheritedRulePrefix); {
	case deleting && inherited && t.tracksRenames() && ParseRepository(repository) == nil:
		return nil, t.releaseInherited(name, repository)
	case deleting && old == nil:
		return nil, unknown(metav1.Noun_NOUN_POLICY, "immutable tags %q: not found", label).inObject(label)
	case old != nil && c.GetEdit() == metav1.EntryEdit_ENTRY_EDIT_CREATE:
		return nil, conflict(metav1.Noun_NOUN_POLICY, "immutable tags %q: this name is taken: choose another", label).inObject(label)
	case !deleting && proto.Equal(old, next):
		return nil, nil
	case !t.rights.Allows(policy.Administer, old.GetOwner()...):
		return nil, Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY,
			"immutable tags %q: were set by a registry-wide admin, and only such an admin can change them", label).inObject(label)
	case deleting:
		row.Protections = replaceEntry(row.GetProtections(), i, old, nil)
		t.projectEvent(metav1.Action_ACTION_REMOVE_PROTECTION, name, label)
		return nil, t.saveProject(row)
	}
	err = policy.CheckProjectProtection(name, next)
	for _, principal := range slices.Concat(next.GetMove(), next.GetDelete()) {
		err = cmp.Or(err, t.rights.MayName(name, principal))
	}
	if err != nil {
		return nil, fromPolicyError(t.rights, err)
	}
	next.Owner = []string{widestAdminScope(t.rights, policy.ProjectPattern(name))}
	row.Protections = replaceEntry(row.GetProtections(), i, old, next)
	t.projectEvent(metav1.Action_ACTION_SET_PROTECTION, name, label+" "+clip(strings.Join(next.GetTags(), ",")))
	return nil, t.saveProject(row)
}

// wasAdmin reports whether a current admin of a deleted repository was also its admin at the deletion: by the policy of that
// time, or as a member who has had the role since then. A robot's own rule does not record its age, so it does not count.
func (a Access) wasAdmin(id policy.Identity, repository string, deleted *metav1.FormerLife) bool {
	rules, name := a.rules, ProjectOf(repository)
	if deleted.GetPolicy() != rules.Policy().GetRevision() {
		then, _ := a.Policy(deleted.GetPolicy()) // a revision that is no longer stored grants nothing; rows.err keeps other errors
		rules = rules.WithPolicy(then)
	}
	if row := rules.Project(name); row != nil {
		members := slices.DeleteFunc(slices.Clone(row.GetMembers()), func(m *metav1.ProjectMember) bool {
			return m.GetAdded().GetIndex() > deleted.GetDeleted().GetIndex()
		})
		rules = rules.WithProjects(map[string]*metav1.Project{name: {Name: name, Members: members}})
		secret, _ := a.Secret(id.Subject, id.Secret)
		id.Source = cmp.Or(id.Source, secret.GetSource())
		if a.checkExternalLogin(&id) != nil { // sets the user's groups
			return false
		}
	}
	return rules == a.rules || (a.r.err == nil && rules.For(id, nil).Allows(policy.Administer, repository))
}
