package model

import "slices"

// FollowsHarbor is promised by admin/auth/imported-credentials.md.
const FollowsHarbor Invariant = "an import carries over Harbor's changes, but undoes no revocation and takes over no account"

// ImportedRobot is the robot that Harbor has too.
const ImportedRobot = "team/ci"

// There are two secrets, because the wrong one counts for login throttling.
var harborSecrets = []string{"h1", "h2"}

// Imported is the state of the secret that ImportedRobot got from Harbor.
type Imported struct {
	Secret           string // empty before the first import
	Removed, Retired bool   // in Harbor, and before that in Pontoon
	Deleted          []string
	// OwnSecrets is true if the robot has had a secret that was not imported.
	OwnSecrets bool
}

func importedFeature() Feature {
	return Feature{
		Name: "imported", FirstSeed: 30_000,
		Setup: func(g *Gen) []Op {
			return []Op{
				{Kind: "apply-bare-robot", User: Operator, Role: "maintainer"},
				{Kind: "import-credentials", User: Operator, Secret: "h1"},
				{Kind: "push", User: "h1", Repo: Repos[0], Tag: pick(g, Tags...), Image: pick(g, Taggable...)},
			}
		},
		Kinds: []Kind{
			{Name: "apply-bare-robot", Weight: 1, Predict: applyBareRobot, Generate: func(g *Gen) Op {
				return Op{User: Operator, Role: g.role()}
			}},
			{Name: "import-credentials", Weight: 5, Predict: importCredentials, Generate: func(g *Gen) Op {
				return Op{User: Operator, Secret: prefer(g, harborSecrets, ""), Mode: prefer(g, []string{""}, "disabled")}
			}},
			{Name: "restore-imported", Weight: 1, Workflow: func(g *Gen) {
				g.emit(Op{Kind: "backup", User: Operator})
				g.some(60, "import-credentials", pick(g, "revoke-robot", "rotate-robot", "delete-robot"))
				g.emit(Op{Kind: "restore-backup", User: Operator}, Op{Kind: "resume", User: Operator})
				g.some(100, "apply-bare-robot", "import-credentials")
			}},
			{Name: "list-imported", Read: true, Predict: listImported},
		},
		Probes: func(s *Site) []Op {
			if s.Imported.Secret == "" {
				return nil
			}
			return []Op{{Kind: "list-imported", User: Operator}}
		},
	}
}

// applyBareRobot creates or updates ImportedRobot, and gives it no secret.
func applyBareRobot(s *Site, p *Prediction, op Op) {
	s.administer(p, op.User, projectOf(ImportedRobot))
	p.Commit = func(Result) {
		s.Projects[projectOf(ImportedRobot)] = true
		s.Robots[ImportedRobot] = op.Role
	}
}

// importCredentials imports a user with the operator's name, and ImportedRobot with Secret unless that is empty. Mode disabled
// disables the robot. The values are the names that were skipped.
func importCredentials(s *Site, p *Prediction, op Op) {
	state, old := &s.Imported, s.Secrets[s.Imported.Secret]
	isNew := old == nil || state.Removed
	changedHere := state.Retired || (!isNew && (old.Revoked || old.Deleted || old.Until != 0))
	remove := func(Result) {
		if !isNew {
			old.Revoked = true
			state.Removed, state.Retired = true, changedHere
		}
	}
	cannotStore := slices.Contains(state.Deleted, op.Secret) || s.Robots[ImportedRobot] == ""
	p.Expect(FollowsHarbor, Operator)
	switch {
	case op.Secret == "":
		p.Commit = remove
	case changedHere:
		if op.Secret != state.Secret || op.Mode != "" {
			p.Commit = remove
		}
	case state.Removed && op.Secret == state.Secret:
		p.Refuse(FollowsHarbor, Refused) // the dump is outdated
	case isNew && (cannotStore || state.OwnSecrets):
		p.Expect(FollowsHarbor, "team+ci")
	case cannotStore:
		p.Commit = remove
	default:
		p.Commit = func(Result) { s.storeImported(op) }
	}
}

func (s *Site) storeImported(op Op) {
	const subject = "robot:" + ImportedRobot
	if old := s.Secrets[s.Imported.Secret]; old != nil {
		old.Revoked = true
		if old.Deleted {
			s.Imported.Deleted = append(s.Imported.Deleted, s.Imported.Secret)
		}
	}
	s.Secrets[op.Secret] = &Secret{Subject: subject}
	s.Imported.Secret, s.Imported.Removed = op.Secret, false
	if op.Mode != "" && s.Disabled[subject] == "" {
		s.Disabled[subject] = projectOf(ImportedRobot) + "/**"
	}
}

// listImported lists the subjects whose imported credential works.
func listImported(s *Site, p *Prediction, _ Op) {
	p.Expect(FollowsHarbor)
	if subject := s.subject(s.Imported.Secret); subject != "" {
		p.Expect(FollowsHarbor, subject)
	}
}
