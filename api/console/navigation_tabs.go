package console

import (
	"net/http"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	projectsPath = home + "projects/"
	adminPath    = home + "admin"
)

// tab is a page of a project or of the administration area.
type tab struct {
	// Path is the last element of the URL, and Key the translation key of the name.
	Path, Key string
	// Needs is the permission without which the tab is not offered.
	Needs policy.Verb
}

var (
	projectTabs = []tab{
		{"", "tab.repositories", ""},
		{"access", "own.title", ""},
		{"members", "tab.members", policy.Review},
		{"robots", "nav.robots", policy.Review},
		{"policies", "tab.policies", policy.Review},
		{"retention", "tab.retention", policy.Review},
		{"webhooks", "tab.webhooks", policy.Administer},
		{"replication", "tab.replication", policy.Administer},
		{"audit", "tab.audit", policy.Review},
		{"settings", "tab.settings", policy.Administer},
	}
	adminTabs = []tab{
		{"users", "tab.users", policy.Review},
		{"access", "tab.access", policy.Review},
		{"remotes", "tab.remotes", policy.Administer},
		{"caches", "tab.caches", policy.Review},
		{"replication", "tab.replication", policy.Administer},
		{"agents", "tab.agents", policy.Review},
		{"quotas", "tab.quotas", policy.Review},
		{"gc", "tab.gc", policy.Review},
		{"backups", "tab.backups", policy.Review},
		{"audit", "tab.audit", policy.Review},
	}
)

// place is the position of a page in the navigation: a tab, or a page below a tab.
type place struct {
	// Project is nil in the administration area.
	Project *adminv1.Project
	// Permissions are the visitor's permissions on the whole project, or on the whole registry.
	Permissions verbs
	// Tab is the current tab, and URL is the URL of its first page.
	Tab  tab
	URL  string
	Tabs []navItem
	// below is true for a page below the tab's first page.
	below bool
}

// Name returns the name of the project, or "" in the administration area.
func (at place) Name() string { return at.Project.GetName() }

// Pattern matches the repositories of the project, or of the whole registry.
func (at place) Pattern() string {
	if at.Project == nil {
		return policy.Everything
	}
	return at.Name() + "/**"
}

// IsTab reports whether the page is the first page of a tab.
func (at place) IsTab() bool { return at.URL != "" && !at.below }

// readOnly reports whether the visitor lacks the permission to change settings here.
func (at place) readOnly() bool { return !at.Permissions.Has(string(policy.Administer)) }

// link returns the URL of a page below the tab, with the given name and value pairs as its query.
func (at place) link(path string, pairs ...string) string { return link(at.URL+"/"+path, pairs...) }

// projectTab registers a page of every project. The path is that of a tab, such as "members", or of a page below it,
// such as "members/add".
func (c *Console) projectTab(path string, build pageBuilder) {
	locate := func(v *visit) (place, error) { return c.projectPlace(v, v.r.PathValue("project"), path) }
	c.pageAt(projectsPath+"{project}/"+path, locate, build)
}

// adminTab is like projectTab for the administration area.
func (c *Console) adminTab(path string, build pageBuilder) {
	c.pageAt(adminPath+"/"+path, func(v *visit) (place, error) {
		res, err := invoke(v, c.api.Access.ListVerbs, &adminv1.ListVerbsRequest{Repositories: policy.Everything})
		at := place{Permissions: res.GetVerbs()}
		if err == nil && !at.Permissions.Has(string(policy.Review)) {
			err = newConsoleError(http.StatusForbidden, "frame.admins")
			if v.user.anonymous() {
				err = newConsoleError(http.StatusUnauthorized, "frame.admins")
			}
		}
		return at.among(adminTabs, adminPath, path), err
	}, build)
}

// missingProjectError is the name of a project that does not exist or that the visitor cannot see.
type missingProjectError string

func (e missingProjectError) Error() string { return "project " + string(e) + " does not exist" }

// projectPlace looks up a project. It returns a missingProjectError if the visitor cannot see the project.
func (c *Console) projectPlace(v *visit, name, path string) (place, error) {
	if strings.Contains(name, "/") || meta.ParseRepository(name) != nil {
		return place{}, missingProjectError(name)
	}
	res, err := invoke(v, c.api.Browse.ListProjects, &adminv1.ListProjectsRequest{Name: name})
	if err != nil {
		return place{}, err
	}
	if len(res.GetProjects()) == 0 {
		return place{}, missingProjectError(name)
	}
	at := place{Project: res.GetProjects()[0], Permissions: res.GetProjects()[0].GetVerbs()}
	return at.among(projectTabs, projectsPath+name, path), nil
}

// among completes at with the tabs under the URL base, of which path selects one.
func (at place) among(tabs []tab, base, path string) place {
	path, _, at.below = strings.Cut(path, "/")
	for _, t := range tabs {
		href := strings.TrimSuffix(base+"/"+t.Path, "/")
		if t.Path == path {
			at.Tab, at.URL = t, href
		}
		if t.Needs == "" || at.Permissions.Has(string(t.Needs)) {
			at.Tabs = append(at.Tabs, navItem{Key: t.Key, Href: href, Current: t.Path == path})
		}
	}
	return at
}
