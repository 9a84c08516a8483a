package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeProject         byte = 0xd8 // name project -> Project
	rangeProjectSecret   byte = 0xd9 // name id -> SecretName: the project's robot that has this secret
	rangeProjectStart    byte = 0xda // name project -> ProjectStart
	rangePersonalProject byte = 0xdb // name subject -> PersonalProject
)

// projectFeature declares the commands, key ranges and events of projects, and of their members, robots and protections.
var projectFeature = feature{
	commands: []commandSpec{
		command(version10, mayCreateProject, (*txn).createProject),
		command(version10, nodesOnly, (*txn).createPersonalProject),
		command(version10, adminOfWholeProject, (*txn).updateProject),
		command(version10, adminOfWholeProject, (*txn).deleteProject),
		command(version10, adminOfWholeProject, (*txn).setProjectMember),
		command(version10, adminOfWholeProject, (*txn).setProjectRobot),
		command(version10, adminOfWholeProject, (*txn).setProjectProtection),
	},
	ranges: []keyRange{ // these are permissions, which a restore must not roll back
		{rangeProject, "project", restoreNewest},
		{rangeProjectSecret, "project secret", restoreNewest},
		{rangeProjectStart, "project start", restoreNewest},
		{rangePersonalProject, "personal project", restoreNewest},
		{rangeRetiredSecret, "retired secret", restoreNewest},
	},
	actions: actionNames{
		metav1.Action_ACTION_CREATE_PROJECT:    "project.create",
		metav1.Action_ACTION_UPDATE_PROJECT:    "project.update",
		metav1.Action_ACTION_DELETE_PROJECT:    "project.delete",
		metav1.Action_ACTION_SET_MEMBER:        "member.set",
		metav1.Action_ACTION_REMOVE_MEMBER:     "member.remove",
		metav1.Action_ACTION_SET_PROTECTION:    "protection.set",
		metav1.Action_ACTION_REMOVE_PROTECTION: "protection.remove",
		metav1.Action_ACTION_UPDATE_ROBOT:      "robot.update",
	},
}

// Limits of the projects with a row, which every node keeps in memory, and of those that one user creates without being a
// registry-wide admin.
const maxProjects, maxProjectsOfCreator = 50_000, 100

// startStep is what ProjectStart is rounded to, in nanoseconds, because audit records have truncated times.
const startStep = 1_000_000

func mayCreateProject(t accounts, c *metav1.CreateProject) error {
	if t.tx.rights.MayCreateProject(c.GetCreators()) {
		return nil
	}
	return &policy.DeniedError{Message: t.tx.rights.Subject() + " may not create projects: that requires a registry-wide admin, " +
		"or a user that the setting projects.creators allows, with a login that is not limited to a role or to repositories"}
}

// adminOfWholeProject requires an admin of all repositories of the command's project.
func adminOfWholeProject[M interface{ GetProject() string }](t accounts, c M) error {
	if err := policy.CheckProjectName(c.GetProject()); err != nil {
		return err
	}
	return t.may(policy.Administer, policy.ProjectPattern(c.GetProject()))
}

// loadProjects reads the rows of all projects.
func loadProjects(r *rows) map[string]*metav1.Project {
	all := map[string]*metav1.Project{}
	r.scan(prefixKey(nil, rangeProject), nil, func(k, value []byte) bool {
		name, _ := cutName(k[1:])
		all[name] = &metav1.Project{}
		return r.decode(k, value, all[name])
	})
	return all
}

// keysUnder returns the prefix of a range's keys that start with the name of one of the project's repositories.
func keysUnder(r byte, project string) []byte { return append(prefixKey(nil, r), project+"/"...) }

// ProjectExists reports whether a project has a row, repositories, trash, access rules, a cache, a quota or aliases.
func (a Access) ProjectExists(name string) bool {
	r, delegated := a.r, a.rules.Delegated(name)
	return a.rules.Project(name) != nil || len(delegated.GetRules())+len(delegated.GetProtections()) > 0 || r.usage(name) != nil ||
		r.hasPrefix(keysUnder(rangeClaim, name)) || r.hasPrefix(keysUnder(rangeProxy, name)) || r.has(nameKey(nil, rangeQuota, name)) ||
		r.hasPrefix(keysUnder(rangeAlias, name))
}

// ProjectNameTaken reports whether only a registry-wide admin may create a project of this name, because the project exists
// or has existed, or because a setting refers to it.
// MayRecreateProject is the exception.
func (a Access) ProjectNameTaken(name string) bool {
	r := a.r
	return a.projectNameInUse(name) || r.projectStart(name) != nil ||
		r.hasPrefix(keysUnder(rangeLife, name)) || r.hasPrefix(keysUnder(rangeTombstone, name))
}

// MayRecreateProject reports whether a user created and deleted the last project of this name, and nothing uses the name now.
func (a Access) MayRecreateProject(name, subject string) bool {
	return a.system.GetVersion() >= version11 && subject != "" &&
		a.r.projectStart(name).GetReusableBy() == subject && !a.projectNameInUse(name)
}

// projectNameInUse reports whether a project exists, or a setting refers to it.
func (a Access) projectNameInUse(name string) bool {
	r := a.r
	return name == defaultProject || a.ProjectExists(name) || r.hasProjectPolicy(name) || r.hasProjectAutomation(name) ||
		slices.ContainsFunc(r.freezes(name), func(f *metav1.Freeze) bool { return policy.InProject(name, f.GetRepositories()) }) ||
		slices.ContainsFunc(a.rules.Policy().GetRobots(), func(robot *metav1.Robot) bool {
			return slices.ContainsFunc(robot.GetOwner(), func(pattern string) bool { return policy.InProject(name, pattern) })
		})
}

// CachesAllNames reports whether a pull-through cache covers **. Only a registry-wide admin may then create a project: it could
// not accept pushes, and its admins could replace the images that clients pull under its name with a cache of their own.
func (a Access) CachesAllNames() bool { return a.r.proxyAt("") != nil }

// ProjectStart returns the wall time before which the audit records of a name belong to an earlier project, or 0.
func (a Access) ProjectStart(name string) int64 { return a.r.projectStart(name).GetWallTime() }

// PrecedesProject reports whether an event belongs to an earlier use of its project's name.
func (a Access) PrecedesProject(e EventItem) bool {
	name, _, nested := strings.Cut(e.GetRepository(), "/")
	if !nested {
		return false
	}
	start := a.r.projectStart(name)
	if start.GetIndex() == 0 {
		return e.GetWallTime() < start.GetWallTime()
	}
	return e.Index < start.GetIndex()
}

func (r *rows) projectStart(name string) *metav1.ProjectStart {
	return lookup[metav1.ProjectStart](r, nameKey(r.key[:0], rangeProjectStart, name))
}

// putProjectStart records that the earlier use of a name has ended.
func (t *txn) putProjectStart(name string, wall int64, reusableBy string) {
	row := &metav1.ProjectStart{WallTime: wall - wall%startStep}
	if t.system.GetVersion() >= version11 {
		row.Index, row.ReusableBy = t.index, reusableBy
	}
	t.put(nameKey(nil, rangeProjectStart, name), row)
}

// PersonalProject returns the name of the personal project that a user was given, which may have been deleted since.
func (a Access) PersonalProject(subject string) (name string, given bool) {
	row := lookup[metav1.PersonalProject](a.r, nameKey(a.r.key[:0], rangePersonalProject, subject))
	return row.GetName(), row != nil
}

// Projects returns KIND_UNSUPPORTED until the cluster version supports changes of projects.
func (a Access) Projects() error { return needsVersion(version10, a.system) }

// ProjectNameError returns the error for a name that is taken. It does not say why, because the project may be private.
func ProjectNameError(name string) error {
	return conflict(metav1.Noun_NOUN_PROJECT, "project %s: this name is taken: choose another, or ask a registry-wide admin", name)
}

func (t *txn) createProject(c *metav1.CreateProject) (*metav1.Result, error) {
	name, subject := c.GetProject(), t.rights.Subject()
	if err := cmp.Or(policy.CheckProjectName(name), policy.CheckDescription(c.GetDescription())); err != nil {
		return nil, invalid(metav1.Noun_NOUN_PROJECT, "%w", err)
	}
	row := &metav1.Project{Name: name, Description: c.GetDescription(), Public: c.GetPublic()}
	switch isAdmin := t.rights.Allows(policy.Administer, policy.Everything); {
	case isAdmin && t.rules.Project(name) != nil:
		return nil, conflict(metav1.Noun_NOUN_PROJECT, "project %s: already exists: `pontoon project update %[1]s` changes it", name)
	case isAdmin && c.GetWithoutMember():
		subject = ""
	case isAdmin:
	case t.access().CachesAllNames():
		return nil, Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_PROJECT,
			"project %s: a pull-through cache covers all repositories (**), so no name is free and no new repository accepts pushes: "+
				"ask a registry-wide admin to move the cache under a prefix", name)
	case t.access().ProjectNameTaken(name) && !t.access().MayRecreateProject(name, subject):
		return nil, ProjectNameError(name)
	case t.rules.CountCreatedBy(subject) >= maxProjectsOfCreator:
		return nil, tooLarge(metav1.Noun_NOUN_PROJECT,
			"%s has created the maximum of %d projects: delete one, or ask a registry-wide admin", subject, maxProjectsOfCreator)
	default:
		row.Creator = subject
	}
	return nil, t.addProject(row, subject)
}

// addProject stores a new project. admin becomes its admin if it is a user or robot.
func (t *txn) addProject(row *metav1.Project, admin string) error {
	name := row.GetName()
	if policy.CheckSubject(admin) == nil {
		row.Members = []*metav1.ProjectMember{{Subject: admin, Role: "admin", Added: t.stamp()}}
	}
	if !t.access().ProjectExists(name) {
		t.putProjectStart(name, t.wall, "")
	}
	row.Created = t.stamp()
	t.projectEvent(metav1.Action_ACTION_CREATE_PROJECT, name, name+" "+visibilityOf(row))
	for _, m := range row.GetMembers() {
		t.projectEvent(metav1.Action_ACTION_SET_MEMBER, name, m.GetSubject()+" "+m.GetRole())
	}
	return t.saveProject(row)
}

// createPersonalProject gives a user the first available name, or the first one that the user already administers.
// A project that another user created does not count, because its creator can add any user as an admin, and keeps access.
func (t *txn) createPersonalProject(c *metav1.CreatePersonalProject) (*metav1.Result, error) {
	subject := c.GetSubject()
	if !strings.HasPrefix(subject, policy.KindUser) || policy.CheckSubject(subject) != nil {
		return nil, invalid(metav1.Noun_NOUN_PROJECT, "personal project: got %q, expected user:NAME", clip(subject))
	}
	if _, given := t.access().PersonalProject(subject); given || t.access().CachesAllNames() {
		return nil, nil
	}
	own := func(name string) bool {
		return cmp.Or(t.rules.Project(name).GetCreator(), subject) == subject && slices.Contains(t.rules.ProjectAdmins(name), subject)
	}
	var name string
	if i := slices.IndexFunc(c.GetNames(), func(name string) bool {
		return policy.CheckProjectName(name) == nil && (own(name) || !t.access().ProjectNameTaken(name))
	}); i >= 0 {
		name = c.GetNames()[i]
	}
	t.put(nameKey(nil, rangePersonalProject, subject), &metav1.PersonalProject{Name: name})
	if name == "" || own(name) {
		return nil, nil
	}
	return nil, t.addProject(&metav1.Project{Name: name, Creator: subject, Personal: true}, subject)
}

// editProject returns a copy of a project's row, or a new row if the project exists without one.
func (t *txn) editProject(name string) (*metav1.Project, error) {
	if t.shared != nil && t.shared.project != nil {
		return t.shared.project, nil
	}
	if row := t.rules.Project(name); row != nil {
		return proto.CloneOf(row), nil
	}
	if err := policy.CheckProjectName(name); err != nil {
		return nil, invalid(metav1.Noun_NOUN_PROJECT, "%w", err)
	}
	if !t.access().ProjectExists(name) {
		return nil, unknown(metav1.Noun_NOUN_PROJECT, "project %s: not found: `pontoon project create %[1]s` creates it", name)
	}
	return &metav1.Project{Name: name, Created: cmp.Or(t.usage(name).GetCreated(), t.stamp())}, nil
}

// saveProject checks the limits and stores a project, which takes effect with the next command.
func (t *txn) saveProject(row *metav1.Project) error {
	if t.shared != nil {
		t.shared.project = row
		return nil
	}
	if err := policy.CheckProjectSize(row); err != nil {
		return tooLarge(metav1.Noun_NOUN_PROJECT, "project %s: %v", row.GetName(), err)
	}
	if row.GetPublic() && !t.rules.Project(row.GetName()).GetPublic() && t.rules.AnonymousLimit() == policy.AnonymousNoAccess {
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PROJECT,
			"project %s: the setting projects.forbidpublic forbids public projects: add the member everybody as a viewer instead",
			row.GetName())
	}
	if t.rules.Project(row.GetName()) == nil && t.rules.CountProjects() >= maxProjects {
		return tooLarge(metav1.Noun_NOUN_PROJECT, "the registry has the maximum of %d projects: delete one", maxProjects)
	}
	if t.rules.Policy().GetRevision() == 0 { // revision 0 means that no login has to be checked against the current state
		accounts{&t.change}.commitPolicy(proto.CloneOf(t.rules.Policy()))
	}
	t.putProject(row)
	return nil
}

func (t *change) putProject(row *metav1.Project) {
	row.Changed = t.stamp()
	t.put(nameKey(nil, rangeProject, row.GetName()), row)
	old := t.rules.ProjectPolicy(row.GetName())
	t.rules = t.rules.WithProjects(map[string]*metav1.Project{row.GetName(): row})
	t.noteRevocation(narrowsAccess(old, t.rules.ProjectPolicy(row.GetName())))
}

func (t *change) projectEvent(action metav1.Action, project, subject string) {
	t.event(&metav1.Event{Action: action, Repository: policy.ProjectPattern(project), Subject: subject})
}

func visibilityOf(row *metav1.Project) string {
	if row.GetPublic() {
		return "public"
	}
	return "private"
}

func (t *txn) updateProject(c *metav1.UpdateProject) (*metav1.Result, error) {
	row, err := t.editProject(c.GetProject())
	if err != nil {
		return nil, err
	}
	if err := policy.CheckDescription(c.GetDescription()); err != nil {
		return nil, invalid(metav1.Noun_NOUN_PROJECT, "%w", err)
	}
	description, public := *cmp.Or(c.Description, &row.Description), *cmp.Or(c.Public, &row.Public)
	if description == row.GetDescription() && public == row.GetPublic() && t.rules.Project(row.GetName()) != nil {
		return nil, nil
	}
	row.Description, row.Public = description, public
	subject := fmt.Sprintf("%s %s: %s", row.GetName(), visibilityOf(row), description)
	t.projectEvent(metav1.Action_ACTION_UPDATE_PROJECT, row.GetName(), subject)
	return nil, t.saveProject(row)
}

// visibleProjects returns the projects that the caller sees even without repositories: those with a row or with a rule of
// the caller, if the caller may list something in them. A non-empty only selects a single project.
func (a Access) visibleProjects(rights policy.Rights, only string) (names []string) {
	if rights.Allows(policy.List, policy.Everything) {
		names = []string{only}
		if only == "" {
			names = a.rules.ProjectNames()
		}
		names = slices.DeleteFunc(names, func(name string) bool { return a.rules.Project(name) == nil })
	}
	for _, pattern := range rights.Listed() {
		name, rest, nested := strings.Cut(pattern, "/")
		if nested && cmp.Or(only, name) == name && rights.Allows(policy.List, pattern) &&
			(a.rules.Project(name) != nil || (rest == policy.Everything && len(a.rules.Delegated(name).GetRules()) > 0)) {
			names = append(names, name)
		}
	}
	return names
}

// addEmptyProjects adds the visible projects that sums lacks.
func (b Browser) addEmptyProjects(sums map[string]*metav1.Usage, only string) {
	for _, name := range b.v.Access().visibleProjects(b.rights, only) {
		if sums[name] == nil {
			sums[name] = &metav1.Usage{}
		}
		if row := b.v.rules.Project(name); row != nil {
			sums[name].Created = row.GetCreated()
		}
	}
}
