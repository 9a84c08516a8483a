package harborcompat

import (
	"cmp"
	"strconv"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

type project struct {
	ID           int32           `json:"project_id"`
	Name         string          `json:"name"`
	Repositories int64           `json:"repo_count"`
	Metadata     projectMetadata `json:"metadata"`
	Created      string          `json:"creation_time"`
	Updated      string          `json:"update_time"`
}

type projectMetadata struct {
	Public bool `json:"public,string"`
}

var projectColumns = columns[meta.Project]{
	filters: map[string]func(meta.Project, pattern) bool{
		"name": func(it meta.Project, p pattern) bool { return p.matchesName(it.Name) },
	},
	orders: map[string]func(a, b meta.Project) int{
		"name":          byProjectName,
		"creation_time": func(a, b meta.Project) int { return compareStamps(a.GetCreated(), b.GetCreated()) },
	},
	defaultOrder: byProjectName,
}

func byProjectName(a, b meta.Project) int { return cmp.Compare(a.Name, b.Name) }

func (c *call) listProjects() error {
	s, err := newSelection(c.query, projectColumns)
	if err != nil {
		return err
	}
	if public := c.query.Get("public"); public != "" {
		s.filters = append(s.filters, func(it meta.Project) bool { return strconv.FormatBool(c.isPublic(it.Name)) == public })
	}
	if err := c.walkProjects(c.query.Get("name"), s.add); err != nil {
		return err
	}
	return respondWithPage(c, s, c.describeProject)
}

// walkProjects calls each for the caller's projects whose names contain search.
func (c *call) walkProjects(search string, each func(meta.Project)) error {
	page, err := c.view.Browse(c.rights).Projects("", meta.Query{Search: search, Size: meta.MaxSearched})
	for _, it := range page.Items {
		each(it)
	}
	return err
}

func (c *call) describeProject(it meta.Project) (project, error) {
	return project{
		ID:           idOf(it.Name),
		Name:         it.Name,
		Repositories: it.GetRepositories(),
		Metadata:     projectMetadata{Public: c.isPublic(it.Name)},
		Created:      formatTime(it.GetCreated().GetWallTime()),
		Updated:      formatTime(cmp.Or(it.GetLastPush(), it.GetCreated().GetWallTime())),
	}, nil
}

func (c *call) isPublic(name string) bool {
	anonymous := c.view.Access().Rules().For(policy.Identity{Subject: policy.Anonymous}, nil)
	return anonymous.Allows(policy.Pull, policy.ProjectPattern(name))
}

func (c *call) headProject() error {
	name := c.query.Get("project_name")
	if err := checkProjectName(name); err != nil {
		return err
	}
	return c.checkProjectVisible(name)
}

// checkProjectVisible returns nil if the project is in the caller's list. A caller who may not list a project gets the same
// error whether or not the project exists.
func (c *call) checkProjectVisible(name string) error {
	page, err := c.view.Browse(c.rights).Projects(name, meta.Query{Size: 1})
	if err != nil {
		return err
	}
	if len(page.Items) > 0 && (page.Items[0].GetRepositories() > 0 || c.view.Access().Rules().Project(name) != nil) {
		return nil
	}
	denial := c.view.Access().Judge(c.identity, policy.Access{Repository: policy.ProjectPattern(name), Verb: policy.List})
	return cmp.Or[error](denial, notFound("project %s not found", name))
}
