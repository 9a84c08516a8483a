package harbor

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"
)

// Project is a Harbor project.
type Project struct {
	ID   int64  `json:"project_id"`
	Name string `json:"name"`
	// RegistryID is the upstream Registry of a proxy cache, or 0.
	RegistryID   int64 `json:"registry_id"`
	Repositories int64 `json:"repo_count"`
	// Charts counts the Helm charts in ChartMuseum, which Harbor had up to 2.7.
	Charts int `json:"chart_count"`
	// Metadata holds the project's settings, such as public and prevent_vul.
	Metadata  map[string]string `json:"metadata"`
	Allowlist Allowlist         `json:"cve_allowlist"`
}

func (p Project) id() int64 { return p.ID }

// path uses the ID, because Harbor takes a name of only digits for an ID.
func (p Project) path(rest string) string { return fmt.Sprintf("/projects/%d%s", p.ID, rest) }

// Has reports whether a setting, such as public, is enabled.
func (p Project) Has(key string) bool {
	return strings.EqualFold(p.Metadata[key], "true") || p.Metadata[key] == "1"
}

// Projects returns all projects.
func (c *Client) Projects(ctx context.Context) ([]Project, error) {
	return List[Project](ctx, c, "/projects")
}

// Repository is a repository. Its name starts with the project.
type Repository struct {
	Row
	Name        string `json:"name"`
	Description string `json:"description"`
}

// Repositories returns the repositories of a project.
func (c *Client) Repositories(ctx context.Context, p Project) ([]Repository, error) {
	return List[Repository](ctx, c, "/projects/"+url.PathEscape(p.Name)+"/repositories?sort=repository_id")
}

// Artifact is a manifest with its tags.
type Artifact struct {
	Row
	Digest string `json:"digest"`
	// Type is IMAGE, CHART or another kind of artifact.
	Type       string    `json:"type"`
	Pushed     time.Time `json:"push_time"`
	Pulled     time.Time `json:"pull_time"`
	Tags       []Tag     `json:"tags"`
	References []struct {
		Child string `json:"child_digest"`
	} `json:"references"`
	// Accessories are signatures and SBOMs.
	Accessories []struct {
		Digest string `json:"digest"`
	} `json:"accessories"`
}

// Tag is a tag of an artifact.
type Tag struct {
	Name      string    `json:"name"`
	Pushed    time.Time `json:"push_time"`
	Pulled    time.Time `json:"pull_time"`
	Immutable bool      `json:"immutable"`
}

func artifactsPath(repository string) string {
	project, name, _ := strings.Cut(repository, "/")
	return "/projects/" + url.PathEscape(project) + "/repositories/" + url.PathEscape(url.PathEscape(name)) + "/artifacts"
}

const artifactDetails = "?with_tag=true&with_immutable_status=true&with_accessory=true"

// Artifacts returns the artifacts of a repository, except for accessories and the untagged children of indexes.
func (c *Client) Artifacts(ctx context.Context, repository string) ([]Artifact, error) {
	return listOnce[Artifact](ctx, c, artifactsPath(repository)+artifactDetails+"&sort=id")
}

// Artifact looks up a tag or digest.
func (c *Client) Artifact(ctx context.Context, repository, reference string) (Artifact, error) {
	return Get[Artifact](ctx, c, artifactsPath(repository)+"/"+url.PathEscape(reference)+artifactDetails)
}
