package model

import (
	"maps"
	"slices"
	"strings"
)

// Permissions also covers that a denial is the same whether or not the repository exists, because no other outcome is then tolerated.
const Permissions Invariant = "a request needs a permission, and permission changes apply at once"

// roles is the table of admin/rbac.md.
var roles = map[string][]string{
	"viewer":     {"list", "pull"},
	"developer":  {"list", "pull", "push"},
	"maintainer": {"list", "pull", "push", "delete", "pin"},
	"admin":      {"list", "pull", "push", "delete", "pin", "review", "administer"},
	"auditor":    {"list", "review"},
	"pinner":     {"list", "pin"},
}

func accessFeature() Feature {
	return Feature{
		Name: "access", Always: true,
		Setup: func(g *Gen) (ops []Op) {
			for _, project := range Projects {
				ops = append(ops, Op{Kind: "create-project", User: Operator, Project: project})
			}
			return append(ops,
				Op{Kind: "set-member", User: Operator, Project: "team", Subject: "user:ann", Role: "admin"},
				Op{Kind: "set-member", User: Operator, Project: g.project(), Subject: "user:ben", Role: "developer"})
		},
		Kinds: []Kind{
			{Name: "create-project", Weight: 1, Predict: createProject, Generate: func(g *Gen) Op {
				return Op{User: pick(g, Users...), Project: g.project()}
			}},
			{Name: "delete-project", Weight: 1, Predict: deleteProject, Generate: inProject},
			{Name: "set-visibility", Weight: 1, Predict: setVisibility, Generate: func(g *Gen) Op {
				return Op{Project: g.project(), Mode: pick(g, "public", "private")}
			}},
			{Name: "set-member", Weight: 3, Predict: changeMember, Generate: func(g *Gen) Op {
				return Op{Project: g.project(), Subject: g.subject(), Role: pick(g, g.role(), g.role(), "")}
			}},
			{Name: "set-rule", Weight: 2, Predict: setRule, Generate: generateRule},
			{Name: "add-project-rule", Weight: 1, Predict: addProjectRule, Generate: inProject},
			reportKind(),
			{Name: "list-permissions", Read: true, Predict: listPermissions},
		},
		Probes: func(s *Site) (ops []Op) {
			for _, user := range s.users() {
				for _, repo := range Repos {
					ops = append(ops, Op{Kind: "list-permissions", User: user, Repo: repo})
				}
			}
			return ops
		},
	}
}

func inProject(g *Gen) Op { return Op{Project: g.project()} }

func (g *Gen) subject() string { return pick(g, "user:ann", "user:ben", "user:ben", "everybody") }

func (g *Gen) role() string {
	return pick(g, "admin", "maintainer", "developer", pick(g, keys(roles)...))
}

func generateRule(g *Gen) Op {
	op := Op{
		User: Operator, Name: pick(g, "first", "second"), Subject: g.subject(), Role: pick(g, g.role(), g.role(), ""), Repo: g.pattern(),
	}
	switch op.Role {
	case "developer", "maintainer":
		op.Tag = pick(g, "", "v*", "dev")
	case "viewer":
		op.Subject = pick(g, op.Subject, Anonymous)
	}
	return op
}

func (s *Site) users() []string { return slices.Concat(Users, keys(s.Secrets)) }

// subject returns the subject that a user or secret logs in as, or "" if the login is invalid.
func (s *Site) subject(user string) string {
	subject, secret := "user:"+user, s.Secrets[user]
	switch {
	case user == Anonymous:
		return Anonymous
	case secret != nil && s.valid(secret):
		subject = secret.Subject
	case !slices.Contains(Users, user):
		return ""
	}
	if s.Disabled[subject] != "" {
		return ""
	}
	return subject
}

func (r Rule) grants(subject, verb, repo, tag string) bool {
	applies := r.Subject == subject || r.Subject == Anonymous || (r.Subject == "everybody" && subject != Anonymous)
	coversTag := tag == "" || r.Tags == "" || match(r.Tags, tag)
	return applies && coversTag && match(r.Repos, repo) && slices.Contains(roles[r.Role], verb)
}

// can reports whether a user has a permission on a repository, or on all repositories of a pattern.
func (s *Site) can(user, verb, repo string) bool { return s.canOnTag(user, verb, repo, "") }

func (s *Site) canOnTag(user, verb, repo, tag string) bool {
	subject := s.subject(user)
	grants := func(role, repos string) bool { return match(repos, repo) && slices.Contains(roles[role], verb) }
	secret := s.Secrets[user]
	limited := secret != nil && secret.Role != "" && !grants(secret.Role, secret.Repos)
	byAlias := s.Aliases[s.requested] == repo && (verb == "pull" || verb == "pin")
	if limited && byAlias {
		limited = !match(secret.Repos, s.requested) || !slices.Contains(roles[secret.Role], verb)
	}
	if subject == "" {
		return false
	}
	if limited {
		subject = Anonymous
	}
	for _, r := range s.Rules {
		if r.grants(subject, verb, repo, tag) {
			return true
		}
	}
	robot := strings.TrimPrefix(subject, "robot:")
	return subject == "user:"+Operator || grants(s.Robots[robot], projectOf(robot)+"/**")
}

// login predicts an error unless the user has a valid login.
func (s *Site) login(p *Prediction, user string) bool {
	switch s.subject(user) {
	case "":
		p.Refuse(Revocation, Unauthenticated)
	case Anonymous:
		p.Refuse(Permissions, Unauthenticated)
	default:
		return true
	}
	return false
}

// authorize predicts an error unless the user has the permission.
func (s *Site) authorize(p *Prediction, user, verb, repo string) bool {
	allowed := s.can(user, verb, repo)
	if !allowed && s.login(p, user) {
		p.Refuse(Permissions, Refused)
	}
	return allowed
}

// authorizeCall is like authorize for the admin API, which always needs a login.
func (s *Site) authorizeCall(p *Prediction, user, verb, repo string) bool {
	return s.login(p, user) && s.authorize(p, user, verb, repo)
}

// administer authorizes a change of a project's settings.
func (s *Site) administer(p *Prediction, user, project string) bool {
	if !s.authorizeCall(p, user, "administer", project+"/**") {
		return false
	}
	if !s.Projects[project] && len(s.reposOf(project)) == 0 {
		p.Tolerate(NotFound) // the manual does not list the settings that make a project exist
	}
	return true
}

// scope returns the widest pattern around a repository or pattern that the user administers.
func (s *Site) scope(user, repo string) string {
	for _, pattern := range []string{"**", projectOf(repo) + "/**"} {
		if s.can(user, "administer", pattern) {
			return pattern
		}
	}
	return repo
}

func listPermissions(s *Site, p *Prediction, op Op) {
	if !s.login(p, op.User) {
		return
	}
	p.Expect(Permissions, filter(roles["admin"], func(verb string) bool { return s.can(op.User, verb, op.Repo) })...)
}

// setRule replaces the rule Name of the operator's file, or deletes it if Role is empty.
func setRule(s *Site, p *Prediction, op Op) {
	p.Commit = func(Result) {
		maps.DeleteFunc(s.Rules, func(_ string, r Rule) bool { return r.TakenOver })
		s.Rules[op.Name] = Rule{Subject: op.Subject, Role: op.Role, Repos: op.Repo, Tags: op.Tag}
		if op.Role == "" {
			delete(s.Rules, op.Name)
		}
	}
}

// addProjectRule makes ben a pinner of Project in a project admin's file. The rule survives the operator's files, which omit it.
// The driver does nothing for a registry-wide admin, whose file would take the rule over.
func addProjectRule(s *Site, p *Prediction, op Op) {
	if s.authorizeCall(p, op.User, "administer", op.Project+"/**") && !s.can(op.User, "administer", "**") {
		p.Commit = func(Result) {
			name := "own-" + op.Project
			s.Rules[name] = Rule{Subject: "user:ben", Role: "pinner", Repos: op.Project + "/**", TakenOver: s.Rules[name].TakenOver}
		}
	} else if _, exists := s.Rules["own-"+op.Project]; exists {
		p.Tolerate(OK) // an unchanged file needs no permission
	}
}

// changeMember gives Subject a role in Project, or removes it if Role is empty.
func changeMember(s *Site, p *Prediction, op Op) {
	if s.administer(p, op.User, op.Project) && op.Role == "" && s.Rules[op.Project+" "+op.Subject].Role == "" {
		p.Refuse(Absent, NotFound)
	}
	p.Commit = func(Result) { s.setMember(op.Project, op.Subject, op.Role) }
}

func (s *Site) setMember(project, subject, role string) {
	key := project + " " + subject
	switch role {
	case s.Rules[key].Role:
	case "":
		delete(s.Rules, key)
	default:
		s.Projects[project] = true
		s.Rules[key] = Rule{Subject: subject, Role: role, Repos: project + "/**", Member: true, Since: s.world.Now}
	}
}

func setVisibility(s *Site, p *Prediction, op Op) {
	s.administer(p, op.User, op.Project)
	p.Commit = func(Result) {
		s.Projects[op.Project] = true
		s.setMember(op.Project, Anonymous, map[string]string{"public": "viewer"}[op.Mode])
	}
}

func createProject(s *Site, p *Prediction, op Op) {
	if s.authorizeCall(p, op.User, "administer", "**") && s.Projects[op.Project] {
		p.Refuse(Absent, Refused)
	}
	p.Commit = func(Result) {
		if !s.projectInUse(op.Project) {
			s.forgetEndedAliases(op.Project)
		}
		s.setMember(op.Project, s.subject(op.User), "admin")
	}
}

func deleteProject(s *Site, p *Prediction, op Op) {
	if !s.administer(p, op.User, op.Project) {
		return
	}
	if len(s.reposOf(op.Project)) > 0 || s.hasTrash(op.Project) {
		p.Refuse(Durable, Refused)
	}
	for _, f := range s.world.features {
		if f.Reserved != nil && f.Reserved(s, op.Project) && !s.can(op.User, "administer", "**") {
			p.Refuse(OperatorSettings, Refused)
		}
	}
	p.Commit = func(Result) {
		defer s.followProtections(op.User, maps.Clone(s.Protections))
		delete(s.Projects, op.Project)
		maps.DeleteFunc(s.Rules, func(_ string, r Rule) bool { return projectOf(r.Repos) == op.Project })
		for _, f := range s.world.features {
			if f.DeleteProject != nil {
				f.DeleteProject(s, op.Project)
			}
		}
	}
}
