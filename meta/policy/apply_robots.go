package policy

import (
	"cmp"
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
// do. A retired robot keeps its secrets and addresses, so that the older file undoes a mistake.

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
		if err := e.mayChange(robot, after); err != nil {
			return err
		}
	}
	for _, name := range e.change.GetForgetRobots() {
		if err := e.demand(SectionRobots, name, after.Reach(KindRobot+name)); err != nil {
			return err
		}
		if !robots[name].GetRetired() {
			return &InvalidError{SectionRobots, name, -1, errors.New("only a robot that is there and no longer named can be removed")}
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
		return fmt.Errorf("counted for each robot, the rules have %d patterns, at most %d are accepted: join patterns with *", total, maxReach)
	}
	return nil
}

// namedRobots answers all robots after the change, by name.
func (e editor) namedRobots(after *Rules) (map[string]*metav1.Robot, error) {
	listed, robots := e.given(SectionRobots), maps.Clone(e.rules.robots)
	for name, was := range robots {
		subject := KindRobot + name
		if was.GetRetired() || !listed && (after.names(subject) || !e.rules.names(subject)) {
			continue
		}
		if reach := e.rules.Reach(subject); e.inside(reach) {
			robots[name] = active(name, was)
			robots[name].Retired, robots[name].Owner = true, reach
		}
	}
	for _, robot := range e.change.GetPolicy().GetRobots() {
		if listed && !robot.GetRetired() {
			robots[robot.GetName()] = active(robot.GetName(), robot)
		}
	}
	named := slices.AppendSeq(slices.AppendSeq(slices.Collect(maps.Keys(after.rules)), maps.Keys(after.groups)), maps.Keys(after.exempting))
	for _, subject := range sortedSet(named) {
		name, isRobot := strings.CutPrefix(subject, KindRobot)
		if !isRobot || robots[name] != nil && !robots[name].GetRetired() {
			continue
		}
		if listed {
			return nil, &InvalidError{SectionRobots, name, -1, errors.New("it is not listed, but a rule, group or protection names it")}
		}
		robots[name] = active(name, robots[name])
	}
	return robots, nil
}

// active is a robot with what its admin said of it.
func active(name string, as *metav1.Robot) *metav1.Robot {
	return &metav1.Robot{Name: name, Description: as.GetDescription(), From: as.GetFrom()}
}

// mayChange refuses to make or change a robot that is not the caller's, and to make it theirs by granting it something.
func (e editor) mayChange(robot *metav1.Robot, after *Rules) error {
	if e.inside([]string{Everything}) {
		return nil
	}
	name, subject := robot.GetName(), KindRobot+robot.GetName()
	was, reach := e.rules.Robot(subject), after.Reach(subject)
	switch {
	case was == nil:
		return e.demand(SectionRobots, name, reach)
	case !proto.Equal(was, robot), e.inside(reach), e.inside(e.rules.Reach(subject)):
		return cmp.Or(e.demand(SectionRobots, name, e.rules.Reach(subject)), e.demand(SectionRobots, name, reach))
	}
	return nil
}
