package harbor

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// builtInAdmin is the ID of the user admin, who is a local user in every authentication mode.
const builtInAdmin = 1

// User is a local user, or a user of an identity provider who has logged in.
type User struct {
	ID    int64  `json:"user_id"`
	Name  string `json:"username"`
	Admin bool   `json:"sysadmin_flag"`
	Email string `json:"email"`
	// Subject is the user's name in Pontoon, unless Client.ResolveUser finds another.
	Subject string `json:"-"`
}

func (u User) id() int64 { return u.ID }

// Users returns all users. That includes the built-in admin, whom Harbor's list omits.
func (c *Client) Users(ctx context.Context) ([]User, error) {
	users, err := List[User](ctx, c, "/users")
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(users, func(u User) bool { return u.ID == builtInAdmin }) {
		users = append(users, User{ID: builtInAdmin, Name: "admin", Admin: true})
	}
	for i, u := range users {
		users[i].Subject = UserSubject(u.Name)
		if c.Settings.AuthMode.Value == AuthOIDC && u.ID != builtInAdmin {
			users[i].Subject = OIDCUserSubject(u.Name, u.Email, c.config.OIDCSuffix)
		}
	}
	return users, nil
}

// Group is a group of an identity provider. Harbor does not store its members.
type Group struct {
	Row
	Name string `json:"group_name"`
	// DN identifies an LDAP group, whose Name is only a label.
	DN   string `json:"ldap_group_dn"`
	Type int    `json:"group_type"`
}

// groupTypes maps an authentication mode to the Type of the groups that its logins match. The other modes have no groups.
var groupTypes = map[string]int{AuthLDAP: 1, "http_auth": 2, AuthOIDC: 3}

// Groups returns the groups of the current authentication mode. Harbor also lists those of a former mode, whose roles have no effect.
func (c *Client) Groups(ctx context.Context) ([]Group, error) {
	groups, err := List[Group](ctx, c, "/usergroups")
	return slices.DeleteFunc(groups, func(g Group) bool { return g.Type != groupTypes[c.Settings.AuthMode.Value] }), err
}

// Role is the role of a project's member.
type Role int

// Harbor's roles.
const (
	RoleProjectAdmin Role = 1
	RoleDeveloper    Role = 2
	RoleGuest        Role = 3
	RoleMaintainer   Role = 4
	RoleLimitedGuest Role = 5
)

// Member is a user or group with a role in a project.
type Member struct {
	Row
	// Type is u for a user and g for a group. EntityID is the ID of the User or Group.
	Type     string `json:"entity_type"`
	EntityID int64  `json:"entity_id"`
	Name     string `json:"entity_name"`
	Role     Role   `json:"role_id"`
}

// Members returns the members of a project.
func (c *Client) Members(ctx context.Context, p Project) ([]Member, error) {
	return List[Member](ctx, c, p.path("/members"))
}

// Robot is a robot account.
type Robot struct {
	Row
	// Login is the name with Harbor's prefix, such as robot$team+ci. Subject is the robot's name in Pontoon.
	Login       string `json:"name"`
	Subject     string `json:"-"`
	Description string `json:"description"`
	// Level is system or project.
	Level    string `json:"level"`
	Disabled bool   `json:"disable"`
	// Editable is false for a legacy robot, from before Harbor 2.2, which has no stored secret.
	Editable bool `json:"editable"`
	// ExpiresAt is in Unix seconds, or -1 for never.
	ExpiresAt   int64        `json:"expires_at"`
	Permissions []Permission `json:"permissions"`
}

// Permission lists a robot's actions in one scope.
type Permission struct {
	// Kind is project or system. Namespace is the name of a project, or * for all projects.
	Kind      string   `json:"kind"`
	Namespace string   `json:"namespace"`
	Access    []Access `json:"access"`
}

// Access is an action on a kind of resource, such as pull on repository. Effect is deny, or else the action is allowed.
type Access struct {
	Resource string `json:"resource"`
	Action   string `json:"action"`
	Effect   string `json:"effect"`
}

// SystemRobots returns the robots that belong to no project.
func (c *Client) SystemRobots(ctx context.Context) ([]Robot, error) { return c.robots(ctx, "", "") }

// Robots returns the robots of a project.
func (c *Client) Robots(ctx context.Context, p Project) ([]Robot, error) {
	return c.robots(ctx, p.Name, fmt.Sprintf("?q=Level%%3Dproject%%2CProjectID%%3D%d", p.ID))
}

func (c *Client) robots(ctx context.Context, project, query string) ([]Robot, error) {
	robots, err := List[Robot](ctx, c, "/robots"+query)
	for i, robot := range robots {
		name := robot.Login
		if robot.Editable {
			name = strings.TrimPrefix(name, c.Settings.RobotPrefix.Value)
		}
		robots[i].Subject = RobotSubject(project, name)
	}
	return robots, err
}
