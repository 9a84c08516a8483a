package policy

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The life cycle of a robot:
//
//	(none) ── named ──► active ── no longer named ──► retired ── forgotten ──► (none)
//	                      ▲────────── named again ───────┘
//
// If a change includes the robots section, it names the robots listed there. Otherwise it names the robots that its
// rules, groups and protections refer to. A retired robot keeps its secrets, trust mappings and addresses, so applying
// the previous policy file undoes a mistake.

// updateRobots creates, retires and deletes robots. It must run after the other sections have been replaced.
func (e editor) updateRobots() error {
	after := Compile(e.next) // without projects, so that a project cannot become a robot's owner by making it a member
	robots, err := e.robotsAfter(after)
	if err != nil {
		return err
	}
	after.robots = robots
	if err := after.CheckReach(); err != nil {
		return err
	}
	for _, robot := range sortedByName(robots) {
		if previous := e.rules.robots[robot.GetName()]; previous != nil && !proto.Equal(previous, robot) {
			if err := e.requireAdmin(SectionRobots, previous.GetName(), e.rules.Reach(KindRobot+previous.GetName())); err != nil {
				return err
			}
		}
		if err := e.assignOwner(robot, after); err != nil {
			return err
		}
	}
	if err := e.checkGrantsToOwnRobots(after); err != nil {
		return err
	}
	for _, name := range e.change.GetForgetRobots() {
		if err := e.requireAdmin(SectionRobots, name, after.Reach(KindRobot+name)); err != nil {
			return err
		}
		if !robots[name].GetRetired() {
			return &InvalidError{SectionRobots, name, -1, errors.New("a robot can be deleted only if it exists and no rule refers to it")}
		}
		delete(robots, name)
	}
	e.next.Robots = sortedByName(robots)
	return nil
}

// CheckReach limits the total number of patterns that Rules.Reach visits for all robots.
func (r *Rules) CheckReach() error {
	if total := r.robotPatterns(); total > maxReach {
		const format = "counted for each robot, the rules have %d patterns, at most %d are accepted: combine patterns with *"
		return &FullError{error: fmt.Errorf(format, total, maxReach), Section: SectionRobots}
	}
	return nil
}

func (r *Rules) robotPatterns() int {
	patterns := map[string]int{}
	for principal, rules := range r.byPrincipal {
		for _, rule := range rules {
			patterns[principal] += len(rule.GetRepositories())
		}
	}
	for principal, protections := range r.exempting {
		for _, p := range protections {
			patterns[principal] += len(p.GetOwner())
		}
	}
	total := 0
	for name := range r.robots {
		total += patterns[KindRobot+name]
		for _, group := range r.groups[KindRobot+name] {
			total += patterns[group]
		}
	}
	return total
}

// robotsAfter returns all robots after the change, by name.
func (e editor) robotsAfter(after *Rules) (map[string]*metav1.Robot, error) {
	listed, robots := e.hasSection(SectionRobots), maps.Clone(e.rules.robots)
	for name, previous := range robots {
		subject := KindRobot + name
		if previous.GetRetired() || (!listed && (after.Names(subject) || !e.rules.policyNames(subject))) {
			continue
		}
		if e.administersAll(e.rules.Reach(subject)) {
			robots[name] = e.activeRobot(name, previous)
			robots[name].Retired = true
		}
	}
	for _, robot := range e.change.GetPolicy().GetRobots() {
		if listed && !robot.GetRetired() {
			robots[robot.GetName()] = e.activeRobot(robot.GetName(), robot)
		}
	}
	named := slices.Collect(maps.Keys(after.byPrincipal))
	named = slices.AppendSeq(named, maps.Keys(after.groups))
	named = slices.AppendSeq(named, maps.Keys(after.exempting))
	for _, subject := range sortedSet(named) {
		name, isRobot := strings.CutPrefix(subject, KindRobot)
		if !isRobot || (robots[name] != nil && !robots[name].GetRetired()) {
			continue
		}
		if listed {
			return nil, &InvalidError{SectionRobots, name, -1, errors.New("it is not listed, but a rule, group or protection refers to it")}
		}
		robots[name] = e.activeRobot(name, robots[name])
	}
	return robots, nil
}

// activeRobot returns an active robot with the settings of spec and its existing owner.
func (e editor) activeRobot(name string, spec *metav1.Robot) *metav1.Robot {
	return &metav1.Robot{
		Name:        name,
		Description: spec.GetDescription(),
		From:        spec.GetFrom(),
		Trust:       e.trustsWithRevision(name, spec.GetTrust()),
		Owner:       e.rules.robots[name].GetOwner(),
	}
}

// assignOwner sets a robot's owner when the robot receives its first permissions. An admin cannot take over an existing
// robot by granting it permissions.
func (e editor) assignOwner(robot *metav1.Robot, after *Rules) error {
	name := robot.GetName()
	if len(robot.GetOwner()) > 0 {
		return nil
	}
	isNew := e.rules.robots[name] == nil
	isGlobalAdmin := e.administersAll([]string{Everything})
	owner := sortedSet(after.granted(KindRobot + name))
	switch {
	case isNew && !isGlobalAdmin:
		owner = e.widen(owner)
	case len(owner) > 0 && !isGlobalAdmin:
		owner = []string{Everything}
	}
	after.robots[name] = proto.CloneOf(robot)
	after.robots[name].Owner = generalize(owner)
	if isNew {
		return e.requireAdmin(SectionRobots, name, after.Reach(KindRobot+name))
	}
	return nil
}

// DefaultOwner returns the owner that a robot would get if an admin of ** created the whole access policy.
func (r *Rules) DefaultOwner(subject string) []string {
	var patterns []string
	for _, principal := range append([]string{subject}, r.groups[subject]...) {
		for _, rule := range r.byPrincipal[principal] {
			patterns = append(patterns, rule.GetRepositories()...)
		}
		if len(r.exempting[principal]) > 0 { // that admin would own the protections
			patterns = append(patterns, Everything)
		}
	}
	return generalize(sortedSet(patterns))
}

// generalize replaces a long list of patterns with their projects, or with Everything, because each robot stores a copy.
// It may modify its argument.
func generalize(patterns []string) []string {
	const maxOwnerPatterns = 10
	if len(patterns) <= maxOwnerPatterns {
		return patterns
	}
	for i, p := range patterns {
		if strings.Contains(p, "/") {
			patterns[i] = project(p) + "/**"
		}
	}
	patterns = sortedSet(patterns)
	if len(patterns) > maxOwnerPatterns {
		return []string{Everything}
	}
	return patterns
}

// checkGrantsToOwnRobots rejects the caller's first rule or exemption for a robot that belongs to another project. The
// caller may have meant a different robot of the same name, and the robot's owners could no longer issue secrets for it.
func (e editor) checkGrantsToOwnRobots(after *Rules) error {
	oldPrincipals, newPrincipals := e.administeredPrincipals(e.rules), e.administeredPrincipals(after)
	for _, robot := range sortedByName(after.robots) {
		subject := KindRobot + robot.GetName()
		principal, owner := after.matchPrincipal(subject, newPrincipals), after.Owner(subject)
		if principal == "" || e.rules.matchPrincipal(subject, oldPrincipals) != "" ||
			slices.Contains(owner, Everything) || e.administersAll(owner) {
			continue
		}
		description, advice := subject, "choose another name"
		if principal != subject {
			description, advice = principal+" holds "+subject+", which", "name the other members"
		}
		message := fmt.Sprintf("%s belongs to the admins of %s: %s, or have an admin of both %s",
			description, joinFirst(owner), advice, newPrincipals[principal])
		return &DeniedError{Message: message}
	}
	return nil
}

// administeredPrincipals returns the principals in the rules and protections that the caller administers. Each maps to a
// phrase for error messages that describes the grant.
func (e editor) administeredPrincipals(r *Rules) map[string]string {
	principals := map[string]string{}
	add := func(patterns, names []string, phrase string) {
		if e.administersAll(patterns) {
			for _, principal := range names {
				principals[principal] = phrase
			}
		}
	}
	for _, p := range r.policy.GetProtections() {
		add(p.GetOwner(), slices.Concat(p.GetMove(), p.GetDelete()), "exempt it from protection "+p.GetName())
	}
	for _, rule := range r.policy.GetRules() {
		add(rule.GetRepositories(), rule.GetWho(), "grant it more")
	}
	return principals
}

// matchPrincipal returns subject if it is in principals, otherwise the first of its groups that is, or "" if none is.
func (r *Rules) matchPrincipal(subject string, principals map[string]string) string {
	for _, principal := range append([]string{subject}, r.groups[subject]...) {
		if principals[principal] != "" {
			return principal
		}
	}
	return ""
}
