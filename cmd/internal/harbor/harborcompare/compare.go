// Package harborcompare compares a Harbor registry with Pontoon: all tags and manifests, the accounts that can log in, the
// repositories that each account may pull from, push to, delete from and administer, and the logins to other registries.
//
// # Guarantees
//
//   - It changes neither registry.
//   - Harbor's permissions are derived from its API, and Pontoon's are evaluated by a node. Neither uses the import's conversion.
//   - Each LDAP user of Harbor is compared with the groups that a login would have on each side.
//   - An account, remote or cache that cannot be checked is in Report.Unverified.
//   - The requests grow with the number of projects, repositories, remotes and external accounts, and with the pages of each list.
//
// # Non-guarantees
//
//   - Neither side is a snapshot, so concurrent changes may appear as differences.
//   - It compares no layers and no secrets, and ignores quotas, immutable tags and read-only modes. Of policies, it reports only
//     the pulls that Pontoon denies for lack of a scan.
//   - People who never logged in to Harbor are covered only by their groups.
package harborcompare

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// The kinds of differences. Missing means only in Harbor, and extra means only in Pontoon.
const (
	loginRevoked      = "login-revoked"
	loginMissing      = "login-missing"
	permissionMissing = "permission-missing"
	loginDifferent    = "login-different"
	loginExtra        = "login-extra"
	permissionExtra   = "permission-extra"
	scanMissing       = "scan-missing"
	remoteMissing     = "remote-missing"
	remoteDifferent   = "remote-different"
	remoteFailing     = "remote-failing"
	chartsMissing     = "charts-missing"
	cacheDifferent    = "cache-different"
	repositoryMissing = "repository-missing"
	tagMissing        = "tag-missing"
	manifestMissing   = "manifest-missing"
	tagDifferent      = "tag-different"
	repositoryExtra   = "repository-extra"
	tagExtra          = "tag-extra"
	manifestExtra     = "manifest-extra"
	// unverified is not a difference: it marks an item that could not be checked.
	unverified = "unverified"
)

// kindOrder starts with the access that a return to Harbor would restore.
var kindOrder = []string{
	loginRevoked, loginMissing, permissionMissing, loginDifferent, loginExtra, permissionExtra, scanMissing,
	remoteMissing, remoteDifferent, remoteFailing, chartsMissing,
	cacheDifferent, repositoryMissing, tagMissing, manifestMissing, tagDifferent, repositoryExtra, tagExtra, manifestExtra,
}

// maxListed is the number of differences of each kind that a Report lists.
const maxListed = 20_000

// Difference is one difference between the registries.
type Difference struct {
	Kind string `json:"kind"`
	// Name is a subject, a repository, REPOSITORY:TAG or REPOSITORY@DIGEST.
	Name string `json:"name"`
	// HarborName is the name of the account in Harbor, if it has one.
	HarborName string `json:"harborName,omitempty"`
	// Harbor and Pontoon describe each side. They are empty for a side that lacks the item.
	Harbor  string `json:"harbor"`
	Pontoon string `json:"pontoon"`
}

// Report is the result of a comparison.
type Report struct {
	// Accounts, Remotes, Repositories, Tags and Manifests count the compared items of Harbor.
	Accounts     int `json:"accounts"`
	Remotes      int `json:"remotes"`
	Repositories int `json:"repositories"`
	Tags         int `json:"tags"`
	Manifests    int `json:"manifests"`
	// Total and Kinds count all differences, even if Differences is incomplete.
	Total       int            `json:"total"`
	Kinds       map[string]int `json:"kinds"`
	Differences []Difference   `json:"differences"`
	// Unverified are the items that may or may not differ. Their field Pontoon has the reason.
	Unverified []Difference `json:"unverified"`
	// Caches are the projects whose images were not compared, because they are pull-through caches on both sides.
	Caches []string `json:"caches"`
	// NewSecrets are the subjects with a valid secret or token that was created in Pontoon. They are not differences.
	NewSecrets []string `json:"newSecrets"`
}

// Pontoon reads the registry that replaces Harbor. It must be safe for concurrent use.
type Pontoon interface {
	harbor.Resolver
	Accounts(ctx context.Context) (Accounts, error)
	// Remotes returns the remotes that the caller may see.
	Remotes(ctx context.Context) ([]*adminv1.Remote, error)
	// CheckRemote logs in to a remote, and returns the problem, if any. See also ErrNoRemote and ErrDenied.
	CheckRemote(ctx context.Context, name string) (problem string, err error)
	// Repositories returns the names of all repositories, and the patterns of the pull-through caches.
	Repositories(ctx context.Context) (names, caches []string, err error)
	Content(ctx context.Context, repository string) ([]*adminv1.Tag, []*adminv1.Manifest, error)
	// PolicyStatus returns the policy results of all tags and untagged images, or none if the caller may not pull them.
	PolicyStatus(ctx context.Context, repository string) ([]*adminv1.TagVerdict, error)
}

// Accounts are the complete lists of Pontoon's admin API.
type Accounts struct {
	Permissions *adminv1.ListPermissionsResponse
	Imported    []*adminv1.ImportedCredential
	Users       []*adminv1.User
	// Secrets are the secrets of robots and the personal tokens.
	Secrets []*adminv1.Secret
}

// Config configures a comparison.
type Config struct {
	Harbor  *harbor.Client
	Pontoon Pontoon
	// Each of these omits one part of the comparison.
	SkipAccess, SkipRemotes, SkipImages bool
	// ExcludeAccounts are subjects or names in Harbor. ExcludeProjects also excludes the projects' robots.
	ExcludeAccounts, ExcludeProjects, ExcludeRemotes []string
	// Progress is called after each project or repository. It is required.
	Progress func(label string, done, total int64)
}

type comparison struct {
	Config
	projects []harbor.Project
	now      time.Time

	mu     sync.Mutex // guards report, and the results that calls of forEach collect
	report Report
}

// Run compares the registries. It returns an error if it could not read one of them completely.
func Run(ctx context.Context, config Config) (*Report, error) {
	projects, err := config.Harbor.Projects(ctx)
	if err != nil {
		return nil, fmt.Errorf("list Harbor's projects: %w", err)
	}
	c := &comparison{Config: config, now: time.Now()}
	c.report = Report{
		Kinds: map[string]int{}, Differences: []Difference{}, Unverified: []Difference{}, Caches: []string{}, NewSecrets: []string{},
	}
	c.projects = slices.DeleteFunc(projects, func(p harbor.Project) bool { return c.excludes(p.Name) })
	if !c.SkipAccess {
		if err := c.compareAccess(ctx); err != nil {
			return nil, err
		}
	}
	if !c.SkipRemotes {
		if err := c.compareRemotes(ctx); err != nil {
			return nil, err
		}
	}
	if !c.SkipImages {
		if err := c.compareImages(ctx); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(c.report.Differences, compareDifferences)
	slices.SortFunc(c.report.Unverified, compareDifferences)
	return &c.report, nil
}

func compareDifferences(a, b Difference) int {
	return cmp.Or(slices.Index(kindOrder, a.Kind)-slices.Index(kindOrder, b.Kind), cmp.Compare(a.Name, b.Name),
		cmp.Compare(a.HarborName, b.HarborName), cmp.Compare(a.Harbor, b.Harbor), cmp.Compare(a.Pontoon, b.Pontoon))
}

// excludes reports whether a project, repository or pattern belongs to an excluded project.
func (c *comparison) excludes(name string) bool {
	return slices.Contains(c.ExcludeProjects, projectOf(name))
}

func projectOf(name string) string {
	project, _, _ := strings.Cut(name, "/")
	return project
}

func (c *comparison) add(d Difference) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d.Kind == unverified {
		c.report.Unverified = append(c.report.Unverified, d)
		return
	}
	c.report.Total++
	c.report.Kinds[d.Kind]++
	if c.report.Kinds[d.Kind] <= maxListed {
		c.report.Differences = append(c.report.Differences, d)
	}
}

// forEach calls do for the items in parallel, and reports the progress.
func forEach[T any](ctx context.Context, c *comparison, label string, items []T, do func(context.Context, T) error) error {
	var done int64
	return harbor.ForEach(ctx, c.Harbor, items, func(ctx context.Context, item T) error {
		err := do(ctx, item)
		c.mu.Lock()
		defer c.mu.Unlock()
		done++
		c.Progress(label, done, int64(len(items)))
		return err
	})
}
