package model

// robotRolesFeature changes the role of a robot, which applies to its existing secrets.
func robotRolesFeature() Feature {
	return Feature{
		Name: "robot roles", Extends: "secrets", FirstSeed: firstExtendedSeed,
		Setup: func(g *Gen) []Op {
			return []Op{
				{Kind: "create-robot", User: Operator, Name: "prod/ci", Role: "viewer", Secret: "s1"},
				{Kind: "set-robot", User: Operator, Name: "prod/ci", Role: g.role()},
			}
		},
		Kinds: []Kind{
			{Name: "set-robot", Weight: 2, Predict: setRobot, Generate: func(g *Gen) Op {
				return Op{Name: g.project() + "/ci", Role: g.role()}
			}},
		},
	}
}

// setRobot gives the robot Name a role, or creates it without a secret.
func setRobot(s *Site, p *Prediction, op Op) {
	s.administer(p, op.User, projectOf(op.Name))
	p.Commit = func(Result) {
		s.Projects[projectOf(op.Name)] = true
		s.Robots[op.Name] = op.Role
	}
}
