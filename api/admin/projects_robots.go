package admin

import (
	"context"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func robotChange(project string, robot *metav1.ProjectRobot, edit metav1.EntryEdit) projectChange {
	return projectChange{project: project, grants: edit != metav1.EntryEdit_ENTRY_EDIT_DELETE, command: &metav1.Command{
		Kind: &metav1.Command_SetProjectRobot{SetProjectRobot: &metav1.SetProjectRobot{Project: project, Robot: robot, Edit: edit}},
	}}
}

func (s projectService) SetProjectRobot(
	ctx context.Context, req *adminv1.SetProjectRobotRequest,
) (*adminv1.SetProjectRobotResponse, error) {
	if err := checkSubject(policy.KindRobot + req.GetRobot().GetName()); err != nil {
		return nil, err
	}
	change := robotChange(req.GetProject(), req.GetRobot(), metav1.EntryEdit_ENTRY_EDIT_UNSPECIFIED)
	out := &adminv1.SetProjectRobotResponse{}
	change.inspect = func(v callerView, after *meta.View) (err error) {
		out.Warnings, err = v.stopWarnings(s.logins(), after)
		return err
	}
	return out, s.changeProject(ctx, change)
}

// nameForNewRobot returns the name under which a robot is created. That is PROJECT/NAME if another team or a registry-wide
// admin has a robot of the requested name, or if the project already has one.
func (v callerView) nameForNewRobot(req *adminv1.CreateRobotRequest) string {
	project, name := policy.OnlyProject(req.GetRepositories()), req.GetName()
	if project == "" || strings.Contains(name, "/") || v.Access().Projects() != nil ||
		!v.rights.Allows(policy.Administer, policy.ProjectPattern(project)) {
		return name
	}
	subject := policy.KindRobot + name
	hidden := v.rules().Robot(subject) != nil && !v.maySeeSecrets(subject)
	if hidden || v.rules().Robot(policy.KindRobot+project+"/"+name) != nil {
		return project + "/" + name
	}
	return name
}

// removeProjectRobot is RemoveRobot for a project's robot. The access policy keeps its revision.
func (a *accessService) removeProjectRobot(ctx context.Context, project, name string, dryRun bool) (*adminv1.RemoveRobotResponse, error) {
	out := &adminv1.PolicyChange{
		Applied: !dryRun,
		Changes: []*adminv1.EntryChange{{Section: policy.SectionRobots, Name: project + "/" + name, Kind: removed}},
	}
	change := robotChange(project, &metav1.ProjectRobot{Name: name}, metav1.EntryEdit_ENTRY_EDIT_DELETE)
	change.dryRun, change.inspect = dryRun, func(v callerView, after *meta.View) (err error) {
		out.Revision = v.rules().Policy().GetRevision()
		out.Warnings, err = v.stopWarnings(a.logins(), after)
		return err
	}
	return &adminv1.RemoveRobotResponse{Change: out}, a.changeProject(ctx, change)
}

// resolveRobot returns the robot that a subject means. robot:NAME is the robot of the access policy if the caller may see it,
// and otherwise the only robot of that name in the caller's projects. Any other subject is returned unchanged.
func (v callerView) resolveRobot(subject string) (string, error) {
	name, isRobot := strings.CutPrefix(subject, policy.KindRobot)
	if !isRobot || strings.Contains(name, "/") || (v.rules().Robot(subject) != nil && v.maySeeSecrets(subject)) {
		return subject, nil
	}
	choices := filter(mapped(v.reviewedProjects(), func(project string) string { return project + "/" + name }),
		func(name string) bool { return v.rules().Robot(policy.KindRobot+name) != nil })
	switch {
	case len(choices) == 0:
		return subject, nil
	case v.rights.Allows(policy.Administer, policy.Everything): // whose scripts must not change a project's robot by accident
		return "", meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET,
			"%s: not found in the access rules: to select a project's robot, use its full name: %s", subject, joinFirst(choices))
	case len(choices) == 1:
		return policy.KindRobot + choices[0], nil
	}
	return "", invalid(metav1.Noun_NOUN_SECRET, "robot %s: several projects have a robot of this name: use one of %s",
		name, joinFirst(choices))
}

// checkMayKnowRobot denies a question about the access of another project's robot to a project that does not name it. The
// response would reveal whether the robot exists and whether it is disabled.
func (v callerView) checkMayKnowRobot(subject, project string) error {
	owner, _, ok := policy.ProjectRobot(subject)
	if !ok || owner == project || v.rights.Allows(policy.Review, policy.ProjectPattern(owner)) ||
		slices.Contains(v.rules().ProjectsNaming(subject), project) {
		return nil
	}
	return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY,
		"%s is not a member of project %s, and %s may not view the robots of %s", subject, project, v.id.Subject, owner)
}

// visibleRobots returns the subjects of the robots that a list selects, and possibly of robots that the caller may not see.
func (v callerView) visibleRobots(req *adminv1.ListRobotsRequest) (subjects []string, err error) {
	project := req.GetProject()
	if name := req.GetName(); name != "" {
		subject, err := v.resolveRobot(v.ownRobot(project, policy.KindRobot+name))
		if robot := v.rules().Robot(subject); robot == nil || (project != "" && policy.OnlyProject(robot.GetOwner()) != project) {
			if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
				err = nil
			}
			return nil, err
		}
		return []string{subject}, nil
	}
	robots, projects := v.rules().Policy().GetRobots(), []string{project}
	if project == "" {
		robots, projects = slices.Clone(robots), v.reviewedProjects()
	} else {
		robots = filter(robots, func(r *metav1.Robot) bool { return policy.OnlyProject(r.GetOwner()) == project })
	}
	for _, name := range projects {
		robots = append(robots, v.rules().ProjectPolicy(name).GetRobots()...)
	}
	return mapped(allNames(robots), func(name string) string { return policy.KindRobot + name }), nil
}

// describeProjectAccess adds what projects say about a robot to its entry in a list.
func (v callerView) describeProjectAccess(robot *adminv1.Robot) {
	subject := policy.KindRobot + robot.GetName()
	if project, name, ok := policy.ProjectRobot(subject); ok {
		robot.Settings, _ = findByName(v.rules().Project(project).GetRobots(), name)
	}
	robot.ProjectRules = filter(v.rules().ProjectRules(subject), func(r *metav1.Rule) bool {
		return v.rights.Allows(policy.Review, policy.ProjectPattern(policy.OnlyProject(r.GetRepositories())))
	})
}

// scopeNames renames the rules and protections of a project's admin to PROJECT/NAME if an entry that the admin cannot see has
// their name, or had it when they were first applied. It modifies given, which may be nil.
func (s reviewScope) scopeNames(given, stored *metav1.Policy) {
	for _, rule := range given.GetRules() {
		rule.Name = scopedName(s, rule, stored.GetRules())
	}
	for _, p := range given.GetProtections() {
		p.Name = scopedName(s, p, stored.GetProtections())
	}
}

func scopedName[T interface {
	namedEntry
	GetRepositories() []string
}](s reviewScope, e T, stored []T) string {
	project := policy.OnlyProject(e.GetRepositories())
	other, taken := findByName(stored, e.GetName())
	own, _ := findByName(stored, project+"/"+e.GetName())
	renamed := s.overlaps(own.GetRepositories()) // another project's admin can use such a name too
	if s.all || project == "" || (taken && s.overlaps(other.GetRepositories())) || (!taken && !renamed) {
		return e.GetName()
	}
	return project + "/" + e.GetName()
}
