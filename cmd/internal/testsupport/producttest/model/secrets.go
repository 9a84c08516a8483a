package model

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// Revocation is promised by admin/auth/README.md and admin/robot-accounts.md.
const Revocation Invariant = "a revoked, rotated, expired or disabled login does not work"

func secretsFeature() Feature {
	robot := func(g *Gen) Op { return Op{Name: g.project() + "/ci"} }
	withSecret := func(g *Gen, op Op) Op {
		names := []string{"s1", "s2", "s3", "s4"}
		op.Secret, op.N = prefer(g, without(names, keys(g.Site.Secrets)), names...), pick(g, 0, 0, 90)
		return op
	}
	return Feature{
		Name: "secrets",
		Kinds: []Kind{
			{Name: "create-robot", Weight: 3, Predict: createRobot, Generate: func(g *Gen) Op {
				return withSecret(g, Op{Name: robot(g).Name, Role: g.role()})
			}},
			{Name: "rotate-robot", Weight: 2, Predict: rotateRobot, Generate: func(g *Gen) Op { return withSecret(g, robot(g)) }},
			{Name: "revoke-robot", Weight: 1, Predict: revokeRobot, Generate: robot},
			{Name: "delete-robot", Weight: 1, Predict: removeRobot, Generate: robot},
			{Name: "create-token", Weight: 2, Predict: createToken, Generate: func(g *Gen) Op {
				return withSecret(g, pick(g, Op{}, Op{Role: g.role(), Repo: g.pattern()}))
			}},
			{Name: "revoke-tokens", Weight: 1, Predict: revokeTokens, Generate: func(g *Gen) Op {
				return Op{User: pick(g, Users...), Subject: pick(g, "user:ann", "user:ben")}
			}},
			{Name: "disable", Weight: 1, Predict: disable, Generate: func(g *Gen) Op {
				return Op{Subject: pick(g, "user:ann", "user:ben", "robot:team/ci")}
			}},
			{Name: "enable", Weight: 2, Predict: disable, Generate: func(g *Gen) Op {
				return Op{Subject: prefer(g, keys(g.Site.Disabled), "user:ben")}
			}},
			{Name: "use-registry-token", Read: true, Predict: func(s *Site, p *Prediction, op Op) { s.login(p, op.User) }},
		},
		Probes: func(s *Site) (ops []Op) {
			for _, name := range keys(s.Secrets) {
				if s.subject(name) == "" {
					ops = append(ops, Op{Kind: "use-registry-token", User: name})
				}
			}
			return ops
		},
		DeleteProject: func(s *Site, project string) {
			for name := range s.Robots {
				if projectOf(name) == project {
					s.deleteRobot(name)
				}
			}
		},
	}
}

func (s *Site) valid(secret *Secret) bool {
	return !secret.Revoked && !secret.Deleted && (secret.Until == 0 || !s.passed(secret.Until))
}

func (s *Site) issue(name string, secret Secret) {
	if old := s.Secrets[name]; old != nil {
		s.Unnamed = append(s.Unnamed, old)
	}
	s.Secrets[name] = &secret
	s.Imported.OwnSecrets = s.Imported.OwnSecrets || secret.Subject == "robot:"+ImportedRobot
}

// expiry returns the deadline after N seconds, or 0 if N is 0.
func (s *Site) expiry(op Op) time.Duration {
	if op.N == 0 {
		return 0
	}
	return s.deadline(op.Duration())
}

func (s *Site) allSecrets() []*Secret {
	return append(slices.Collect(maps.Values(s.Secrets)), s.Unnamed...)
}

func (s *Site) secretsOf(subject string) (secrets []*Secret) {
	for _, secret := range s.allSecrets() {
		if secret.Subject == subject && !secret.Deleted {
			secrets = append(secrets, secret)
		}
	}
	return secrets
}

func (s *Site) revokeAll(subject string) {
	for _, secret := range s.secretsOf(subject) {
		secret.Revoked = true
	}
	if a := s.account(strings.TrimPrefix(subject, "user:")); a != nil {
		a.Link = ""
	}
}

func (s *Site) deleteRobot(name string) {
	for _, secret := range s.secretsOf("robot:" + name) {
		secret.Deleted = true
	}
	s.Imported.OwnSecrets = s.Imported.OwnSecrets && name != ImportedRobot
	delete(s.Robots, name)
	delete(s.Disabled, "robot:"+name)
}

// checkOwner predicts an error unless the robot exists and the user owns it.
func (s *Site) checkOwner(p *Prediction, user, robot string) {
	s.authorizeCall(p, user, "administer", projectOf(robot)+"/**")
	if p.Refused() || s.Robots[robot] == "" {
		p.Refuse(Absent, NotFound, Refused)
	}
}

// createRobot creates the robot Name, with a Secret that lasts N seconds.
func createRobot(s *Site, p *Prediction, op Op) {
	if s.administer(p, op.User, projectOf(op.Name)) && s.Robots[op.Name] != "" {
		p.Refuse(Absent, Refused)
	}
	p.Commit = func(Result) {
		s.Projects[projectOf(op.Name)] = true
		s.Robots[op.Name] = op.Role
		s.issue(op.Secret, Secret{Subject: "robot:" + op.Name, Creator: s.subject(op.User), Until: s.expiry(op)})
	}
}

// rotateRobot issues Secret, with an overlap of N seconds.
func rotateRobot(s *Site, p *Prediction, op Op) {
	s.checkOwner(p, op.User, op.Name)
	p.Commit = func(Result) {
		for _, old := range s.secretsOf("robot:" + op.Name) {
			if op.N == 0 {
				old.Revoked = true
			} else if until := s.expiry(op); old.Until == 0 || until < old.Until {
				old.Until = until
			}
		}
		s.issue(op.Secret, Secret{Subject: "robot:" + op.Name, Creator: s.subject(op.User)})
	}
}

func revokeRobot(s *Site, p *Prediction, op Op) {
	s.checkOwner(p, op.User, op.Name)
	p.Commit = func(Result) { s.revokeAll("robot:" + op.Name) }
}

func removeRobot(s *Site, p *Prediction, op Op) {
	s.checkOwner(p, op.User, op.Name)
	p.Commit = func(Result) { s.deleteRobot(op.Name) }
}

// createToken issues Secret for N seconds, optionally limited to Role and Repo.
func createToken(s *Site, p *Prediction, op Op) {
	if s.login(p, op.User) && s.Secrets[op.User] != nil {
		p.Refuse(Permissions, Refused)
	}
	p.Commit = func(Result) {
		s.issue(op.Secret, Secret{Subject: s.subject(op.User), Role: op.Role, Repos: op.Repo, Until: s.expiry(op)})
	}
}

func revokeTokens(s *Site, p *Prediction, op Op) {
	if s.subject(op.User) != op.Subject {
		s.authorizeCall(p, op.User, "administer", "**")
	}
	p.Commit = func(Result) { s.revokeAll(op.Subject) }
}

// disable disables or enables Subject.
func disable(s *Site, p *Prediction, op Op) {
	robot, isRobot := strings.CutPrefix(op.Subject, "robot:")
	if isRobot {
		s.checkOwner(p, op.User, robot)
	} else {
		s.authorizeCall(p, op.User, "administer", "**")
	}
	if a := s.Accounts[strings.TrimPrefix(op.Subject, "user:")]; a != nil && a.Deleted {
		p.Tolerate(NotFound)
	}
	scope, byOperator := s.scope(op.User, robot), s.Disabled[op.Subject] == "**"
	if op.Kind == "enable" {
		if byOperator && scope != "**" {
			p.Refuse(OperatorSettings, Refused)
		}
		p.Commit = func(Result) { delete(s.Disabled, op.Subject) }
		return
	}
	p.Commit = func(Result) {
		if !byOperator {
			s.Disabled[op.Subject] = scope
		}
		if !isRobot {
			s.revokeAll(op.Subject)
		}
	}
}
