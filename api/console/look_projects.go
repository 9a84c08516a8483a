package console

import (
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// projectsFound is how many projects a search names above the repositories.
const projectsFound = 12

// projectsPage is the start page: the projects, or what a search finds in all of them.
type projectsPage struct {
	Search   searchBox
	Sort     sorting
	Projects []*adminv1.Project
	Pager    pager
	// Found is nil without a search.
	Found *repositoryList
	Push  string
}

func (c *Console) projects(v *visit) error {
	page := projectsPage{Search: v.search("look.search.all", "order"), Sort: sortingOf(v, adminv1.Order_ORDER_UNSPECIFIED)}
	req := &adminv1.ListProjectsRequest{PageSize: listRows, PageToken: v.query("page"), Order: page.Sort.order}
	if v.query("q") != "" {
		page.Found = c.repositories(v, "")
		req = &adminv1.ListProjectsRequest{PageSize: projectsFound, Search: page.Found.Sought.Name}
	}
	res, err := ask(v, c.calls.Browse.ListProjects, req)
	if err != nil {
		return err
	}
	page.Projects, page.Pager = res.GetProjects(), pagerOf(v, res.GetPreviousPageToken(), res.GetNextPageToken())
	if len(page.Projects) == 0 && page.Found == nil && v.who.CanLogIn && v.who.Name == "" {
		return v.redirect(v.loginLink())
	}
	page.Push = c.pushCommand(v, "PROJECT/NAME")
	return v.render("projects", page)
}

// HasQuotas says whether a column for them would have something in it.
func (p projectsPage) HasQuotas() bool {
	return slices.ContainsFunc(p.Projects, func(p *adminv1.Project) bool { return p.GetQuota().GetQuota() != nil })
}

// pushCommand is what an empty page suggests.
func (c *Console) pushCommand(v *visit, repository string) string {
	host, _ := c.registry(v)
	return "docker push " + suggest.ShellWord(host+"/"+repository+":TAG")
}

type projectPage struct {
	*adminv1.Project
	// Pattern names its repositories in links.
	Pattern       string
	May           verbs
	Search        searchBox
	List          *repositoryList
	Freezes       []*adminv1.Freeze
	FreezeProblem *problem
	Push          string
	Charts        *charts
}

func (c *Console) project(v *visit) error {
	name := v.r.PathValue("project")
	if strings.Contains(name, "/") || meta.ParseRepository(name) != nil {
		return missing(v, "look.missing.project", name)
	}
	res, err := ask(v, c.calls.Browse.ListProjects, &adminv1.ListProjectsRequest{Name: name})
	if err != nil {
		return err
	}
	if len(res.GetProjects()) == 0 {
		return missing(v, "look.missing.project", name)
	}
	project := res.GetProjects()[0]
	page := projectPage{
		Project: project, Pattern: name + "/**", May: project.GetVerbs(), Search: v.search("look.search.repositories", "order"),
		List: c.repositories(v, name), Push: c.pushCommand(v, name+"/NAME"),
	}
	page.Freezes, page.FreezeProblem = c.frozen(v, page.Pattern)
	if project.GetQuota() != nil { // they may list all of it
		page.Charts = c.charts(v, name)
	}
	return v.render("project", page)
}

// HoldsBareNames says that it is the project of the names without a slash, which its pattern does not match.
func (p projectPage) HoldsBareNames() bool { return p.GetName() == meta.ProjectOf("") }

// PatternMisses says that its pattern is known to match none of its repositories, so that a form for it would do nothing.
func (p projectPage) PatternMisses() bool {
	rows := p.List.Rows
	return len(rows) > 0 && int64(len(rows)) == p.GetRepositories() && !slices.ContainsFunc(rows, func(r repositoryRow) bool { return strings.Contains(r.GetName(), "/") })
}

// repositoryList is one page of repositories.
type repositoryList struct {
	Sought  sought
	Sort    sorting
	Rows    []repositoryRow
	Pager   pager
	Problem *problem
	// Image leads to what was sought, if that is a whole name and a reference.
	Image string
	// Unfinished says that the search has not seen all names.
	Unfinished bool
}

type repositoryRow struct {
	*adminv1.Repository
	URL string
}

// repositories lists those of a project, or for an empty name all.
func (c *Console) repositories(v *visit, project string) *repositoryList {
	host, _ := c.registry(v)
	list := &repositoryList{Sought: soughtIn(v.query("q"), host), Sort: sortingOf(v, adminv1.Order_ORDER_UNSPECIFIED)}
	req := &adminv1.ListRepositoriesRequest{Project: project, Search: list.Sought.Name, Order: list.Sort.order, PageSize: listRows, PageToken: v.query("page")}
	res, err := ask(v, c.calls.Repository.ListRepositories, req)
	if shorter, ok := list.Sought.withoutHost(); ok && err == nil && len(res.GetRepositories()) == 0 && !res.GetUnfinished() {
		list.Sought, req.Search = shorter, shorter.Name
		res, err = ask(v, c.calls.Repository.ListRepositories, req)
	}
	for _, r := range res.GetRepositories() {
		if r.GetName() == list.Sought.Name && list.Sought.Reference != "" {
			list.Image = repositoryName(r.GetName()).ImageURL(list.Sought.Reference)
		}
		list.Rows = append(list.Rows, repositoryRow{r, link(repositoryName(r.GetName()).URL(), "q", list.Sought.Reference)})
	}
	list.Pager, list.Unfinished = pagerOf(v, res.GetPreviousPageToken(), res.GetNextPageToken()), res.GetUnfinished()
	list.Problem = v.problem(err)
	return list
}
