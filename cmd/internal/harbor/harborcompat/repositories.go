package harborcompat

import (
	"cmp"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type repository struct {
	ID          int32  `json:"id"`
	ProjectID   int32  `json:"project_id"`
	Name        string `json:"name"`
	Description string `json:"description,omitempty"`
	Artifacts   int64  `json:"artifact_count"`
	Pulls       int64  `json:"pull_count"`
	Created     string `json:"creation_time"`
	Updated     string `json:"update_time"`
}

var repositoryColumns = columns[meta.RepositoryItem]{
	filters: map[string]func(meta.RepositoryItem, pattern) bool{
		"name": func(it meta.RepositoryItem, p pattern) bool { return p.matchesName(it.Name) },
	},
	orders: map[string]func(a, b meta.RepositoryItem) int{
		"name":          func(a, b meta.RepositoryItem) int { return cmp.Compare(a.Name, b.Name) },
		"creation_time": byRepositoryCreation,
		"update_time":   func(a, b meta.RepositoryItem) int { return cmp.Compare(updateTime(a), updateTime(b)) },
		"pull_count":    func(a, b meta.RepositoryItem) int { return cmp.Compare(a.GetPulls(), b.GetPulls()) },
	},
	defaultOrder: reversed(byRepositoryCreation),
}

func byRepositoryCreation(a, b meta.RepositoryItem) int {
	return cmp.Or(compareStamps(a.GetCreated(), b.GetCreated()), cmp.Compare(a.Name, b.Name))
}

func compareStamps(a, b *metav1.Stamp) int {
	return cmp.Or(cmp.Compare(a.GetWallTime(), b.GetWallTime()), cmp.Compare(a.GetIndex(), b.GetIndex()))
}

func updateTime(it meta.RepositoryItem) int64 {
	return cmp.Or(it.GetLastPush(), it.GetCreated().GetWallTime())
}

func (c *call) listRepositories() error {
	s, err := newSelection(c.query, repositoryColumns)
	if err != nil {
		return err
	}
	if c.project != "" {
		if err := c.checkProjectVisible(c.project); err != nil {
			return err
		}
	}
	if err := c.walkRepositories("", s.add); err != nil {
		return err
	}
	return respondWithPage(c, s, c.describeRepository)
}

// walkRepositories calls each for the caller's repositories whose names contain search. It omits names without a slash, which
// Harbor's routes cannot address.
func (c *call) walkRepositories(search string, each func(meta.RepositoryItem)) error {
	query := meta.Query{Search: search, Size: 1000}
	for range meta.MaxSorted / query.Size {
		page, err := c.view.Browse(c.rights).Repositories(c.project, query)
		if err := cmp.Or(err, c.r.Context().Err()); err != nil {
			return err
		}
		for _, it := range page.Items {
			if strings.Contains(it.Name, "/") {
				each(it)
			}
		}
		if page.Next == "" {
			return nil
		}
		query.Token = page.Next
	}
	return badRequest("more than %d repositories are too many to sort: list those of one project, or use /v2/_catalog", meta.MaxSorted)
}

func (c *call) describeRepository(it meta.RepositoryItem) (repository, error) {
	description, readErr := c.view.Description(it)
	count, err := c.countArtifacts(it)
	return repository{
		ID:          idOf(it.Name),
		ProjectID:   idOf(meta.ProjectOf(it.Name)),
		Name:        it.Name,
		Description: description.GetText(),
		Artifacts:   count,
		Pulls:       it.GetPulls(),
		Created:     formatTime(it.GetCreated().GetWallTime()),
		Updated:     formatTime(updateTime(it)),
	}, cmp.Or(readErr, err)
}

// countArtifacts returns the number of artifacts. Beyond maxWalkedRows it returns the number of manifests, which is an upper
// limit, so that one large repository does not make its project's list fail.
func (c *call) countArtifacts(it meta.RepositoryItem) (count int64, err error) {
	if !c.reserveWalk(it.Repository) {
		return it.GetManifests(), nil
	}
	err = c.walkArtifacts(it.Name, func(meta.ListedManifest) { count++ })
	return count, err
}

type searchResult struct {
	Projects     []project         `json:"project"`
	Repositories []foundRepository `json:"repository"`
}

type foundRepository struct {
	Name      string `json:"repository_name"`
	Project   string `json:"project_name"`
	ProjectID int32  `json:"project_id"`
	Public    bool   `json:"project_public,omitempty"`
	Artifacts int64  `json:"artifact_count,omitempty"`
	Pulls     int64  `json:"pull_count,omitempty"`
}

func (c *call) search() error {
	text := c.query.Get("q")
	projects, repositories := selectAll(projectColumns, maxUnpaged), selectAll(repositoryColumns, maxUnpaged)
	if err := cmp.Or(c.walkProjects(text, projects.add), c.walkRepositories(text, repositories.add)); err != nil {
		return err
	}
	foundProjects, err := convertPage(projects, c.describeProject)
	if err != nil {
		return err
	}
	found, err := convertPage(repositories, func(it meta.RepositoryItem) (foundRepository, error) {
		owner := meta.ProjectOf(it.Name)
		count, err := c.countArtifacts(it)
		return foundRepository{it.Name, owner, idOf(owner), c.isPublic(owner), count, it.GetPulls()}, err
	})
	if err != nil {
		return err
	}
	return respond(c, searchResult{foundProjects, found})
}
