package config

import "github.com/pontoon-registry/pontoon/meta/policy"

// ProjectsConfig holds the projects section.
type ProjectsConfig struct {
	// Creators lists the users who may create projects, in addition to registry-wide admins.
	Creators []string
	// Personal gives each user a project at their next login.
	Personal bool
	// ForbidPublic forbids all access without a login, and ForbidAnonymousPush forbids pushes and deletions without a login.
	ForbidPublic, ForbidAnonymousPush bool
}

func projectsKeys(c *Config) []key {
	return []key{
		{
			path: "projects.creators",
			into: list{&c.Projects.Creators, func(s string) string {
				if policy.CheckCreator(s) != nil {
					return "everybody, user:NAME, group:NAME or login:SOURCE"
				}
				return ""
			}},
			doc: "Users who may create projects in addition to registry-wide admins: everybody, group:NAME, user:NAME or login:SOURCE. " +
				"The creator becomes the project's admin.",
		},
		{path: "projects.personal", into: flag{&c.Projects.Personal}, def: "false",
			doc: "Gives each user a private project, named after the user, at their next login."},
		{path: "projects.forbidpublic", into: flag{&c.Projects.ForbidPublic}, def: "false",
			doc: "Forbids public projects and all access rules for anonymous. Existing ones grant nothing. Has no effect without auth."},
		{path: "projects.forbidanonymouspush", into: flag{&c.Projects.ForbidAnonymousPush}, def: "false",
			doc: "Forbids access rules that let anonymous push or delete. Existing ones allow only pulls. Has no effect without auth."},
	}
}
