package policy

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The members, robots and protections of a project are evaluated like the entries of the policy, under names of the form
// PROJECT/NAME. They are stored and compiled separately, so that changing one project does not copy the others.

// ProjectPattern returns the pattern of a project's repositories.
func ProjectPattern(project string) string { return project + "/" + Everything }

// InProject reports whether a name or pattern starts with the project and a slash.
func InProject(project, pattern string) bool { return strings.HasPrefix(pattern, project+"/") }

// OnlyProject returns the project that contains all of the patterns, or "" if there is none.
func OnlyProject(patterns []string) string {
	if len(patterns) == 0 || slices.ContainsFunc(patterns, func(p string) bool { return !InProject(project(patterns[0]), p) }) {
		return ""
	}
	return project(patterns[0])
}

// ProjectRobot splits a subject of the form robot:PROJECT/NAME. ok is false for any other subject.
func ProjectRobot(subject string) (project, name string, ok bool) {
	rest, isRobot := strings.CutPrefix(subject, KindRobot)
	if project, name, ok = strings.Cut(rest, "/"); !ok || !isRobot {
		return "", "", false
	}
	return project, name, true
}

// compiledProject is a project with its entries as a policy. The zero value is a project without a row.
type compiledProject struct {
	row   *metav1.Project
	rules *Rules
}

// noRules is the empty policy of a project without a row.
var noRules = Compile(&metav1.Policy{})

// policyOf translates a project's entries to those of a policy.
func policyOf(row *metav1.Project) *metav1.Policy {
	prefix, whole, p := row.GetName()+"/", []string{ProjectPattern(row.GetName())}, &metav1.Policy{}
	orWhole := func(patterns []string) []string {
		if len(patterns) == 0 {
			return whole
		}
		return patterns
	}
	for _, role := range roles {
		rule := &metav1.Rule{Name: MemberRule(row.GetName(), role.Name), Role: role.Name, Repositories: whole}
		for _, m := range row.GetMembers() {
			if m.GetRole() == role.Name {
				rule.Who = append(rule.Who, m.GetSubject())
			}
		}
		if len(rule.GetWho()) > 0 {
			p.Rules = append(p.Rules, rule)
		}
	}
	for _, robot := range row.GetRobots() {
		p.Robots = append(p.Robots, &metav1.Robot{
			Name:        prefix + robot.GetName(),
			Description: robot.GetDescription(),
			From:        robot.GetFrom(),
			Owner:       whole,
		})
		if robot.GetRole() != "" {
			p.Rules = append(p.Rules, &metav1.Rule{
				Name: prefix + "robot-" + robot.GetName(), Who: []string{KindRobot + prefix + robot.GetName()},
				Role: robot.GetRole(), Repositories: orWhole(robot.GetRepositories()), Tags: robot.GetTags(),
			})
		}
	}
	if row.GetPublic() {
		p.Rules = append(p.Rules, &metav1.Rule{Name: prefix + "public", Who: []string{Anonymous}, Role: publicRole, Repositories: whole})
	}
	for _, protection := range row.GetProtections() {
		protection = proto.CloneOf(protection)
		protection.Name, protection.Repositories = prefix+protection.GetName(), orWhole(protection.GetRepositories())
		p.Protections = append(p.Protections, protection)
	}
	return p
}

// MemberRule returns the name of the rule that holds a project's members with a role, such as team/developers.
func MemberRule(project, role string) string { return project + "/" + role + "s" }

// creatorKey is the prefix under which projectIndex.naming lists the projects of a creator. No principal has it.
const creatorKey = "creator:"

// keys returns the keys of projectIndex.naming that list the project.
func (c compiledProject) keys() map[string]bool {
	keys := map[string]bool{}
	if c.row == nil {
		return keys
	}
	for principal := range c.rules.byPrincipal {
		keys[principal] = true
	}
	for principal := range c.rules.exempting {
		keys[principal] = true
	}
	if c.row.GetCreator() != "" {
		keys[creatorKey+c.row.GetCreator()] = true
	}
	return keys
}

// projectIndex holds all projects. It is immutable, and its zero value is empty.
type projectIndex struct {
	byName shardedMap[compiledProject]
	// naming lists the projects that refer to a principal, sorted.
	naming shardedMap[nameList]
	// count is the number of projects, and granting the number of projects with a rule or a robot.
	count, granting int
}

// noProjects is the index of Rules without projects.
var noProjects = &projectIndex{}

// WithProjects returns the rules with the given projects replaced. A nil row removes a project. The rows must not be
// modified afterwards.
func (r *Rules) WithProjects(rows map[string]*metav1.Project) *Rules {
	next, index := *r, *r.projects
	var copiedNames, copiedNaming copiedShards
	changes := map[string]map[string]bool{}
	change := func(key, name string, isAdded bool) {
		if changes[key] == nil {
			changes[key] = map[string]bool{}
		}
		changes[key][name] = isAdded
	}
	for name, row := range rows { // the order has no effect, because the lists are sorted below
		old, shard := index.byName.get(name), index.byName.own(name, &copiedNames)
		var compiled compiledProject
		delete(shard, name)
		if row != nil {
			compiled = compiledProject{row, Compile(policyOf(row))}
			shard[name] = compiled
		}
		index.tally(old, -1)
		index.tally(compiled, 1)
		oldKeys := old.keys()
		for key := range compiled.keys() {
			if !oldKeys[key] {
				change(key, name, true)
			}
			delete(oldKeys, key)
		}
		for key := range oldKeys {
			change(key, name, false)
		}
	}
	for key, names := range changes {
		shard := index.naming.own(key, &copiedNaming)
		shard[key] = shard[key].with(names)
		if len(shard[key]) == 0 {
			delete(shard, key)
		}
	}
	next.projects = &index
	return &next
}

func (x *projectIndex) tally(c compiledProject, n int) {
	if c.row == nil {
		return
	}
	x.count += n
	if len(c.rules.policy.GetRules())+len(c.rules.robots) > 0 {
		x.granting += n
	}
}

// WithPolicy is like Compile, but keeps the projects and the AnonymousLimit of r.
func (r *Rules) WithPolicy(p *metav1.Policy) *Rules {
	next := Compile(p)
	next.projects, next.anonymous = r.projects, r.anonymous
	return next
}

// ofProject returns the compiled entries of a project, which are empty if it has no row.
func (r *Rules) ofProject(name string) *Rules {
	if c := r.projects.byName.get(name); c.row != nil {
		return c.rules
	}
	return noRules
}

// Project returns the row of a project, or nil if it has none. The caller must not modify it.
func (r *Rules) Project(name string) *metav1.Project { return r.projects.byName.get(name).row }

// ProjectPolicy returns a project's entries as they are evaluated. The caller must not modify them.
func (r *Rules) ProjectPolicy(name string) *metav1.Policy { return r.ofProject(name).policy }

// ProjectNames returns the sorted names of all projects with a row.
func (r *Rules) ProjectNames() []string {
	names := make([]string, 0, r.projects.count)
	for _, group := range r.projects.byName {
		for i := 0; group != nil && i < len(group); i++ {
			names = slices.AppendSeq(names, maps.Keys(group[i]))
		}
	}
	slices.Sort(names)
	return names
}

// CountProjects returns the number of projects with a row.
func (r *Rules) CountProjects() int { return r.projects.count }

// ProjectsNaming returns the sorted projects whose members, robots or protections refer to a principal.
func (r *Rules) ProjectsNaming(principal string) []string {
	return slices.Concat(r.projects.naming.get(principal)...)
}

// CountCreatedBy returns the number of projects whose creator is the subject.
func (r *Rules) CountCreatedBy(subject string) int {
	return len(r.ProjectsNaming(creatorKey + subject))
}

// Delegated returns the rules and protections of the policy that have a pattern in the project.
func (r *Rules) Delegated(project string) *metav1.Policy {
	p, inside := &metav1.Policy{}, func(pattern string) bool { return InProject(project, pattern) }
	for _, rule := range r.byProject[project] {
		if slices.ContainsFunc(rule.GetRepositories(), inside) {
			p.Rules = append(p.Rules, rule.Rule)
		}
	}
	for _, protection := range r.protections[project] {
		if slices.ContainsFunc(protection.GetRepositories(), inside) {
			p.Protections = append(p.Protections, protection)
		}
	}
	return p
}

// ProjectAdmins returns the principals, other than robots, that administer the whole project by a rule for that project.
func (r *Rules) ProjectAdmins(project string) (principals []string) {
	for _, rule := range slices.Concat(r.ProjectPolicy(project).GetRules(), r.Delegated(project).GetRules()) {
		if RoleHas(rule.GetRole(), Administer) && slices.Contains(rule.GetRepositories(), ProjectPattern(project)) {
			principals = append(principals, rule.GetWho()...)
		}
	}
	return slices.DeleteFunc(sortedSet(principals), func(p string) bool { return strings.HasPrefix(p, KindRobot) })
}

// Matching returns the rules of the policy and of the project that match a repository or cover a pattern.
func (r *Rules) Matching(repository string) []*metav1.Rule {
	return slices.DeleteFunc(slices.Concat(r.policy.GetRules(), r.ProjectPolicy(project(repository)).GetRules()),
		func(rule *metav1.Rule) bool { return !Covers(rule.GetRepositories(), repository) })
}

// ProjectRules returns the rules of projects that name a subject or one of its groups in the policy.
func (r *Rules) ProjectRules(subject string) (rules []*metav1.Rule) {
	for _, principal := range append([]string{subject}, r.groups[subject]...) {
		for _, name := range r.ProjectsNaming(principal) {
			rules = append(rules, r.ofProject(name).byPrincipal[principal]...)
		}
	}
	return rules
}

// publicRole is the role of Anonymous in a public project. A project cannot grant it another role.
const publicRole = "viewer"

// forVerb returns Rights whose Rules may omit rules without the verb, so that a check need not read every public project.
func (r Rights) forVerb(verb Verb) Rights {
	r.skipsPublic = !RoleHas(publicRole, verb)
	return r
}

// projectRules yields the caller's rules in projects that match repository, or in all projects if it is empty. It returns
// false if yield did.
func (r Rights) projectRules(repository string, yield func(*metav1.Rule) bool) bool {
	if r.rules.projects.granting == 0 {
		return true
	}
	only := nameList{{project(repository)}}
	for _, principal := range slices.Backward(r.principals) { // anonymous is last, because every public project names it
		if r.skipsPublic && principal == Anonymous {
			continue
		}
		names := only
		if repository == "" {
			names = r.rules.projects.naming.get(principal)
		}
		for _, chunk := range names {
			for _, name := range chunk {
				for _, rule := range r.rules.ofProject(name).byPrincipal[principal] {
					if (repository == "" || Covers(rule.GetRepositories(), repository)) && !yield(rule) {
						return false
					}
				}
			}
		}
	}
	return true
}
