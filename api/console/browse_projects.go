package console

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// projectsFound is the maximum number of projects in search results.
const projectsFound = 12

// projectsPage is the start page. It lists projects, or search results from all projects.
type projectsPage struct {
	Search   searchBox
	Sort     sorting
	Projects []*adminv1.Project
	Pager    pager
	// Results is nil without a search.
	Results   *repositoryList
	Advice    imageAdvice
	MayCreate bool
	// MayMeasure is false for an anonymous visitor.
	MayMeasure bool
	Sources    map[string]source
}

func (c *Console) projects(v *visit) error {
	page := projectsPage{Search: v.search("look.search.all", "order"), Sort: sortingOf(v, adminv1.Order_ORDER_UNSPECIFIED)}
	req := &adminv1.ListProjectsRequest{PageSize: listRows, PageToken: v.query("page"), Order: page.Sort.order}
	if v.query("q") != "" {
		page.Results = c.repositories(v, "")
		req = &adminv1.ListProjectsRequest{PageSize: projectsFound, Search: page.Results.Query.Name, Description: v.searchedWords()}
	}
	res, err := invoke(v, c.api.Browse.ListProjects, req)
	if err != nil {
		return err
	}
	page.Projects, page.Pager = res.GetProjects(), pagerOf(v, res.GetPreviousPageToken(), res.GetNextPageToken())
	if len(page.Projects) == 0 && page.Results == nil && v.user.CanLogIn && v.user.Name == "" {
		return v.redirect(v.loginLink())
	}
	page.MayCreate, page.MayMeasure = c.projectOptions(v).GetMayCreate(), !v.user.anonymous()
	if len(page.Projects) == 0 {
		freezes, _ := c.coveringFreezes(v, policy.Everything) // an error only affects the advice
		page.Advice = c.imageAdvice(v, policy.Everything, "PROJECT/NAME", len(freezes) > 0)
	}
	if page.Results == nil {
		page.Sources = sourcesByName(v, projectKind, page.Projects)
	}
	return v.render("browse_projects", page)
}

// HasQuotas reports whether any listed project has a quota.
func (p projectsPage) HasQuotas() bool {
	return slices.ContainsFunc(p.Projects, func(p *adminv1.Project) bool { return p.GetQuota().GetQuota() != nil })
}

// SizeOf returns projectSize.
func (projectsPage) SizeOf(p *adminv1.Project) int64 { return projectSize(p) }

// PercentUsed returns the used share of a quota in bytes, rounded down.
func (projectsPage) PercentUsed(q *adminv1.ProjectQuota) int {
	return int(100 * float64(q.GetUsed()) / float64(q.GetQuota().GetBytes()))
}

// projectSize returns the size that the quota counts. For a visitor who may list only a part of the project, it returns
// the sum of those repositories.
func projectSize(p *adminv1.Project) int64 {
	if p.GetQuota() != nil {
		return p.GetQuota().GetUsed()
	}
	return p.GetBytes()
}

// imageAdvice says how to add an image to an empty page. At most one of the commands is set.
type imageAdvice struct {
	// Cache is true in a pull-through cache.
	Cache      bool
	Push, Pull string
	// NeedsRole is true if only the lack of a permission prevents a push.
	NeedsRole bool
}

// Key returns the key of the advice's text, whose argument is the command.
func (a imageAdvice) Key() string {
	switch {
	case a.Push != "":
		return "look.none.push_help"
	case a.Pull != "":
		return "look.none.pull_help"
	case a.NeedsRole:
		return "look.none.role_help"
	}
	return "look.none.closed_help"
}

// Command returns the suggested command, or "" if no image can be added.
func (a imageAdvice) Command() string { return cmp.Or(a.Push, a.Pull) }

// imageAdvice returns the advice for a repository or pattern. example is the repository in the suggested command.
func (c *Console) imageAdvice(v *visit, repositories, example string, frozen bool) imageAdvice {
	// After an error, the advice is to push.
	res, err := invoke(v, c.api.Access.ListVerbs, &adminv1.ListVerbsRequest{Repositories: repositories})
	host, _ := c.registry(v)
	image := suggest.ShellWord(host + "/" + example + ":TAG")
	switch {
	case frozen || res.GetReadOnly():
		return imageAdvice{Cache: res.GetProxied()}
	case res.GetProxied():
		return imageAdvice{Cache: true, Pull: "docker pull " + image}
	case err == nil && !verbs(res.GetVerbs()).Has("push"):
		return imageAdvice{NeedsRole: true}
	}
	return imageAdvice{Push: "docker push " + image}
}

type projectPage struct {
	*adminv1.Project
	At            place
	Size          int64
	Search        searchBox
	List          *repositoryList
	Freezes       []*adminv1.Freeze
	FreezeProblem *problem
	Advice        imageAdvice
	Charts        *charts
	MayMeasure    bool
}

func (c *Console) project(v *visit) error {
	name := v.r.PathValue("project")
	at, err := c.projectPlace(v, name, "")
	if _, missing := errors.AsType[missingProjectError](err); missing {
		return renderMissing(v, "look.missing.project", name)
	} else if err != nil {
		return err
	}
	page := projectPage{
		Project: at.Project, At: at, Size: projectSize(at.Project), Search: v.search("look.search.repositories", "order"),
		List: c.repositories(v, name), MayMeasure: !v.user.anonymous(),
	}
	page.Freezes, page.FreezeProblem = c.coveringFreezes(v, at.Pattern())
	page.Advice = c.imageAdvice(v, at.Pattern(), name+"/NAME", len(page.Freezes) > 0)
	if page.GetQuota() != nil { // set only if the visitor may list the whole project
		page.Charts = c.charts(v, name)
	}
	return v.render("browse_project", page)
}

// HasBareNames reports whether this is the project of names without a slash, which Pattern does not match.
func (at place) HasBareNames() bool { return at.Name() == meta.ProjectOf("") }

// PatternMatchesNothing reports whether At.Pattern is known to match none of the project's repositories, so that forms would have no
// effect.
func (p projectPage) PatternMatchesNothing() bool {
	rows := p.List.Rows
	hasSlash := func(r repositoryRow) bool { return strings.Contains(r.GetName(), "/") }
	return len(rows) > 0 && int64(len(rows)) == p.GetRepositories() && !slices.ContainsFunc(rows, hasSlash)
}

// repositoryList is one page of repositories.
type repositoryList struct {
	Query   searchQuery
	Sort    sorting
	Rows    []repositoryRow
	Pager   pager
	Problem *problem
	// Image is the URL of the image if the search is a complete name with a reference.
	Image string
	// Incomplete is true if the search did not cover all names.
	Incomplete bool
}

type repositoryRow struct {
	*adminv1.Repository
	URL string
}

// repositories lists the repositories of a project, or of all projects if project is empty.
func (c *Console) repositories(v *visit, project string) *repositoryList {
	host, _ := c.registry(v)
	list := &repositoryList{Query: parseSearch(v.query("q"), host), Sort: sortingOf(v, adminv1.Order_ORDER_UNSPECIFIED)}
	req := &adminv1.ListRepositoriesRequest{
		Project:     project,
		Search:      list.Query.Name,
		Description: v.searchedWords(),
		Order:       list.Sort.order,
		PageSize:    listRows,
		PageToken:   v.query("page"),
	}
	res, err := invoke(v, c.api.Repository.ListRepositories, req)
	if shorter, ok := list.Query.withoutHost(); ok && err == nil && len(res.GetRepositories()) == 0 && !res.GetUnfinished() {
		list.Query, req.Search = shorter, shorter.Name
		res, err = invoke(v, c.api.Repository.ListRepositories, req)
	}
	for _, r := range res.GetRepositories() {
		if r.GetName() == list.Query.Name && list.Query.Reference != "" {
			list.Image = repositoryName(r.GetName()).ImageURL(list.Query.Reference)
		}
		list.Rows = append(list.Rows, repositoryRow{r, link(repositoryName(r.GetName()).URL(), "q", list.Query.Reference)})
	}
	list.Pager, list.Incomplete = pagerOf(v, res.GetPreviousPageToken(), res.GetNextPageToken()), res.GetUnfinished()
	list.Problem = v.problem(err)
	return list
}
