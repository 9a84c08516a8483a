package policy

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/field"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Limits of one project: its members, robots and protections, and the size of its row in bytes.
const (
	maxMembers            = 1000
	maxProjectRobots      = 200
	maxProjectProtections = 100
	maxProjectBytes       = 256 << 10
)

// CheckProjectName returns an error unless name can be the first component of a repository name.
func CheckProjectName(name string) error {
	if len(ProjectPattern(name)) > maxName || !component.MatchString(name) {
		return field.Errorf("project", "got %.80q, expected lowercase letters and digits with . _ or - between them, such as team-a", name)
	}
	return nil
}

// CheckProjectSize returns an error if a project exceeds one of its limits.
func CheckProjectSize(row *metav1.Project) error {
	switch {
	case len(row.GetMembers()) > maxMembers:
		return fmt.Errorf("a project may have %d members: add a group instead", maxMembers)
	case len(row.GetRobots()) > maxProjectRobots:
		return fmt.Errorf("a project may have %d robots: delete one", maxProjectRobots)
	case len(row.GetProtections()) > maxProjectProtections:
		return fmt.Errorf("a project may have %d rules for immutable tags: combine them", maxProjectProtections)
	case proto.Size(row) > maxProjectBytes:
		return fmt.Errorf("the members, robots and immutable tags of a project may have %d bytes: combine them with groups and patterns",
			maxProjectBytes)
	}
	return CheckSize(policyOf(row))
}

// CheckCreator returns an error unless principal matches users, and can therefore be allowed to create projects.
func CheckCreator(principal string) error {
	if checkPrincipal(principal) != nil || principal == Anonymous || strings.HasPrefix(principal, KindRobot) {
		return fmt.Errorf("got %.80q, expected everybody, user:NAME, group:NAME or login:SOURCE", principal)
	}
	return nil
}

// MayCreateProject reports whether the caller is a registry-wide admin, or a user who matches one of creators and whose
// token is not limited.
func (r Rights) MayCreateProject(creators []string) bool {
	if r.Allows(Administer, Everything) {
		return true
	}
	if !strings.HasPrefix(r.subject, KindUser) || !r.withinLimit(Access{Everything, Administer}) {
		return false
	}
	return slices.ContainsFunc(creators, func(creator string) bool {
		group, isGroup := strings.CutPrefix(creator, KindGroup)
		return slices.Contains(r.principals, creator) || (isGroup && slices.Contains(r.externalGroups, group))
	})
}

// CheckMember validates a member of a project.
func CheckMember(subject, role string) error {
	if subject == Anonymous {
		return errors.New("anonymous cannot be a member: make the project public instead")
	}
	if !strings.Contains(subject, ":") && subject != Everybody {
		return field.Errorf("member", "got %.80q, expected user:NAME, group:NAME, robot:NAME or everybody", subject)
	}
	return cmp.Or(checkProjectPrincipal(subject), checkGrant(role, []string{Everything}))
}

// checkProjectPrincipal is like checkPrincipal, but also accepts the robots of projects.
func checkProjectPrincipal(principal string) error {
	if _, _, ok := ProjectRobot(principal); ok {
		return CheckSubject(principal)
	}
	return checkPrincipal(principal)
}

// CheckProjectRobot validates a robot of a project.
func CheckProjectRobot(project string, robot *metav1.ProjectRobot) error {
	err := cmp.Or(CheckSubject(KindRobot+project+"/"+robot.GetName()), checkWithin(project, robot.GetRepositories()),
		checkRobot(&metav1.Robot{Name: robot.GetName(), Description: robot.GetDescription(), From: robot.GetFrom()}))
	if err != nil || (robot.GetRole() == "" && len(robot.GetRepositories())+len(robot.GetTags()) == 0) {
		return err
	}
	return checkRule(&metav1.Rule{
		Who: []string{Everybody}, Role: robot.GetRole(), Tags: robot.GetTags(), Repositories: orEverything(robot.GetRepositories()),
	})
}

// CheckProjectProtection validates a protection of a project.
func CheckProjectProtection(project string, p *metav1.Protection) error {
	p = proto.CloneOf(cmp.Or(p, &metav1.Protection{}))
	err := cmp.Or(checkName(p.GetName()), checkWithin(project, p.GetRepositories()))
	p.Repositories = orEverything(p.GetRepositories())
	return cmp.Or(err, checkProtectionWith(p, checkProjectPrincipal))
}

func orEverything(patterns []string) []string {
	if len(patterns) == 0 {
		return []string{Everything}
	}
	return patterns
}

func checkWithin(project string, patterns []string) error {
	if i := slices.IndexFunc(patterns, func(p string) bool { return !InProject(project, p) }); i >= 0 {
		return field.Errorf("repositories", "got %.80q, expected patterns in the project, such as %s", patterns[i], ProjectPattern(project))
	}
	return nil
}

// MayName returns a *DeniedError unless the caller may give a principal its first permission in a project. A robot must
// exist. It must not belong to another admin, who could then no longer issue its secrets, and the same applies to the
// robots of a group. The error does not reveal whether a robot exists.
func (r Rights) MayName(project, principal string) error {
	if r.rules.ofProject(project).policyNames(principal) {
		return nil
	}
	foreign := func(subject string) bool {
		owner := r.rules.Owner(subject)
		return !slices.Contains(owner, Everything) && !r.Allows(Administer, owner...)
	}
	robot := r.rules.Robot(principal)
	if strings.HasPrefix(principal, KindRobot) && (robot == nil || robot.GetRetired() || foreign(principal)) {
		return &DeniedError{Message: principal + " does not exist, or belongs to a project that you do not administer: " +
			"`pontoon robot list` shows your robots"}
	}
	name, isGroup := strings.CutPrefix(principal, KindGroup)
	groups := r.rules.policy.GetGroups()
	i, found := slices.BinarySearchFunc(groups, name, func(g *metav1.Group, name string) int { return cmp.Compare(g.GetName(), name) })
	if isGroup && found && slices.ContainsFunc(groups[i].GetMembers(), foreign) {
		return &DeniedError{Message: principal + " contains a robot of a project that you do not administer: " +
			"add its users, or ask a registry-wide admin"}
	}
	return nil
}

// WithoutProject returns the policy without the patterns of a project, and the robots that belonged to the project and are
// deleted. It returns a *DeniedError if that changes an entry that the caller does not administer.
func (r Rights) WithoutProject(project string) (next *metav1.Policy, robots []string, err error) {
	inside, delegated, allowed := func(pattern string) bool { return InProject(project, pattern) }, r.rules.Delegated(project), true
	for _, robot := range r.rules.policy.GetRobots() {
		if OnlyProject(robot.GetOwner()) == project {
			robots, allowed = append(robots, robot.GetName()), allowed && r.Allows(Administer, r.rules.Reach(KindRobot+robot.GetName())...)
		}
	}
	for _, rule := range delegated.GetRules() {
		allowed = allowed && r.Allows(Administer, rule.GetRepositories()...)
	}
	for _, p := range slices.Concat(delegated.GetProtections(), r.rules.Project(project).GetProtections()) {
		allowed = allowed && r.Allows(Administer, p.GetOwner()...)
	}
	if !allowed {
		message := fmt.Sprintf("project %s: has access rules, immutable tags or robots that %s may not change: "+
			"ask a registry-wide admin to delete it", project, r.subject)
		return nil, nil, &DeniedError{Message: message}
	}
	if len(robots)+len(delegated.GetRules())+len(delegated.GetProtections()) == 0 {
		return r.rules.policy, nil, nil
	}
	next = WithoutRobots(r.rules.policy, robots...)
	for _, rule := range next.GetRules() {
		rule.Repositories = slices.DeleteFunc(rule.Repositories, inside)
	}
	for _, p := range next.GetProtections() {
		p.Repositories = slices.DeleteFunc(p.Repositories, inside)
	}
	next.Rules = slices.DeleteFunc(next.Rules, func(rule *metav1.Rule) bool { return len(rule.GetRepositories()) == 0 })
	next.Protections = slices.DeleteFunc(next.Protections, func(p *metav1.Protection) bool { return len(p.GetRepositories()) == 0 })
	return next, robots, nil
}

// WithoutRobots returns a copy of the policy without the named robots. Rules that apply only to them are removed.
func WithoutRobots(p *metav1.Policy, names ...string) *metav1.Policy {
	subjects := map[string]bool{}
	for _, name := range names {
		subjects[KindRobot+name] = true
	}
	return withoutPrincipals(p, func(principal string) bool { return subjects[principal] })
}

// WithoutUser is like WithoutRobots, for the subject of a user.
func WithoutUser(p *metav1.Policy, subject string) *metav1.Policy {
	return withoutPrincipals(p, func(principal string) bool { return principal == subject })
}

func withoutPrincipals(p *metav1.Policy, gone func(principal string) bool) *metav1.Policy {
	p = proto.CloneOf(p)
	for _, g := range p.GetGroups() {
		g.Members = slices.DeleteFunc(g.Members, gone)
	}
	for _, rule := range p.GetRules() {
		rule.Who = slices.DeleteFunc(rule.Who, gone)
	}
	for _, protection := range p.GetProtections() {
		EndExemptions(protection, gone)
	}
	p.Rules = slices.DeleteFunc(p.Rules, func(rule *metav1.Rule) bool { return len(rule.GetWho()) == 0 })
	p.Robots = slices.DeleteFunc(p.Robots, func(robot *metav1.Robot) bool { return gone(KindRobot + robot.GetName()) })
	return p
}

// EndExemptions removes principals from a protection. If only they could move or delete its tags, then nobody can.
func EndExemptions(p *metav1.Protection, gone func(principal string) bool) {
	for _, exempt := range []*[]string{&p.Move, &p.Delete} {
		if len(*exempt) == 0 {
			continue
		}
		*exempt = slices.DeleteFunc(*exempt, gone)
		if len(*exempt) == 0 {
			*exempt = []string{Nobody}
		}
	}
}
