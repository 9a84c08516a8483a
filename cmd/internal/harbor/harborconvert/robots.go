package harborconvert

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// robotRoles lists the roles that a robot can get. Each includes the previous ones. A robot gets a role only if Harbor allows it the
// action needs on repositories. covers are the other actions of Harbor that the role has an equivalent for.
var robotRoles = []struct {
	name, needs string
	covers      []string
}{
	{"viewer", "pull", []string{
		"repository:list", "repository:read", "artifact:list", "artifact:read", "artifact-addition:read", "accessory:list",
		"tag:list", "scan:read", "sbom:read", "project:read",
	}},
	{"developer", "push", []string{"repository:update", "artifact:create", "tag:create", "scan:create"}},
	{"maintainer", "delete", []string{"artifact:delete", "tag:delete"}},
}

// allProjects is the namespace of a system robot's permission for every project.
const allProjects = "*"

func isDenial(a harbor.Access) bool { return a.Effect != "" && a.Effect != "allow" }

// allows reports whether Harbor allows an action on repositories. A denial overrides everything else.
func allows(access []harbor.Access, action string) (allowed bool) {
	for _, a := range access {
		matches := (a.Resource == "repository" || a.Resource == "*") && (a.Action == action || a.Action == "*")
		if matches && isDenial(a) {
			return false
		}
		allowed = allowed || matches
	}
	return allowed
}

// robotRole returns the highest role that pulls, pushes and deletes no more than access allows, and the actions that it lacks.
func robotRole(access []harbor.Access) (role string, lost []string) {
	var covered []string
	for _, r := range robotRoles {
		if !allows(access, r.needs) {
			break
		}
		role = r.name
		covered = slices.Concat(covered, r.covers, []string{"repository:" + r.needs})
	}
	for _, a := range access {
		if isDenial(a) {
			covered = append(covered, a.Resource+":"+a.Action)
		}
	}
	for _, a := range access {
		if action := a.Resource + ":" + a.Action; !slices.Contains(covered, action) {
			lost = append(lost, action)
		}
	}
	return role, lost
}

// accessByProject returns a robot's permissions in projects, and its other actions.
func accessByProject(r harbor.Robot) (byProject map[string][]harbor.Access, others []string) {
	byProject = map[string][]harbor.Access{}
	for _, permission := range r.Permissions {
		if permission.Kind == "project" {
			byProject[permission.Namespace] = append(byProject[permission.Namespace], permission.Access...)
			continue
		}
		for _, a := range permission.Access {
			others = append(others, a.Resource+":"+a.Action)
		}
	}
	return byProject, others
}

// newRobot returns a robot without permissions. It never enables one, which would undo a revocation in Pontoon.
func (p *part) newRobot(r harbor.Robot, lost []string) *adminv1.Object {
	const maxDescription = 255
	spec := &adminv1.RobotSpec{Description: meta.Line(strings.ReplaceAll(r.Description, "\ufffd", "?"), maxDescription)}
	if strings.Contains(spec.GetDescription(), privateKeyMarker) {
		spec.Description = ""
		p.note(invalidDescription, r.Login)
	}
	if r.Disabled {
		spec.Disabled = new(true)
	}
	name := strings.TrimPrefix(r.Subject, policy.KindRobot)
	if !r.Editable {
		p.note(legacyRobot, name)
	} else if !strings.HasSuffix(r.Login, strings.Replace(name, "/", "+", 1)) {
		p.note(renamed, r.Login+" is "+r.Subject)
	}
	if len(lost) > 0 {
		p.note(robotLosses, r.Login+": "+strings.Join(sortedSet(lost), ", "))
	}
	p.note(robotGains)
	return &adminv1.Object{Name: name, Spec: &adminv1.Object_Robot{Robot: spec}}
}

func (p *part) convertProjectRobots(ctx context.Context) error {
	robots, err := p.Robots(ctx, p.project)
	var objects []*adminv1.Object
	for _, r := range robots {
		byProject, _ := accessByProject(r)
		access := byProject[p.project.Name]
		if allows(access, "push") { // Harbor implies this only for the robots of projects
			access = append(access, harbor.Access{Resource: "repository", Action: "pull"})
		}
		role, lost := robotRole(access)
		o := p.newRobot(r, lost)
		o.GetRobot().Role = role
		objects = append(objects, o)
	}
	p.access = append(p.access, p.withinLimit("robot", maxProjectRobots, objects)...)
	return err
}

func (p *part) convertSystemRobots(ctx context.Context) error {
	robots, err := p.SystemRobots(ctx)
	for _, r := range robots {
		patterns, lost := p.patternsByRole(r)
		o := p.newRobot(r, lost)
		o.Owner = []string{policy.Everything} // otherwise the admins of its projects could issue its secrets
		p.access = append(p.access, o)
		for role, all := range patterns {
			for i, chunk := range slices.Collect(slices.Chunk(sortedSet(all), maxPatterns)) {
				name := fmt.Sprintf("harbor-robot-%s-%s-%d", o.GetName(), role, i+1)
				p.addRule(name, &metav1.Rule{Who: []string{r.Subject}, Role: role, Repositories: chunk})
			}
		}
	}
	return err
}

// patternsByRole returns the repositories in which a system robot has each role, and the actions that it loses.
func (p *part) patternsByRole(r harbor.Robot) (patterns map[string][]string, lost []string) {
	byProject, lost := accessByProject(r)
	ignored := len(lost) > 0 && len(byProject) > 0 && p.System.Minor() < combinesRobotPermissions
	isPublic := func(project harbor.Project) bool { return project.Has("public") }
	if (ignored || len(byProject) == 0) && slices.ContainsFunc(p.projects, isPublic) {
		p.note(robotsPullPublic, r.Login)
	}
	if ignored {
		p.note(ignoredRobotProjects, r.Login)
		return nil, lost
	}
	patterns = map[string][]string{}
	everywhere, lostEverywhere := robotRole(byProject[allProjects])
	lost = append(lost, lostEverywhere...)
	hasDenial := slices.ContainsFunc(r.Permissions, func(in harbor.Permission) bool { return slices.ContainsFunc(in.Access, isDenial) })
	switch {
	case everywhere == "":
	case hasDenial: // rules only add permissions, so each project is listed
		everywhere = ""
		p.note(robotWithDenial, r.Login)
	default:
		patterns[everywhere] = []string{policy.Everything}
		p.note(allRepositories, "robot "+r.Login)
	}
	for _, project := range p.projects {
		own := byProject[project.Name]
		if own == nil && !hasDenial {
			continue
		}
		role, lostHere := robotRole(slices.Concat(own, byProject[allProjects]))
		lost = append(lost, lostHere...)
		if role != everywhere {
			patterns[role] = append(patterns[role], policy.ProjectPattern(project.Name))
		}
	}
	return patterns, lost
}
