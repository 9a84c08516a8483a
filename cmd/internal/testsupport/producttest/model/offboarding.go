package model

import (
	"slices"
	"strings"
)

// HandOver is promised by admin/offboarding.md.
const HandOver Invariant = "only an admin takes over a user's objects, and a user's page lists them"

func offboardingFeature() Feature {
	generate := func(g *Gen) Op {
		project, creators := prefer(g, keys(g.Site.Mirrors), Projects...), []string{}
		if m := g.Site.Mirrors[project]; m != nil {
			creators = append(creators, m.Creator)
		}
		op := Op{
			Project: project, Subject: "user:" + prefer(g, creators, "ann", "ben"),
			Name: pick(g, "", Operator, "ann", "ben"), N: pick(g, 0, 0, 1), Mode: pick(g, "", "", "remove", "disable"),
		}
		if op.Mode == "disable" {
			op.Project, op.Subject = "", pick(g, "user:ann", "user:ben")
		}
		return op
	}
	return Feature{
		Name: "offboarding", FirstSeed: 20_000,
		Kinds: []Kind{
			{Name: "offboard", Weight: 4, Predict: offboard, Generate: generate},
			{Name: "list-dependents", Read: true, Predict: listDependents},
		},
		Probes: func(s *Site) (ops []Op) {
			if len(s.Mirrors) > 0 {
				ops = append(ops, Op{Kind: "list-dependents", User: Operator, Name: "ann"})
			}
			return ops
		},
	}
}

// offboard hands the objects of Subject in Project over to Name, and revokes them if N is 1. Mode remove also removes the member,
// and Mode disable disables the user in all projects.
func offboard(s *Site, p *Prediction, op Op) {
	switch op.Mode {
	case "remove":
		changeMember(s, p, op)
	case "disable":
		disable(s, p, op)
	default:
		s.authorizeCall(p, op.User, "administer", op.Project+"/**")
	}
	if "user:"+op.Name == op.Subject {
		p.Refuse(HandOver, Refused)
	}
	mirrors, secrets := s.dependents(p, op)
	if op.N == 1 && slices.Contains(secrets, s.Secrets[op.User]) {
		p.Tolerate(Refused) // unless the caller's own secret is the last thing to change
	}
	change := p.Commit
	p.Commit = func(r Result) {
		if len(mirrors)+len(secrets) > 0 {
			s.touchAll("offboarding")
		}
		if op.N == 1 {
			s.revokeInBackup(op)
			s.revokeLinks(op)
			s.revokeRemoteLogins(op)
		}
		for _, m := range mirrors {
			if op.Name != "" {
				m.setCreator(op.Name)
			} else if op.N == 1 {
				m.Revoked = true
			}
		}
		for _, secret := range secrets {
			if op.N == 1 {
				secret.Revoked = true
			} else if op.Name != "" {
				secret.Successor = "user:" + op.Name
			}
		}
		if change != nil {
			change(r)
		}
	}
}

// revokeLinks ends the password links that Subject issued. They belong to no project.
func (s *Site) revokeLinks(op Op) {
	for _, a := range s.Accounts {
		if op.Project == "" && a.LinkIssuer == op.Subject {
			a.Link = ""
		}
	}
}

// revokeInBackup notes the mirrors and webhooks that Subject has in the backup, and that the caller may stop.
func (s *Site) revokeInBackup(op Op) {
	if s.backup == nil {
		return
	}
	revoke := func(project, creator, admins string, revoked *bool) {
		inScope := op.Project == "" || op.Project == project
		if inScope && "user:"+creator == op.Subject && s.can(op.User, "administer", admins) {
			s.backup.revoked = append(s.backup.revoked, revoked)
		}
	}
	for project, m := range s.backup.content.Mirrors {
		revoke(project, m.Creator, m.admins(project), &m.Revoked)
	}
	for name, h := range s.backup.content.Webhooks {
		revoke(projectOf(name), h.Creator, h.Repos, &h.Revoked)
	}
}

// keepCreatorsRevoked stops the mirrors and webhooks of the backup that is being restored, if their creators were revoked later.
func (s *Site) keepCreatorsRevoked() {
	for _, revoked := range s.backup.revoked {
		*revoked = true
	}
	for project, m := range s.backup.content.Mirrors {
		if later := s.Mirrors[project]; later != nil && later.Revoked && later.Creator == m.Creator {
			m.Revoked = true
		}
	}
	for name, h := range s.backup.content.Webhooks {
		if later := s.Webhooks[name]; later != nil && later.Revoked && later.Creator == h.Creator {
			h.Revoked = true
		}
	}
}

// admins returns the pattern that a user must administer to hand the mirror of a project over.
func (m *Mirror) admins(project string) string {
	if m.Remote == Remote {
		return "**"
	}
	return project + "/**"
}

// dependents returns the objects that an offboarding changes, and predicts an error unless the successor administers them.
func (s *Site) dependents(p *Prediction, op Op) (mirrors []*Mirror, secrets []*Secret) {
	inScope := func(project string) bool { return op.Project == "" || op.Project == project }
	checkSuccessor := func(pattern string) {
		if op.Name != "" && !s.can(op.Name, "administer", pattern) {
			p.Refuse(HandOver, Refused)
		}
	}
	for _, project := range filter(keys(s.Mirrors), inScope) {
		m := s.Mirrors[project]
		pattern := m.admins(project)
		if "user:"+m.Creator == op.Subject && s.can(op.User, "administer", pattern) {
			checkSuccessor(pattern)
			mirrors = append(mirrors, m)
		}
	}
	for _, secret := range s.allSecrets() {
		project := projectOf(strings.TrimPrefix(secret.Subject, "robot:"))
		asCreator := secret.Creator == op.Subject && (secret.Successor == "" || op.N == 1)
		if (asCreator || secret.Successor == op.Subject) && inScope(project) && s.valid(secret) {
			if op.N == 0 {
				checkSuccessor(project + "/**")
			}
			secrets = append(secrets, secret)
		}
	}
	return mirrors, secrets
}

// listDependents lists "PROJECT STATE" for the mirrors that run with the permissions of Name.
func listDependents(s *Site, p *Prediction, op Op) {
	p.Expect(HandOver)
	for _, project := range keys(s.Mirrors) {
		switch {
		case s.Mirrors[project].Creator != op.Name:
		case s.stopped(project):
			p.Expect(HandOver, project+" stopped")
		default:
			p.Expect(HandOver, project+" active")
		}
	}
}
