package harborcompare

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// This file models how Harbor authorizes requests (its packages common/security and common/rbac/project). A test checks the
// pulls and pushes against the tokens that a real Harbor issued.

// The kinds of imported credentials.
const (
	kindPassword  = "password"
	kindRobot     = "robot"
	kindCLISecret = "cli-secret"
)

// account is a user, group or robot of Harbor.
type account struct {
	name, subject string
	// kind is the kind of the credential that Harbor stores for the account, if any.
	kind string
	// inactive is the reason why the account cannot log in, if any.
	inactive string
	expires  time.Time
	// grants do not include the public projects.
	grants grants
	admin  bool
	// unverified is the reason why the account's access cannot be checked completely, if any.
	unverified string

	// The other fields are for users and groups. See identify.
	user  *harbor.User
	group *harbor.Group
	// rejected is the reason why Pontoon does not let the user log in, if any. inDirectory is true if its LDAP login does.
	rejected    string
	inDirectory bool
	// pontoonGroups are the names of the user's LDAP groups in Pontoon. sameName are the DNs of other groups with the group's name.
	pontoonGroups, sameName []string
}

func (a *account) credential() credentialName { return credentialName{a.kind, a.name} }

func (a *account) makeAdmin() {
	a.admin = true
	a.addRole(policy.Everything, harbor.RoleProjectAdmin)
}

var roleActions = map[harbor.Role][]string{
	harbor.RoleProjectAdmin: {pull, push, deleteImages, administer},
	harbor.RoleMaintainer:   {pull, push, deleteImages},
	harbor.RoleDeveloper:    {pull, push},
	harbor.RoleGuest:        {pull},
	harbor.RoleLimitedGuest: {pull},
}

func (a *account) addRole(pattern string, role harbor.Role) {
	for _, action := range roleActions[role] {
		a.grants[grant{action, pattern}] = true
	}
}

func publicGrants(projects []harbor.Project) grants {
	public := grants{}
	for _, p := range projects {
		if p.Has("public") {
			public[grant{pull, policy.ProjectPattern(p.Name)}] = true
		}
	}
	return public
}

// entity identifies a user (u) or group (g), as in harbor.Member.
type entity struct {
	kind string
	id   int64
}

func (c *comparison) readHarborAccounts(ctx context.Context) ([]*account, error) {
	entities := map[entity]*account{}
	if err := c.readUsers(ctx, entities); err != nil {
		return nil, err
	}
	if err := c.readGroups(ctx, entities); err != nil {
		return nil, err
	}
	robots, err := c.Harbor.SystemRobots(ctx)
	if err != nil {
		return nil, err
	}
	err = forEach(ctx, c, "reading the members and robots of projects", c.projects, func(ctx context.Context, p harbor.Project) error {
		members, err := c.Harbor.Members(ctx, p)
		if err != nil {
			return err
		}
		own, err := c.Harbor.Robots(ctx, p)
		c.mu.Lock()
		defer c.mu.Unlock()
		robots = append(robots, own...)
		for _, m := range members {
			if member := entities[entity{m.Type, m.EntityID}]; member != nil { // old versions keep the roles of deleted users
				member.addRole(policy.ProjectPattern(p.Name), m.Role)
			}
		}
		return err
	})
	accounts := slices.Collect(maps.Values(entities))
	for _, r := range robots {
		accounts = append(accounts, c.robotAccount(r))
	}
	return accounts, err
}

func (c *comparison) readUsers(ctx context.Context, entities map[entity]*account) error {
	users, err := c.Harbor.Users(ctx)
	for _, u := range users {
		a := &account{name: u.Name, subject: u.Subject, user: &u, grants: grants{}}
		switch mode := c.Harbor.Settings.AuthMode.Value; {
		case mode == harbor.AuthDatabase, u.ID == 1: // the built-in admin is local in every mode
			a.kind = kindPassword
		case mode == harbor.AuthOIDC:
			a.kind = kindCLISecret
		}
		if u.Admin {
			a.makeAdmin()
		}
		entities[entity{"u", u.ID}] = a
	}
	return err
}

func (c *comparison) readGroups(ctx context.Context, entities map[entity]*account) error {
	var admins harbor.Group
	switch settings := c.Harbor.Settings; settings.AuthMode.Value {
	case harbor.AuthDatabase:
		return nil
	case harbor.AuthLDAP:
		admins.DN = strings.TrimSpace(settings.LDAPAdminGroupDN.Value)
	case harbor.AuthOIDC:
		admins.Name = settings.OIDCAdminGroup.Value
	}
	isAdmins := func(g harbor.Group) bool {
		return (admins.DN != "" && strings.EqualFold(g.DN, admins.DN)) || (admins.Name != "" && g.Name == admins.Name)
	}
	groups, err := c.Harbor.Groups(ctx)
	if isAdmins(admins) && !slices.ContainsFunc(groups, isAdmins) {
		groups = append(groups, admins)
	}
	for _, g := range groups {
		name := cmp.Or(g.DN, g.Name)
		a := &account{name: name, subject: policy.KindGroup + name, group: &g, grants: grants{}}
		if isAdmins(g) {
			a.makeAdmin()
		}
		entities[entity{"g", g.ID}] = a
	}
	return err
}

func (c *comparison) robotAccount(r harbor.Robot) *account {
	a := &account{name: r.Login, subject: r.Subject, kind: kindRobot, grants: grants{}}
	if r.ExpiresAt != -1 {
		a.expires = time.Unix(r.ExpiresAt, 0)
	}
	switch {
	case r.Disabled:
		a.inactive = "disabled"
	case r.ExpiresAt != -1 && !a.expires.After(c.now):
		a.inactive = "expired"
	}
	for _, action := range []string{pull, push, deleteImages} {
		for _, pattern := range robotPatterns(r, action, c.projects) {
			a.grants[grant{action, pattern}] = true
		}
	}
	// Before 2.10, Harbor evaluates a robot's system permissions instead of its permissions in projects.
	hasSystemAccess := slices.ContainsFunc(r.Permissions, func(p harbor.Permission) bool { return p.Kind == "system" && len(p.Access) > 0 })
	switch minor := c.Harbor.System.Minor(); {
	case !hasSystemAccess || len(a.grants) == 0:
	case minor == 0:
		a.unverified = "the robot's permissions depend on Harbor's version, which is unknown"
	case minor < 10:
		clear(a.grants)
	}
	return a
}

// robotPatterns returns the repositories on which a robot may perform an action. A denial overrides any permission.
func robotPatterns(r harbor.Robot, action string, projects []harbor.Project) (patterns []string) {
	const wildcard = "*"
	allowed, denied := map[string]bool{}, map[string]bool{}
	for _, p := range r.Permissions {
		for _, access := range p.Access {
			if p.Kind != "project" || p.Namespace == "" || (access.Resource != "repository" && access.Resource != wildcard) {
				continue
			}
			matches := access.Action == action || access.Action == wildcard
			switch {
			case matches && access.Effect == "deny":
				denied[p.Namespace] = true
			case matches && (access.Effect == "" || access.Effect == "allow"):
				allowed[p.Namespace] = true
			case action == pull && access.Action == push && r.Level == "project": // even if the push is denied
				allowed[p.Namespace] = true
			}
		}
	}
	switch {
	case denied[wildcard]:
		return nil
	case allowed[wildcard] && len(denied) == 0:
		return []string{policy.Everything}
	case allowed[wildcard]:
		clear(allowed)
		for _, p := range projects {
			allowed[p.Name] = true
		}
	}
	for project := range allowed {
		if !denied[project] {
			patterns = append(patterns, policy.ProjectPattern(project))
		}
	}
	return patterns
}
