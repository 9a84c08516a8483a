package model

import (
	"slices"
	"strings"
)

// RoundTrip is promised by admin/configuration-from-git.md.
const RoundTrip Invariant = "applying an export changes nothing"

// applyFeature makes the changes of other features through `pontoon apply`, and expects the results of their direct calls.
func applyFeature() Feature {
	return Feature{
		Name: "apply",
		Kinds: []Kind{
			{Name: "apply-object", Weight: 10, Generate: generateApply},
			{Name: "apply-robot", Weight: 2, Predict: applyRobot, Generate: generateRobot},
			{Name: "change-robot-by-hand", Weight: 2, Workflow: changeRobotByHand},
			{Name: "apply-export", Weight: 2, Predict: applyExport, Generate: generateExport},
		},
		Intercept: predictApply,
	}
}

// migrationOption reports whether to use an option that imports from Harbor need. Lower seeds keep their meaning.
func (g *Gen) migrationOption(percent int) bool { return g.seed >= 50_000 && g.chance(percent) }

func generateExport(g *Gen) Op {
	if g.migrationOption(50) {
		return Op{User: Operator, Mode: "release"}
	}
	return Op{User: Operator}
}

func generateRobot(g *Gen) Op {
	project := g.project()
	return Op{Kind: "apply-robot", Name: project + "/ci", Role: g.role(), Secret: project + pick(g, "-git1", "-git2")}
}

// changeRobotByHand applies the same file before and after other changes.
func changeRobotByHand(g *Gen) {
	op := generateRobot(g)
	op.User = pick(g, Operator, "ann")
	g.emit(op)
	g.some(50, pick(g, "rotate-robot", "revoke-robot"), "delete-robot")
	g.emit(op)
}

func generateApply(g *Gen) Op {
	if g.enabled["scans"] && g.migrationOption(20) {
		return Op{Kind: "exempt", Via: "apply", Repo: pick(g, "**", g.project()+"/**"), N: pick(g, 40, 90)}
	}
	supported := []string{
		"set-member", "set-quota", "delete-quota", "set-protection", "delete-protection", "set-signature-rule", "set-vulnerability-rule",
		"set-cache", "delete-cache", "set-mirror", "delete-mirror",
	}
	var kinds []Kind
	for _, f := range g.Site.world.features {
		kinds = append(kinds, filter(f.Kinds, func(k Kind) bool { return g.enabled[f.Name] && slices.Contains(supported, k.Name) })...)
	}
	op := Op{Kind: "delete-robot", Name: g.project() + "/ci"}
	if g.chance(90) {
		k := pick(g, kinds...)
		op = k.Generate(g)
		op.Kind = k.Name
	}
	op.Via = "apply"
	return op
}

func predictApply(s *Site, p *Prediction, op Op) bool {
	if op.Via != "apply" {
		return false
	}
	s.world.kinds[op.Kind].Predict(s, p, op)
	if p.Refused() { // apply ignores an unchanged object, and the deletion of one that is missing or hidden
		p.Tolerate(OK)
		p.Commit = nil
	}
	return true
}

// applyRobot creates or updates the robot Name, and supplies Secret, which has the same value each time.
func applyRobot(s *Site, p *Prediction, op Op) {
	if !s.administer(p, op.User, projectOf(op.Name)) {
		return
	}
	if s.subject(op.User) == "robot:"+op.Name {
		p.Tolerate(Refused, Unauthenticated) // each change is authorized after the previous one
	}
	old := s.Secrets[op.Secret]
	if old != nil && (old.Revoked || old.Until != 0) {
		p.Refuse(Revocation, Refused)
	}
	p.Commit = func(Result) {
		s.Projects[projectOf(op.Name)] = true
		s.Robots[op.Name] = op.Role
		if old == nil || old.Deleted {
			s.revokeAll("robot:" + op.Name)
			s.issue(op.Secret, Secret{Subject: "robot:" + op.Name, Creator: s.subject(op.User)})
		}
	}
}

// applyExport exports all objects and applies the file. It lists the objects whose settings change: only stopped mirrors restart.
// Mode release then releases the objects, and also lists those that still have a source.
func applyExport(s *Site, p *Prediction, op Op) {
	stopped := filter(keys(s.Mirrors), s.restartable)
	p.Expect(RoundTrip)
	for _, project := range stopped {
		p.Allow(project + "/mirror") // unless it is listed as taken over
	}
	p.Commit = func(Result) {
		s.touchAll("apply")
		for name, rule := range s.Rules {
			rule.TakenOver = strings.HasPrefix(name, "own-")
			s.Rules[name] = rule
		}
		for _, project := range stopped {
			s.Mirrors[project].setCreator(op.User)
		}
	}
}
