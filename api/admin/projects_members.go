package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (s projectService) ListProjectMembers(
	ctx context.Context, req *adminv1.ListProjectMembersRequest,
) (*adminv1.ListProjectMembersResponse, error) {
	name, out := req.GetProject(), &adminv1.ListProjectMembersResponse{}
	return out, s.viewProject(ctx, name, func(v callerView) error {
		if !v.Access().ProjectExists(name) {
			return projectNotFound(name)
		}
		own := filter(v.rules().ProjectPolicy(name).GetRules(), func(r *metav1.Rule) bool {
			return r.GetName() != policy.MemberRule(name, r.GetRole())
		})
		out.Members = v.rules().Project(name).GetMembers()
		out.Rules = append(own, v.policyRulesOn(name)...)
		out.Warnings = s.exposureWarnings(v, name)
		named := principalsOf(&metav1.Policy{Rules: slices.Concat(v.rules().ProjectPolicy(name).GetRules(), out.GetRules())})
		out.Disabled = accounts{loginMethods: s.logins(), state: v.Access()}.disabledAmong(named)
		return nil
	})
}

func (s projectService) SetProjectMember(
	ctx context.Context, req *adminv1.SetProjectMemberRequest,
) (*adminv1.SetProjectMemberResponse, error) {
	if req.GetRole() == "" { // the command would remove the member
		return nil, invalidField(metav1.Noun_NOUN_PROJECT, "role",
			"got none, expected a role such as viewer, developer, maintainer or admin")
	}
	c := &metav1.SetProjectMember{Project: req.GetProject(), Subject: req.GetSubject(), Role: req.GetRole(), Force: req.GetForce()}
	warnings, err := s.changeMember(ctx, c)
	return &adminv1.SetProjectMemberResponse{
		Member:   &metav1.ProjectMember{Subject: c.GetSubject(), Role: c.GetRole()},
		Warnings: warnings,
	}, err
}

func (s projectService) RemoveProjectMember(
	ctx context.Context, req *adminv1.RemoveProjectMemberRequest,
) (*adminv1.RemoveProjectMemberResponse, error) {
	res, err := offboardingService{s.accessService}.Offboard(ctx, &adminv1.OffboardRequest{
		Action:  adminv1.OffboardAction_OFFBOARD_ACTION_REMOVE_MEMBER,
		Project: req.GetProject(),
		Subject: req.GetSubject(),
		Force:   req.GetForce(),
	})
	return &adminv1.RemoveProjectMemberResponse{Warnings: res.GetWarnings()}, err
}

func checkMemberName(subject string) error {
	if redact.Finds(subject) { // a subject is stored and listed
		return invalid(metav1.Noun_NOUN_PROJECT, "got a secret, expected the name of a user, group or robot")
	}
	return nil
}

// changeMember proposes c, which sets a role. If its subject is the short name of one of the project's robots, it sets the full name.
func (s projectService) changeMember(ctx context.Context, c *metav1.SetProjectMember) (warnings []string, err error) {
	name := c.GetProject()
	if err := checkMemberName(c.GetSubject()); err != nil {
		return nil, err
	}
	if err := s.viewProject(ctx, name, func(v callerView) error { c.Subject = v.ownRobot(name, c.GetSubject()); return nil }); err != nil {
		return nil, err
	}
	change := projectChange{
		project: name,
		grants:  true,
		command: &metav1.Command{Kind: &metav1.Command_SetProjectMember{SetProjectMember: c}},
	}
	change.inspect = func(v callerView, after *meta.View) error {
		known, rules := accounts{loginMethods: s.logins(), state: v.Access()}, after.Access().Rules()
		// Apply does not know who can log in, so it would count a misspelled name as an admin.
		if !c.GetForce() && known.losesLastAdmin(v.rules(), rules, name) {
			return meta.LastAdminError(name, c.GetSubject())
		}
		lost, err := departure{v, s.logins(), c.GetSubject(), name, after.Access(), nil}.demotionWarnings()
		holders, holdersErr := v.secretHolderWarnings(name, c.GetSubject())
		warnings = slices.Concat(v.keptPermissionWarnings(known, rules, c), lost, holders,
			known.memberWarnings(v.rules(), c.GetSubject()), s.exposureWarnings(v, name))
		return cmp.Or(err, holdersErr)
	}
	err = s.changeProject(ctx, change)
	return warnings, err
}

// keptPermissionWarnings reports the rules that still grant a permission that a member's change of role takes away.
func (v callerView) keptPermissionWarnings(known accounts, after *policy.Rules, c *metav1.SetProjectMember) []string {
	members := v.rules().Project(c.GetProject()).GetMembers()
	i := slices.IndexFunc(members, func(m *metav1.ProjectMember) bool { return m.GetSubject() == c.GetSubject() })
	if i < 0 {
		return nil
	}
	rights := after.For(v.simulateLogin(known, c.GetSubject()), nil)
	granting := namesOf(slices.Collect(rights.Rules(policy.ProjectPattern(c.GetProject()))), func(rule *metav1.Rule) bool {
		return slices.ContainsFunc(checkableVerbs, func(verb policy.Verb) bool {
			return policy.RoleHas(members[i].GetRole(), verb) && !policy.RoleHas(c.GetRole(), verb) && policy.RoleHas(rule.GetRole(), verb)
		})
	})
	if len(granting) == 0 {
		return nil
	}
	return []string{c.GetSubject() + " still has permissions of the former role through these rules: " + joinFirst(distinct(granting))}
}

// ownRobot returns robot:PROJECT/NAME for the principal robot:NAME if the project has that robot, and otherwise the principal.
// A robot of the access policy that the project already names keeps its meaning.
func (v callerView) ownRobot(project, principal string) string {
	name, isRobot := strings.CutPrefix(principal, policy.KindRobot)
	own := policy.KindRobot + project + "/" + name
	if isRobot && v.rules().Robot(own) != nil && !slices.Contains(v.rules().ProjectsNaming(principal), project) {
		return own
	}
	return principal
}

// secretHolderWarnings reports the other users who gain access to a project through a robot from outside it. Any project's admin
// can create a robot under a name that another admin expects to be a different robot's.
func (v callerView) secretHolderWarnings(project, principal string) ([]string, error) {
	robot := v.rules().Robot(principal)
	if robot == nil || policy.OnlyProject(robot.GetOwner()) == project || !v.maySeeSecrets(principal) {
		return nil, nil
	}
	known, err := readAccounts(v.Access(), nil)
	creators := known.trustAuthors(robot)
	for _, s := range known.validSecrets(principal) {
		creators = append(creators, s.GetCreated().GetActor())
	}
	others := distinct(without(creators, []string{v.id.Name}))
	if len(others) == 0 {
		return nil, err
	}
	return []string{
		principal + " does not belong to this project, and other users created its secrets or mappings: " + joinFirst(others),
	}, err
}

// memberWarnings reports a new member that matches nobody.
func (a accounts) memberWarnings(rules *policy.Rules, principal string) []string {
	switch former := a.formerNameWarnings(principal); {
	case former != nil && !rules.Names(principal):
		return former
	case a.matchesLogin(rules, principal):
		return nil
	case a.state.IsDisabled(principal):
		return []string{principal + " is disabled"}
	case a.isUnknownUser(principal):
		return []string{principal + " " + a.unknownUserText() + ": is the name right? Names are case-sensitive"}
	}
	return []string{principal + " matches no user who is known to this registry: is the name right? Names are case-sensitive"}
}

// matchesLogin reports whether a principal matches a subject that is known to be able to log in.
func (a accounts) matchesLogin(rules *policy.Rules, principal string) bool {
	canLogIn := func(subject string) bool {
		return !a.state.IsDisabled(subject) && !a.isUnknownUser(subject) && !a.externalAccount(subject).GetAbsent()
	}
	name, isGroup := strings.CutPrefix(principal, policy.KindGroup)
	if !isGroup {
		return canLogIn(principal) && !a.isUnknownSource(principal)
	}
	defined, _ := findByName(rules.Policy().GetGroups(), name)
	return slices.ContainsFunc(defined.GetMembers(), canLogIn) || slices.ContainsFunc(a.state.Accounts(), func(subject string) bool {
		return slices.Contains(a.externalAccount(subject).GetGroups(), name) && canLogIn(subject)
	})
}

// losesLastAdmin reports whether a change of the rules leaves a project without an admin of its own who can log in.
func (a accounts) losesLastAdmin(before, after *policy.Rules, project string) bool {
	hasAdmin := func(rules *policy.Rules) bool {
		return slices.ContainsFunc(rules.ProjectAdmins(project), func(admin string) bool { return a.matchesLogin(rules, admin) })
	}
	return !hasAdmin(after) && hasAdmin(before)
}

// soleAdminWarnings reports the projects whose only admin is a user who is about to be disabled.
func (a accounts) soleAdminWarnings(user string) []string {
	projects := filter(a.rules.ProjectsNaming(user), func(project string) bool {
		admins := a.rules.ProjectAdmins(project)
		return !a.rules.Project(project).GetPersonal() && slices.Contains(admins, user) &&
			!slices.ContainsFunc(admins, func(admin string) bool { return admin != user && a.matchesLogin(a.rules, admin) })
	})
	if len(projects) == 0 {
		return nil
	}
	return []string{"projects that have no other admin (`pontoon project member add` adds one): " + joinFirst(projects)}
}

// projectsLosingAdmins returns the caller's projects whose last admin a change of the access policy removes.
func (r policyReview) projectsLosingAdmins() []string {
	if !slices.ContainsFunc(r.changes, func(c *adminv1.EntryChange) bool { return c.GetKind() != added }) {
		return nil
	}
	return filter(r.reviewedProjects(), func(project string) bool {
		return !r.pastDeadline() && r.accounts.losesLastAdmin(r.before, r.after, project)
	})
}

// reviewedProjects returns the projects with a row that the caller may review entirely.
func (v callerView) reviewedProjects() (names []string) {
	reviewed := v.reviewScope()
	if reviewed.all {
		return v.rules().ProjectNames()
	}
	for _, pattern := range reviewed.patterns {
		if name, whole := strings.CutSuffix(pattern, "/**"); whole && v.rules().Project(name) != nil {
			names = append(names, name)
		}
	}
	return names
}

func (s projectService) ListProjectProtections(
	ctx context.Context, req *adminv1.ListProjectProtectionsRequest,
) (*adminv1.ListProjectProtectionsResponse, error) {
	name, out := req.GetProject(), &adminv1.ListProjectProtectionsResponse{}
	return out, s.viewProject(ctx, name, func(v callerView) error {
		if !v.Access().ProjectExists(name) {
			return projectNotFound(name)
		}
		within := newReviewScope([]string{policy.ProjectPattern(name)})
		inherited := filter(v.rules().Policy().GetProtections(), func(p *metav1.Protection) bool {
			return within.overlaps(p.GetRepositories())
		})
		out.Protections, out.Inherited = v.rules().Project(name).GetProtections(), mapped(withoutOwners(inherited), within.showProtection)
		return nil
	})
}

func (s projectService) SetProjectProtection(
	ctx context.Context, req *adminv1.SetProjectProtectionRequest,
) (*adminv1.SetProjectProtectionResponse, error) {
	c := &metav1.SetProjectProtection{Project: req.GetProject(), Protection: cmp.Or(req.GetProtection(), &metav1.Protection{})}
	if req.GetCreateOnly() {
		c.Edit = metav1.EntryEdit_ENTRY_EDIT_CREATE
	}
	warnings, err := s.changeProtection(ctx, c, false)
	return &adminv1.SetProjectProtectionResponse{Warnings: warnings}, err
}

func (s projectService) RemoveProjectProtection(
	ctx context.Context, req *adminv1.RemoveProjectProtectionRequest,
) (*adminv1.RemoveProjectProtectionResponse, error) {
	warnings, err := s.changeProtection(ctx, &metav1.SetProjectProtection{
		Project: req.GetProject(), Protection: &metav1.Protection{Name: req.GetName()}, Edit: metav1.EntryEdit_ENTRY_EDIT_DELETE,
	}, req.GetDryRun())
	return &adminv1.RemoveProjectProtectionResponse{Warnings: warnings}, err
}

// changeProtection proposes c, after replacing the short names of the project's robots. It warns about tags that lose protection.
func (s projectService) changeProtection(ctx context.Context, c *metav1.SetProjectProtection, dryRun bool) (warnings []string, err error) {
	name, p := c.GetProject(), c.GetProtection()
	err = s.viewProject(ctx, name, func(v callerView) error {
		own := func(principal string) string { return v.ownRobot(name, principal) }
		p.Move, p.Delete = mapped(p.GetMove(), own), mapped(p.GetDelete(), own)
		return nil
	})
	if err != nil {
		return nil, err
	}
	change := projectChange{
		project: name,
		dryRun:  dryRun,
		command: &metav1.Command{Kind: &metav1.Command_SetProjectProtection{SetProjectProtection: c}},
	}
	change.inspect = func(v callerView, after *meta.View) error {
		former, _ := findByName(v.rules().ProjectPolicy(name).GetProtections(), name+"/"+p.GetName())
		review := policyReview{callerView: v, before: v.rules(), after: after.Access().Rules(), deadline: s.reviewDeadline()}
		if former != nil && review.isWeakened(former) {
			warnings = lostProtectionWarnings(review.unprotectedTags(former))
		}
		warnings = append(warnings, review.ineffectiveWarnings(name, p)...)
		return nil
	}
	err = s.changeProject(ctx, change)
	return warnings, err
}

// checkSelfServiceGrowth reserves half of the access policy's size for the operator, because any user may be able to become the
// admin of a project by creating one.
func (v callerView) checkSelfServiceGrowth(next *metav1.Policy) error {
	if proto.Size(next) <= max(policy.MaxPolicy/2, proto.Size(v.rules().Policy())) ||
		v.rights.Allows(policy.Administer, policy.Everything) ||
		!slices.ContainsFunc(v.reviewedProjects(), func(name string) bool { return v.rules().Project(name).GetCreator() != "" }) {
		return nil
	}
	return invalid(metav1.Noun_NOUN_POLICY,
		"the access rules would exceed %d bytes, above which only a registry-wide admin can extend them: "+
			"use `pontoon project member add` and `pontoon robot create --project` instead", policy.MaxPolicy/2)
}
