package model

import "slices"

// The promises of admin/remotes.md.
const (
	RemoteLogin    Invariant = "a remote finds exactly the images that its current login may pull"
	RemotePassword Invariant = "a remote's password is not sent for another user"
	RemoteInUse    Invariant = "a remote that a cache or mirror uses cannot be deleted"
)

// Problem is the value of check-remote for a failed lookup.
const Problem = "problem"

var spareRemotes = []string{"spare", "team/spare", "prod/spare"}

// SpareRemote is the login of a spare remote. All logins have the same password, so a change does not end a revocation.
type SpareRemote struct {
	User string
	// Issuers are the subjects that have stored the password.
	Issuers []string
	Revoked bool
	// In a backup, StoredLater and RevokedLater are the subjects that have since stored the password, or were revoked.
	StoredLater, RevokedLater []string
}

// remotesFeature changes the logins of spare remotes. The remotes of caches and mirrors keep theirs.
func remotesFeature() Feature {
	const vendorRepo = "vendor/app"
	generate := func(g *Gen) Op { return Op{Name: pick(g, spareRemotes...), Subject: pick(g, Operator, "ben")} }
	return Feature{
		Name: "remotes", Extends: "mirrors", FirstSeed: firstExtendedSeed,
		Setup: func(g *Gen) []Op {
			return []Op{
				{Kind: "push", Site: 1, User: Operator, Repo: vendorRepo, Tag: "v1", Image: pick(g, platforms...)},
				{Kind: "create-remote", User: "ann", Name: "team/spare", Subject: "ben"},
				{Kind: "change-remote", User: "ann", Name: "team/spare", Subject: Operator},
				{Kind: "create-remote", User: Operator, Name: "spare", Subject: Operator},
				{Kind: "delete-remote", User: Operator, Name: "spare"},
			}
		},
		Kinds: []Kind{
			{Name: "create-remote", Weight: 1, Predict: createRemote, Generate: generate},
			{Name: "change-remote", Weight: 2, Predict: changeRemote, Generate: withMode(generate, "", "", "keep-password")},
			{Name: "delete-remote", Weight: 2, Needs: isKnownRemote, Predict: deleteRemote, Generate: func(g *Gen) Op {
				return Op{Name: pick(g, generate(g).Name, g.remote(g.project()))}
			}},
			{Name: "check-remote", Read: true, Needs: isLinkUp, Predict: lookUpImage},
		},
		Probes: func(s *Site) (ops []Op) {
			if !s.hasAccepted("create-remote") {
				return nil
			}
			for _, name := range spareRemotes {
				ops = append(ops, Op{Kind: "check-remote", User: Operator, Name: name, Repo: vendorRepo, Tag: "v1"})
			}
			return ops
		},
		Settle: func(s *Site) {
			for _, r := range s.Remotes {
				if r.Revoked { // The status asks for a new password.
					s.world.Disrupted["remotes"] = true
				}
			}
		},
		DeleteProject: func(s *Site, project string) { deleteKeysOf(s.Remotes, project) },
	}
}

// isLinkUp is false during an outage, in which the retries of a check would outlast the step.
func isLinkUp(s *Site, _ Op) bool { return !s.linkDown }

// isKnownRemote is false for an unused remote of caches and mirrors, which the driver creates on demand.
func isKnownRemote(s *Site, op Op) bool {
	return slices.Contains(spareRemotes, op.Name) || s.usesRemote(op.Name)
}

func (s *Site) usesRemote(name string) bool {
	byCache := slices.ContainsFunc(keys(s.Caches), func(project string) bool { return s.Caches[project].Remote == name })
	return byCache || slices.ContainsFunc(keys(s.Mirrors), func(project string) bool { return s.Mirrors[project].Remote == name })
}

// createRemote creates the remote Name, which logs in to the second site as Subject.
func createRemote(s *Site, p *Prediction, op Op) {
	if s.authorizeCall(p, op.User, "administer", ownerOf(op.Name)) && s.Remotes[op.Name] != nil {
		p.Refuse(Absent, Refused)
	}
	p.Commit = func(Result) {
		revoked := slices.Contains(s.lostLogin, op.Name)
		s.Remotes[op.Name] = &SpareRemote{User: op.Subject, Issuers: []string{s.subject(op.User)}, Revoked: revoked}
		s.noteStoredLogin(op)
	}
}

// selectedRemote returns the full name of the remote Name. An admin of only one project with such a remote can omit the project.
func (s *Site) selectedRemote(op Op) string {
	own := filter(keys(s.Remotes), func(name string) bool {
		return name == projectOf(name)+"/"+op.Name && s.can(op.User, "administer", ownerOf(name))
	})
	if len(own) != 1 || s.can(op.User, "administer", "**") {
		return op.Name
	}
	return own[0]
}

// changeRemote has the arguments of createRemote. Mode keep-password omits the password.
func changeRemote(s *Site, p *Prediction, op Op) {
	op.Name = s.selectedRemote(op)
	r := s.Remotes[op.Name]
	s.manage(p, op, r != nil)
	if op.Mode == "keep-password" && (r == nil || r.User != op.Subject) {
		p.Refuse(RemotePassword, Refused)
	}
	p.Commit = func(Result) {
		if op.Mode != "keep-password" {
			r.User, r.Issuers = op.Subject, append(r.Issuers, s.subject(op.User))
			s.noteStoredLogin(op)
		}
	}
}

func (s *Site) remotesInBackup() map[string]*SpareRemote {
	if s.backup == nil {
		return nil
	}
	return s.backup.content.Remotes
}

func (s *Site) noteStoredLogin(op Op) {
	if earlier := s.remotesInBackup()[op.Name]; earlier != nil {
		earlier.StoredLater = append(earlier.StoredLater, s.subject(op.User))
	}
}

// revokeRemoteLogins revokes the passwords that Subject stored in the remotes of Project, or in all remotes. With a hand-over, it
// affects only the backup.
func (s *Site) revokeRemoteLogins(op Op) {
	inScope := func(name string) bool { return op.Project == "" || op.Project == projectOf(name) }
	for name, earlier := range s.remotesInBackup() {
		if inScope(name) {
			earlier.RevokedLater = append(earlier.RevokedLater, op.Subject)
		}
	}
	for name, r := range s.Remotes {
		if op.Name != "" || r.Revoked || !inScope(name) || !slices.Contains(r.Issuers, op.Subject) {
			continue
		}
		r.Revoked = true
		s.lostLogin = append(s.lostLogin, name)
		if earlier := s.remotesInBackup()[name]; earlier != nil {
			earlier.RevokedLater = append(earlier.RevokedLater, r.Issuers...)
		}
	}
}

// keepRemoteLoginsRevoked revokes the passwords of revoked issuers in the backup that is being restored, unless they are still in use.
func (s *Site) keepRemoteLoginsRevoked() {
	for name, r := range s.remotesInBackup() {
		later := s.Remotes[name]
		r.Revoked = slices.Contains(s.lostLogin, name) || slices.ContainsFunc(r.Issuers, func(issuer string) bool {
			if later != nil && slices.Contains(later.Issuers, issuer) && !slices.Contains(r.StoredLater, issuer) {
				return later.Revoked
			}
			return slices.Contains(r.RevokedLater, issuer)
		})
		r.StoredLater, r.RevokedLater = nil, nil
		if r.Revoked {
			s.lostLogin = append(s.lostLogin, name)
		}
	}
}

func deleteRemote(s *Site, p *Prediction, op Op) {
	op.Name = s.selectedRemote(op)
	used := s.usesRemote(op.Name)
	s.manage(p, op, used || s.Remotes[op.Name] != nil)
	if used {
		p.Refuse(RemoteInUse, Refused)
	}
	p.Commit = func(Result) { delete(s.Remotes, op.Name) }
}

// lookUpImage returns the image that the remote Name finds for Repo:Tag, or Problem.
func lookUpImage(s *Site, p *Prediction, op Op) {
	login, peer := s.Remotes[op.Name], s.world.Sites[1]
	s.manage(p, op, login != nil)
	image := peer.repo(op.Repo).Tags[op.Tag].Image
	if image == "" || login == nil || login.Revoked || !peer.can(login.User, "pull", op.Repo) {
		image = Problem
	}
	p.Expect(RemoteLogin, image)
}
