package model

import (
	"maps"
	"slices"
	"time"
)

// The promises of admin/auth/local-users.md.
const (
	OnePassword  Invariant = "only a user's current password works"
	SingleUse    Invariant = "a password link works once, and ends with its expiry, a reset, disabling or a restore"
	SecondFactor Invariant = "a user with a second factor needs an unused code"
	NoTakeover   Invariant = "no account takes over another of the same name"
)

// FileUser is in the htpasswd file with FilePassword, until it is imported. No other feature logs in with that line.
const (
	FileUser     = "dan"
	FilePassword = "file"
)

// There are few passwords, because each wrong password costs a slow hash and counts for login throttling.
var (
	localUsers = []string{"cat", FileUser}
	passwords  = []string{"p1", "p2"}
	links      = []string{"l1", "l2"}
)

// Account is a name that has or had a local user.
type Account struct {
	Deleted        bool
	Password, Link string
	LinkIssuer     string
	Tried          []string      // every password that the name has had
	LinkUntil      time.Duration // 0 means after the run
	Enrolled       bool
	RecoveryCodes  int
	WrongCodes     int
}

// usersFeature has local users. They take part in other features through the tokens of their logins.
func usersFeature() Feature {
	return Feature{
		Name: "users", FirstSeed: 10_000,
		Setup: func(g *Gen) []Op {
			return []Op{
				{Kind: "create-user", User: Operator, Name: "cat", From: "l1"},
				{Kind: "use-link", User: Anonymous, Name: "cat", From: "l1", NewPassword: "p1"},
				{Kind: "set-member", User: Operator, Project: "team", Subject: "user:cat", Role: "maintainer"},
				{Kind: "log-in", User: Anonymous, Name: "cat", Password: "p1", Secret: "u1"},
				{Kind: "push", User: "u1", Repo: Repos[0], Tag: pick(g, Tags...), Image: pick(g, Taggable...)},
			}
		},
		Kinds: slices.Concat(credentialKinds(), []Kind{
			{Name: "create-user", Weight: 2, Predict: createUser, Generate: generatePasswordLink},
			{Name: "import-user", Weight: 1, Predict: importUser, Generate: func(*Gen) Op { return Op{Name: FileUser} }},
			{Name: "reset-password", Weight: 2, Predict: resetPassword, Generate: generatePasswordLink},
			{Name: "remove-second-factor", Weight: 1, Predict: removeSecondFactor, Generate: aboutLocalUser},
			{Name: "delete-user", Weight: 1, Predict: deleteUser, Generate: aboutLocalUser},
			{Name: "change-user-access", Weight: 3, Generate: generateUserAccess},
			{Name: "onboard-user", Weight: 4, Workflow: onboardUser},
			{Name: "restore-users", Weight: 1, Workflow: restoreUsers},
		}),
		Probes: credentialProbes,
	}
}

func aboutLocalUser(g *Gen) Op { return Op{Name: pick(g, localUsers...)} }

func generatePasswordLink(g *Gen) Op {
	return Op{Name: pick(g, localUsers...), From: pick(g, links...), N: pick(g, 0, 0, 90)}
}

func generateUserAccess(g *Gen) Op {
	op := Op{Kind: "set-member", Subject: "user:" + pick(g, localUsers...)}
	switch {
	case g.Site.Disabled[op.Subject] != "":
		op.Kind = "enable"
	case g.chance(40):
		op.Kind = "disable"
	default:
		op.Project, op.Role = g.project(), pick(g, "maintainer", "developer")
	}
	return op
}

// onboardUser gives a user a password. Without it, most operations after a reset or deletion would be rejected.
func onboardUser(g *Gen) {
	op := generatePasswordLink(g)
	op.User = Operator
	switch a := g.Site.account(op.Name); {
	case a == nil && !g.Site.inFile(op.Name):
		op.Kind = "create-user"
	case a != nil && a.Password == "":
		op.Kind = "reset-password"
	default:
		return
	}
	g.emit(op, Op{Kind: "use-link", User: Anonymous, Name: op.Name, From: op.From, NewPassword: pick(g, passwords...)})
}

// restoreUsers restores a backup that has older credentials.
func restoreUsers(g *Gen) {
	g.emit(Op{Kind: "backup", User: Operator})
	g.some(50, "change-password", "enroll", "log-in", pick(g, "reset-password", "create-user", "delete-user"))
	g.emit(Op{Kind: "restore-backup", User: Operator}, Op{Kind: "resume", User: Operator})
}

// account returns the local user of a name, or nil.
func (s *Site) account(name string) *Account {
	if a := s.Accounts[name]; a != nil && !a.Deleted {
		return a
	}
	return nil
}

func (s *Site) inFile(name string) bool { return name == FileUser && s.Accounts[name] == nil }

// endLogins revokes the tokens of `pontoon login`, and keeps other personal tokens.
func (s *Site) endLogins(name string) {
	for _, secret := range s.secretsOf("user:" + name) {
		secret.Revoked = secret.Revoked || secret.Login
	}
}

// createUser creates the user Name, with the link From that lasts N seconds.
func createUser(s *Site, p *Prediction, op Op) {
	taken := s.account(op.Name) != nil || s.inFile(op.Name)
	if s.authorizeCall(p, op.User, "administer", "**") && taken {
		p.Refuse(NoTakeover, Refused)
	}
	if s.Disabled["user:"+op.Name] != "" {
		p.Refuse(Revocation, Refused)
	}
	p.Commit = func(Result) {
		a := &Account{Link: op.From, LinkIssuer: s.subject(op.User), LinkUntil: s.expiry(op)}
		if former := s.Accounts[op.Name]; former != nil {
			a.Tried = former.Tried
		}
		s.Accounts[op.Name] = a
	}
}

// importUser imports the htpasswd line of FileUser. It neither changes an existing user nor revives a deleted user.
func importUser(s *Site, p *Prediction, op Op) {
	s.authorizeCall(p, op.User, "administer", "**")
	if s.inFile(op.Name) {
		p.Commit = func(Result) { s.Accounts[op.Name] = &Account{Password: FilePassword, Tried: []string{FilePassword}} }
	}
}

// administerUser authorizes a change of the credentials of another user, Name, and returns that user.
func (s *Site) administerUser(p *Prediction, op Op) *Account {
	a := s.account(op.Name)
	switch {
	case !s.authorizeCall(p, op.User, "administer", "**"):
	case a == nil:
		p.Refuse(Absent, NotFound, Refused)
	case s.subject(op.User) == "user:"+op.Name:
		p.Refuse(Permissions, Refused)
	}
	return a
}

// resetPassword has the arguments of createUser.
func resetPassword(s *Site, p *Prediction, op Op) {
	a := s.administerUser(p, op)
	p.Commit = func(Result) {
		a.Password, a.Link, a.LinkUntil = "", op.From, s.expiry(op)
		a.LinkIssuer = s.subject(op.User)
		s.endLogins(op.Name)
	}
}

func removeSecondFactor(s *Site, p *Prediction, op Op) {
	if a := s.administerUser(p, op); a != nil && a.Enrolled {
		p.Commit = func(Result) {
			a.Enrolled = false
			s.endLogins(op.Name)
		}
	}
}

func deleteUser(s *Site, p *Prediction, op Op) {
	a, subject := s.administerUser(p, op), "user:"+op.Name
	p.Commit = func(Result) {
		*a = Account{Deleted: true, Tried: a.Tried}
		s.revokeAll(subject)
		delete(s.Disabled, subject)
		maps.DeleteFunc(s.Rules, func(_ string, r Rule) bool { return r.Member && r.Subject == subject })
	}
}
