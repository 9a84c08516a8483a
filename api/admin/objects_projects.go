package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// projectObjects returns the kinds of projects, their members and their immutable tags.
func projectObjects(s projectService) objectFeature {
	return objectFeature{
		kinds: map[metav1.ObjectKind]objectKind{
			metav1.ObjectKind_OBJECT_KIND_PROJECT: projectKind{}, metav1.ObjectKind_OBJECT_KIND_MEMBER: memberKind{},
			metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS: immutableTagsKind{},
		},
		stages: []objectStage{{orderAccess, s.writeMembers}, {orderAccess, s.writeImmutableTags}, {orderMembers, s.deleteFromProjects}},
	}
}

// checkProjectPrefix validates the project in a name of the form PROJECT/NAME.
func checkProjectPrefix(name, example string) error {
	project, _ := splitObjectName(name)
	if project == "" {
		return field.Errorf("name", "expected the project and a slash at the start, as in %s", example)
	}
	return asField("name", policy.CheckProjectName(project))
}

// projectRows returns the row of a project, if it has one, or all rows if name is empty.
func projectRows(v *meta.View, name string) (rows []*metav1.Project) {
	rules, names := v.Access().Rules(), []string{name}
	if name == "" {
		names = rules.ProjectNames()
	}
	for _, name := range names {
		if row := rules.Project(name); row != nil {
			rows = append(rows, row)
		}
	}
	return rows
}

type projectKind struct{}

func (projectKind) normalize(o *adminv1.Object) error {
	return cmp.Or(asField("name", policy.CheckProjectName(o.GetName())), policy.CheckDescription(o.GetProject().GetDescription()))
}

func (projectKind) list(v *meta.View, first string) (out []*adminv1.Object, _ error) {
	for _, row := range projectRows(v, first) {
		out = append(out, &adminv1.Object{
			Name: row.GetName(),
			Spec: &adminv1.Object_Project{Project: &adminv1.ProjectSpec{Description: row.GetDescription(), Public: row.GetPublic()}},
		})
	}
	return out, nil
}

func (projectKind) scope(_ *meta.View, o *adminv1.Object) objectScope {
	return projectScope(o.GetName())
}

func (projectKind) uses(*meta.View, *adminv1.Object) []objectRef { return nil }

// writeProjects compares and writes the projects. It precedes all other objects, because a user who creates a project thereby gets
// the permissions for them.
func writeProjects(ctx context.Context, p *objectPlan) (err error) {
	for _, c := range p.inputOf(func(kind metav1.ObjectKind) bool { return kind == metav1.ObjectKind_OBJECT_KIND_PROJECT }) {
		scope := projectScope(c.name)
		project, _ := splitObjectName(p.req.GetSource())
		if scope.visibleTo(p.view.rights) || cmp.Or(project, c.name) != c.name || p.skips(c.objectRef) {
			p.compare(c)
			continue
		}
		c.source = p.view.recordedSource(p.req.GetSource(), scope) // CreateProject decides whether the caller may use the name
		p.changes = append(p.changes, c)
	}
	for _, c := range p.upserts(metav1.ObjectKind_OBJECT_KIND_PROJECT) {
		spec, isAdmin := c.want.GetProject(), projectScope(c.name).changeableBy(p.view.rights)
		if isAdmin && p.view.Access().ProjectExists(c.name) {
			if c.stored == nil {
				p.warn("the project name " + c.name + " is already in use: " +
					"its repositories, rules and settings are kept, and members get access to them")
			}
			p.runOne(c, &metav1.Command{
				Kind: &metav1.Command_UpdateProject{
					UpdateProject: &metav1.UpdateProject{Project: c.name, Description: &spec.Description, Public: &spec.Public},
				},
			})
		} else if p.runOne(c, &metav1.Command{Kind: &metav1.Command_CreateProject{CreateProject: &metav1.CreateProject{
			Project:       c.name,
			Description:   spec.GetDescription(),
			Public:        spec.GetPublic(),
			Creators:      p.projects.creators,
			WithoutMember: true,
		}}}) && !isAdmin {
			p.completeSelfService(ctx, c)
		}
	}
	p.view.rights, err = p.view.Access().Rights(p.view.id)
	return err
}

// completeSelfService follows the step in which a user creates a project, and becomes its admin. If the input has that member, the
// step claims it, so that repeating an interrupted apply needs no take-over.
func (p *objectPlan) completeSelfService(ctx context.Context, c *objectChange) {
	if used, err := p.projects.history.hadRepositories(ctx, c.name); err != nil || used {
		p.reject(c, cmp.Or(err, conflictIf(used, meta.ProjectNameError(c.name))))
	}
	if member := p.input[objectRef{metav1.ObjectKind_OBJECT_KIND_MEMBER, c.name + "/" + p.view.id.Subject}]; member != nil {
		created := len(p.steps) - 1
		member.source, member.admins = c.source, projectScope(c.name).change
		if p.runOne(member) {
			p.steps[created].joined = true
		}
	}
}

type memberKind struct{}

func (memberKind) normalize(o *adminv1.Object) error {
	_, subject := splitObjectName(o.GetName())
	return cmp.Or(
		checkProjectPrefix(o.GetName(), "team/user:ann"),
		asField("name", policy.CheckMember(subject, "viewer")),
		policy.CheckMember(subject, o.GetMember().GetRole()),
	)
}

func (memberKind) list(v *meta.View, first string) (out []*adminv1.Object, _ error) {
	for _, row := range projectRows(v, first) {
		for _, m := range row.GetMembers() {
			out = append(out, &adminv1.Object{
				Name: row.GetName() + "/" + m.GetSubject(),
				Spec: &adminv1.Object_Member{Member: &adminv1.MemberSpec{Role: m.GetRole()}},
			})
		}
	}
	return out, nil
}

func (memberKind) scope(_ *meta.View, o *adminv1.Object) objectScope {
	project, _ := splitObjectName(o.GetName())
	return projectScope(project)
}

func (memberKind) uses(_ *meta.View, o *adminv1.Object) []objectRef {
	_, subject := splitObjectName(o.GetName())
	return principalRefs(subject)
}

// memberCommand returns the command for a change of a member. deleteFromProjects checks that an admin remains.
func memberCommand(c *objectChange) *metav1.Command {
	project, subject := splitObjectName(c.name)
	return &metav1.Command{Kind: &metav1.Command_SetProjectMember{
		SetProjectMember: &metav1.SetProjectMember{Project: project, Subject: subject, Role: c.want.GetMember().GetRole(), Force: true},
	}}
}

// runInBatches makes many changes of a project in each step, because a step reads all its objects of the kind.
// It keeps the order within a project.
func (p *objectPlan) runInBatches(changes []*objectChange, command func(*objectChange) *metav1.Command) {
	groups := groupByProject(changes)
	for _, project := range slices.Sorted(maps.Keys(groups)) {
		for chunk := range slices.Chunk(groups[project], p.objectsPerCommand) {
			known, commands := len(p.problems), make([]*metav1.Command, len(chunk))
			for i, c := range chunk {
				commands[i] = command(c)
			}
			if _, ok := p.run(chunk, commands...); ok {
				continue
			}
			p.problems = p.problems[:known]
			for i, c := range chunk { // finds the changes that cause the problem
				p.runOne(c, commands[i])
			}
		}
	}
}

// writeMembers adds members and changes their roles, except the roles of admins. Those may include the caller, and come last.
func (s projectService) writeMembers(_ context.Context, p *objectPlan) error {
	changes := slices.DeleteFunc(p.upserts(metav1.ObjectKind_OBJECT_KIND_MEMBER), p.demotesAdmin)
	p.runInBatches(changes, memberCommand)
	known, unknown := accounts{loginMethods: s.logins(), state: p.view.Access()}, map[string]bool{}
	for _, c := range changes {
		project, subject := splitObjectName(c.name)
		holders, err := p.view.secretHolderWarnings(project, subject)
		if err != nil {
			return err
		}
		p.warn(holders...)
		if c.stored == nil {
			p.warn(known.formerNameWarnings(subject)...)
		}
		if _, checked := unknown[subject]; !checked {
			unknown[subject] = !known.matchesLogin(p.view.rules(), subject)
		}
	}
	if names := filter(slices.Sorted(maps.Keys(unknown)), func(subject string) bool { return unknown[subject] }); len(names) > 0 {
		p.warn("members that match no user or robot who is known to be able to log in (names are case-sensitive): " + joinFirst(names))
	}
	return nil
}

// demotesAdmin reports whether a change takes the admin role from a member who had it before the plan, or got it as the creator.
func (p *objectPlan) demotesAdmin(c *objectChange) bool {
	project, subject := splitObjectName(c.name)
	return !policy.RoleHas(c.want.GetMember().GetRole(), policy.Administer) &&
		(policy.RoleHas(c.stored.GetMember().GetRole(), policy.Administer) ||
			(c.stored == nil && subject == p.view.rules().Project(project).GetCreator()))
}

type immutableTagsKind struct{}

func (immutableTagsKind) normalize(o *adminv1.Object) error {
	project, name := splitObjectName(o.GetName())
	p := o.GetImmutableTags()
	p.Name, p.Owner = "", nil
	return cmp.Or(checkProjectPrefix(o.GetName(), "team/releases"), policy.CheckProjectProtection(project, renamed(p, name)))
}

func (immutableTagsKind) list(v *meta.View, first string) (out []*adminv1.Object, _ error) {
	for _, row := range projectRows(v, first) {
		for _, p := range withoutOwners(row.GetProtections()) {
			out = append(out, &adminv1.Object{
				Name: row.GetName() + "/" + p.GetName(),
				Spec: &adminv1.Object_ImmutableTags{ImmutableTags: renamed(p, "")},
			})
		}
	}
	return out, nil
}

func (immutableTagsKind) scope(v *meta.View, o *adminv1.Object) objectScope {
	project, _ := splitObjectName(o.GetName())
	s := projectScope(project)
	s.change = slices.Concat(s.change, storedOwner(v.Access().Rules(), refOf(o)))
	return s
}

func (immutableTagsKind) uses(_ *meta.View, o *adminv1.Object) []objectRef {
	return principalRefs(slices.Concat(o.GetImmutableTags().GetMove(), o.GetImmutableTags().GetDelete())...)
}

func immutableTagsCommand(c *objectChange) *metav1.Command {
	project, name := splitObjectName(c.name)
	spec := cmp.Or(c.want.GetImmutableTags(), &metav1.Protection{})
	set := &metav1.SetProjectProtection{Project: project, Protection: renamed(spec, name)}
	if c.want == nil {
		set.Edit = metav1.EntryEdit_ENTRY_EDIT_DELETE
	}
	return &metav1.Command{Kind: &metav1.Command_SetProjectProtection{SetProjectProtection: set}}
}

// writeImmutableTags adds rules before it deletes others, so that an interruption never leaves tags unprotected.
func (s projectService) writeImmutableTags(_ context.Context, p *objectPlan) error {
	var former []*metav1.Protection
	const kind = metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS
	changes := slices.Concat(p.upserts(kind), p.deletions(kind))
	p.runInBatches(changes, immutableTagsCommand)
	review := policyReview{callerView: p.before, before: p.before.rules(), after: p.view.rules(), deadline: s.reviewDeadline()}
	for _, c := range changes {
		set := immutableTagsCommand(c).GetSetProjectProtection()
		project := set.GetProject()
		p.warn(review.ineffectiveWarnings(project, set.GetProtection())...)
		if was, found := findByName(p.before.rules().ProjectPolicy(project).GetProtections(), c.name); found {
			former = append(former, was)
		}
	}
	former = filter(former, review.isWeakened)
	if len(former) > 0 {
		p.warn(lostProtectionWarnings(review.unprotectedTags(former...))...)
	}
	return nil
}

func deleteProjectCommand(name string) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_DeleteProject{DeleteProject: &metav1.DeleteProject{Project: name}}}
}

// deleteFromProjects deletes robots, members and projects, and demotes admins. The caller's own membership is changed last, or
// together with its project.
func (s projectService) deleteFromProjects(_ context.Context, p *objectPlan) error {
	members := filter(p.changesOf(metav1.ObjectKind_OBJECT_KIND_MEMBER), func(c *objectChange) bool {
		return c.want == nil || p.demotesAdmin(c)
	})
	rank := func(c *objectChange) int {
		_, subject := splitObjectName(c.name)
		switch {
		case subject == p.view.id.Subject:
			return 2
		case policy.RoleHas(c.stored.GetMember().GetRole(), policy.Administer):
			return 1
		}
		return 0
	}
	slices.SortStableFunc(members, func(a, b *objectChange) int { return cmp.Compare(rank(a), rank(b)) })
	var remaining []*objectChange
	withProject, lastChange := map[string][]*objectChange{}, map[string]*objectChange{}
	for _, c := range slices.Concat(p.deletions(metav1.ObjectKind_OBJECT_KIND_ROBOT), members) {
		project, name := splitObjectName(c.name)
		row := p.view.rules().Project(project)
		switch {
		case c.kind == metav1.ObjectKind_OBJECT_KIND_ROBOT && p.view.rules().Robot(policy.KindRobot+c.name) == nil:
			// An earlier stage deleted it.
		case p.deleted[objectRef{metav1.ObjectKind_OBJECT_KIND_PROJECT, project}] != nil:
			withProject[project] = append(withProject[project], c)
		case c.kind == metav1.ObjectKind_OBJECT_KIND_ROBOT:
			p.deleteProjectRobot(c)
		case c.want == nil && !slices.ContainsFunc(row.GetMembers(), func(m *metav1.ProjectMember) bool { return m.GetSubject() == name }):
			p.runOne(c) // it was deleted with its robot
		default:
			lastChange[project], remaining = c, append(remaining, c)
		}
	}
	p.runInBatches(remaining, memberCommand)
	known := accounts{loginMethods: s.logins(), state: p.view.Access()}
	skipped, _ := p.skippedInput()
	for _, project := range slices.Sorted(maps.Keys(lastChange)) {
		if !p.req.GetForce() && !p.unwanted[objectRef{metav1.ObjectKind_OBJECT_KIND_PROJECT, project}] &&
			known.losesLastAdmin(p.before.rules(), p.view.rules(), project) {
			err := meta.LastAdminError(project, strings.TrimPrefix(lastChange[project].name, project+"/"))
			skipsMember := skipped[projectKindKey{project, metav1.ObjectKind_OBJECT_KIND_MEMBER}] != nil // it could be the next admin
			p.reject(lastChange[project], conflictIf(skipsMember || p.removedByOthers().lostAdmin[project], err))
		}
	}
	for _, c := range p.deletions(metav1.ObjectKind_OBJECT_KIND_PROJECT) {
		for more := true; more; {
			result, _ := p.run(append([]*objectChange{c}, withProject[c.name]...), deleteProjectCommand(c.name))
			more = result.GetCount().GetMore()
		}
	}
	return nil
}
