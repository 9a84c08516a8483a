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

// The life of a robot:
//
//	(none) ── named ──► active ── no longer named ──► retired ── forgotten ──► (none)
//	                      ▲────────── named again ───────┘
//
// A change with the section robots names those that it lists. One without names those that its rules, groups and protections
// do. A retired robot keeps its secrets, mappings and addresses, so that the older file undoes a mistake.

// robots runs after the other sections have been replaced.
func (e editor) robots() error {
	after := Compile(e.next)
	robots, err := e.namedRobots(after)
	if err != nil {
		return err
	}
	after.robots = robots
	if err := checkReach(after); err != nil {
		return err
	}
	for _, robot := range inOrder(robots) {
		if was := e.rules.robots[robot.GetName()]; was != nil && !proto.Equal(was, robot) {
			if err := e.demand(SectionRobots, was.GetName(), e.rules.Reach(KindRobot+was.GetName())); err != nil {
				return err
			}
		}
		if err := e.house(robot, after); err != nil {
			return err
		}
	}
	if err := e.grantsToOwn(after); err != nil {
		return err
	}
	for _, name := range e.change.GetForgetRobots() {
		if err := e.demand(SectionRobots, name, after.Reach(KindRobot+name)); err != nil {
			return err
		}
		if !robots[name].GetRetired() {
			return &InvalidError{SectionRobots, name, -1, errors.New("a robot can be deleted only if it exists and no rule refers to it")}
		}
		delete(robots, name)
	}
	e.next.Robots = inOrder(robots)
	return nil
}

// checkReach adds up what Reach would walk for all robots.
func checkReach(r *Rules) error {
	patterns := map[string]int{}
	for who, rules := range r.rules {
		for _, rule := range rules {
			patterns[who] += len(rule.GetRepositories())
		}
	}
	for who, protections := range r.exempting {
		for _, p := range protections {
			patterns[who] += len(p.GetOwner())
		}
	}
	total := 0
	for name := range r.robots {
		total += patterns[KindRobot+name]
		for _, group := range r.groups[KindRobot+name] {
			total += patterns[group]
		}
	}
	if total > maxReach {
		return fmt.Errorf("counted for each robot, the rules have %d patterns, at most %d are accepted: combine patterns with *", total, maxReach)
	}
	return nil
}

// namedRobots answers all robots after the change, by name.
func (e editor) namedRobots(after *Rules) (map[string]*metav1.Robot, error) {
	listed, robots := e.given(SectionRobots), maps.Clone(e.rules.robots)
	for name, was := range robots {
		subject := KindRobot + name
		if was.GetRetired() || !listed && (after.Names(subject) || !e.rules.Names(subject)) {
			continue
		}
		if e.inside(e.rules.Reach(subject)) {
			robots[name] = e.active(name, was)
			robots[name].Retired = true
		}
	}
	for _, robot := range e.change.GetPolicy().GetRobots() {
		if listed && !robot.GetRetired() {
			robots[robot.GetName()] = e.active(robot.GetName(), robot)
		}
	}
	named := slices.AppendSeq(slices.AppendSeq(slices.Collect(maps.Keys(after.rules)), maps.Keys(after.groups)), maps.Keys(after.exempting))
	for _, subject := range sortedSet(named) {
		name, isRobot := strings.CutPrefix(subject, KindRobot)
		if !isRobot || robots[name] != nil && !robots[name].GetRetired() {
			continue
		}
		if listed {
			return nil, &InvalidError{SectionRobots, name, -1, errors.New("it is not listed, but a rule, group or protection refers to it")}
		}
		robots[name] = e.active(name, robots[name])
	}
	return robots, nil
}

// active is a robot with what its admin said of it.
func (e editor) active(name string, as *metav1.Robot) *metav1.Robot {
	return &metav1.Robot{Name: name, Description: as.GetDescription(), From: as.GetFrom(), Trust: e.dated(name, as.GetTrust()), Owner: e.rules.robots[name].GetOwner()}
}

// house gives a robot its owner, with its first rights. Nobody gets a robot that is there by granting it something.
func (e editor) house(robot *metav1.Robot, after *Rules) error {
	name := robot.GetName()
	if len(robot.GetOwner()) > 0 {
		return nil
	}
	isNew, all, owner := e.rules.robots[name] == nil, e.inside([]string{Everything}), sortedSet(after.granted(KindRobot+name))
	switch {
	case isNew && !all:
		owner = e.widest(owner)
	case len(owner) > 0 && !all:
		owner = []string{Everything}
	}
	after.robots[name] = proto.CloneOf(robot)
	after.robots[name].Owner = shortened(owner)
	if isNew {
		return e.demand(SectionRobots, name, after.Reach(KindRobot+name))
	}
	return nil
}

// shortened covers many patterns by few, since each robot has a copy: by their projects, or by Everything.
func shortened(patterns []string) []string {
	const few = 10
	if len(patterns) <= few {
		return patterns
	}
	for i, p := range patterns {
		if strings.Contains(p, "/") {
			patterns[i] = project(p) + "/**"
		}
	}
	if patterns = sortedSet(patterns); len(patterns) > few {
		return []string{Everything}
	}
	return patterns
}

// grantsToOwn refuses a caller's first rule or exemption for a robot of another project. It may be a namesake of the one that
// they mean, and its owners could give it no new secret afterwards.
func (e editor) grantsToOwn(after *Rules) error {
	had, has := e.namedInside(e.rules), e.namedInside(after)
	for _, robot := range inOrder(after.robots) {
		subject := KindRobot + robot.GetName()
		word, owner := after.wordFor(subject, has), after.Owner(subject)
		if word == "" || e.rules.wordFor(subject, had) != "" || slices.Contains(owner, Everything) || e.inside(owner) {
			continue
		}
		who, instead := subject, "choose another name"
		if word != subject {
			who, instead = word+" holds "+subject+", which", "name the other members"
		}
		return &DeniedError{Message: fmt.Sprintf("%s belongs to the admins of %s: %s, or have an admin of both %s", who, some(owner), instead, has[word])}
	}
	return nil
}

// namedInside has each word of who in the rules and protections that the caller administers, with what they do for it.
func (e editor) namedInside(r *Rules) map[string]string {
	words := map[string]string{}
	note := func(patterns, who []string, what string) {
		if e.inside(patterns) {
			for _, word := range who {
				words[word] = what
			}
		}
	}
	for _, p := range r.policy.GetProtections() {
		note(p.GetOwner(), slices.Concat(p.GetMove(), p.GetDelete()), "exempt it from protection "+p.GetName())
	}
	for _, rule := range r.policy.GetRules() {
		note(rule.GetRepositories(), rule.GetWho(), "grant it more")
	}
	return words
}

// wordFor answers the subject, or else the first of its groups, that is among the words; empty if none is.
func (r *Rules) wordFor(subject string, words map[string]string) string {
	for _, word := range append([]string{subject}, r.groups[subject]...) {
		if words[word] != "" {
			return word
		}
	}
	return ""
}
