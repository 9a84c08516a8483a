package model

import (
	"maps"
	"slices"
)

// FollowsPerson is promised by admin/auth/user-names.md.
const FollowsPerson Invariant = "roles follow a person, and another person with the name gets none until an admin decides"

// Issuer is the name of the OIDC provider.
const Issuer = "corp"

const eve, fay = "eve@corp.test", "fay@corp.test"

var (
	ssoNames = []string{eve, fay}
	ssoIDs   = []string{"i1", "i2", "i3"}
)

// People is the state of the OIDC users.
type People struct {
	// IDs has the ID of each name's account. An empty ID accepts the next login.
	IDs map[string]string
	// Renames has the last change of each name whose user was renamed.
	Renames map[string]Rename
	// Merged has the present name of the user of each ID whose login a merge has ended.
	Merged map[string]string
}

// Rename is the change of a user's name.
type Rename struct {
	To       string
	HadRoles bool
}

func identitiesFeature() Feature {
	aboutName := func(g *Gen) Op { return Op{Name: pick(g, ssoNames...)} }
	return Feature{
		Name: "identities", Extends: "users", FirstSeed: 90_000,
		Setup: func(g *Gen) []Op {
			return []Op{
				{Kind: "set-member", User: Operator, Project: "team", Subject: "user:" + eve, Role: "maintainer"},
				{Kind: "sso-login", User: Anonymous, Name: eve, From: "i1", Secret: "s1"},
				{Kind: "confirm-user", User: Operator, Name: eve},
				{Kind: "sso-login", User: Anonymous, Name: eve, From: "i2", Secret: "s2"},
				{Kind: "sso-login", User: Anonymous, Name: fay, From: "i2", Secret: "s2"},
				{Kind: "push", User: "s2", Repo: Repos[0], Tag: pick(g, Tags...), Image: pick(g, Taggable...)},
				{Kind: "free-name", User: Operator, Name: eve},
				{Kind: "move-user", User: Operator, From: fay, Name: eve},
				{Kind: "free-name", User: Operator, Name: fay},
				{Kind: "sso-login", User: Anonymous, Name: fay, From: "i3", Secret: "s1"},
				{Kind: "move-user", User: Operator, From: fay, Name: eve, Mode: "merge"},
				{Kind: "sso-login", User: Anonymous, Name: fay, From: "i3", Secret: "s1"},
			}
		},
		Kinds: []Kind{
			{Name: "sso-login", Weight: 5, Predict: ssoLogin, Generate: func(g *Gen) Op {
				return Op{User: Anonymous, Name: pick(g, ssoNames...), From: pick(g, ssoIDs...), Secret: pick(g, "s1", "s2")}
			}},
			{Name: "confirm-user", Weight: 1, Predict: confirmUser, Generate: aboutName},
			{Name: "move-user", Weight: 2, Predict: moveUser, Generate: func(g *Gen) Op {
				i := g.IntN(len(ssoNames))
				return Op{From: ssoNames[i], Name: ssoNames[1-i], Mode: pick(g, "", "merge")}
			}, Needs: func(s *Site, op Op) bool { return s.hasAccount(op.From) }},
			{Name: "free-name", Weight: 1, Predict: freeName, Generate: aboutName, Needs: func(s *Site, op Op) bool {
				return s.hasAccount(op.Name) || s.reservedFor(op.Name) != ""
			}},
			{Name: "change-sso-access", Weight: 2, Generate: func(g *Gen) Op {
				role := pick(g, "maintainer", "developer")
				return Op{Kind: "set-member", Subject: "user:" + pick(g, ssoNames...), Project: g.project(), Role: role}
			}},
		},
	}
}

func (s *Site) hasAccount(name string) bool {
	_, found := s.People.IDs[name]
	return found
}

func (s *Site) hasRoles(name string) bool {
	return slices.ContainsFunc(keys(s.Rules), func(key string) bool { return s.Rules[key].Subject == "user:"+name })
}

// reservedFor returns the new name of the user for whom a former name is reserved, or "".
func (s *Site) reservedFor(name string) string {
	if r := s.People.Renames[name]; !s.hasAccount(name) && (r.HadRoles || s.hasRoles(name)) {
		return r.To
	}
	return ""
}

// ssoLogin exchanges an ID token with the name Name and the ID From for a personal token.
func ssoLogin(s *Site, p *Prediction, op Op) {
	former := ""
	for name, id := range s.People.IDs {
		if id == op.From && name != op.Name {
			former = name
		}
	}
	id, owner := s.People.IDs[op.Name], s.reservedFor(op.Name)
	if (id != "" && id != op.From) || (owner != "" && owner != former) {
		p.Refuse(FollowsPerson, Unauthenticated)
	}
	if former == "" && !s.hasAccount(op.Name) && s.People.Merged[op.From] != "" {
		p.Refuse(FollowsPerson, Unauthenticated)
	}
	isAssigned := s.hasAccount(op.Name) || s.hasRoles(op.Name)
	if former != "" && former != owner && isAssigned {
		p.Refuse(FollowsPerson, Unauthenticated)
	}
	p.Commit = func(Result) {
		if former != "" {
			s.renameUser(former, op.Name)
		}
		s.People.IDs[op.Name] = op.From
		s.issue(op.Secret, Secret{Subject: "user:" + op.Name})
	}
}

// renameUser moves the memberships of an OIDC user, and ends the user's tokens.
func (s *Site) renameUser(from, to string) {
	s.People.Renames[from] = Rename{To: to, HadRoles: s.hasRoles(from)}
	delete(s.People.IDs, from)
	for id, name := range s.People.Merged {
		if name == from {
			s.People.Merged[id] = to
		}
	}
	s.revokeAll("user:" + from)
	for _, project := range Projects {
		moved, isMember := s.Rules[project+" user:"+from]
		delete(s.Rules, project+" user:"+from)
		if role := s.Rules[project+" user:"+to].Role; isMember && role != "maintainer" && role != moved.Role {
			moved.Subject = "user:" + to
			s.Rules[project+" user:"+to] = moved
		}
	}
}

// confirmUser accepts the next login as Name. Its value is the outcome.
func confirmUser(s *Site, p *Prediction, op Op) {
	s.authorizeCall(p, op.User, "administer", "**")
	if !s.hasAccount(op.Name) {
		p.Expect(FollowsPerson, "skipped")
		return
	}
	p.Expect(FollowsPerson, "changed")
	p.Commit = func(Result) { s.People.IDs[op.Name] = "" }
}

// moveUser gives the user From the name Name. Mode merge allows that name to have a user. Its value is the outcome.
func moveUser(s *Site, p *Prediction, op Op) {
	s.authorizeCall(p, op.User, "administer", "**")
	isOwnUser := s.subject(op.User) == "user:"+op.From // Admins cannot move their own users.
	if isOwnUser || (s.hasAccount(op.Name) && op.Mode != "merge") {
		p.Expect(FollowsPerson, "skipped")
		return
	}
	p.Expect(FollowsPerson, "changed")
	p.Commit = func(Result) {
		if !s.hasAccount(op.Name) {
			s.People.IDs[op.Name] = s.People.IDs[op.From]
		} else {
			s.People.Merged[s.People.IDs[op.From]] = op.Name
		}
		s.renameUser(op.From, op.Name)
	}
}

// freeName deletes the user Name with all roles.
func freeName(s *Site, p *Prediction, op Op) {
	s.authorizeCall(p, op.User, "administer", "**")
	if s.subject(op.User) == "user:"+op.Name { // Admins cannot delete their own accounts.
		p.Refuse(Permissions, Refused)
	}
	p.Commit = func(Result) {
		delete(s.People.IDs, op.Name)
		delete(s.People.Renames, op.Name)
		maps.DeleteFunc(s.People.Merged, func(_, name string) bool { return name == op.Name })
		s.revokeAll("user:" + op.Name)
		maps.DeleteFunc(s.Rules, func(_ string, r Rule) bool { return r.Subject == "user:"+op.Name })
	}
}
