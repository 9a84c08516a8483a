package console

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

const scanPath = securityPath + "/scan"

// The values of the parameter "show". Without it, the page shows the overview or the results of a search.
const (
	showViolations, showUnscanned, showAlerts, showPackages = "violations", "unscanned", "alerts", "packages"
	// These are also the API's names of the overview's rankings.
	showImages, showVulnerabilities, showProjects = "images", "vulnerabilities", "projects"
)

// recentPullDays is the period of the filter "pulled".
const recentPullDays = 30

func (c *Console) routeSecurity() {
	c.page(securityPath, c.securityPage)
	c.get(securityExportPath, c.exportSecurity)
	c.page(scanPath, c.scanPage)
	c.routePackages()
}

// securityList builds the lists of the Security page.
type securityList struct {
	*visit
	client       adminv1connect.SecurityServiceClient
	show, search string
	filter       *adminv1.SecurityFilter
	// seesAlerts is true for registry-wide admins and auditors.
	seesAlerts bool
}

func (c *Console) securityList(v *visit) securityList {
	l := securityList{visit: v, client: c.api.Security, search: v.query("q"), seesAlerts: v.mayReview(policy.Everything)}
	l.filter = &adminv1.SecurityFilter{
		Project: strings.ToLower(v.query("project")), Severity: v.query("severity"), Fixable: v.query("fixable") != "",
	}
	if v.query("pulled") != "" {
		l.filter.PulledDays = recentPullDays
	}
	lists := []string{showViolations, showUnscanned, showImages, showVulnerabilities, showProjects}
	if l.search == "" && slices.Contains(lists, v.query("show")) {
		l.show = v.query("show")
	}
	return l
}

// filterValues returns the parameters that are kept between the lists.
func (l securityList) filterValues() url.Values {
	kept := url.Values{}
	for _, name := range []string{"project", "severity", "fixable", "pulled"} {
		if value := l.query(name); value != "" {
			kept.Set(name, value)
		}
	}
	return kept
}

// link returns the URL of the Security page with the current filters and the given name and value pairs.
func (l securityList) link(pairs ...string) string {
	return linkWith(securityPath, l.filterValues(), pairs)
}

func (c *Console) securityPage(v *visit, _ place) (*page, error) {
	l := c.securityList(v)
	if v.query("show") == showAlerts {
		return c.alertsPage(l)
	}
	project := l.filter.GetProject()
	p := &page{Title: v.text("nav.security"), Help: tr("security.help"), Body: []element{l.tabs(), l.filters()}}
	status, err := invoke(v, l.client.GetScanStatus, &adminv1.GetScanStatusRequest{Project: project})
	var lists []element
	if err == nil {
		lists, err = l.lists()
	}
	if err != nil {
		return nil, p.renderRejected(v, err)
	}
	p.Body = slices.Concat(p.Body, scanNotes(status), c.recentAlerts(l), lists)
	p.Actions = []action{
		{Key: "security.scan", ID: "to-scan", Icon: "shield", Href: link(scanPath, "project", project), Hidden: !c.mayScan(v, project)},
	}
	return p, nil
}

// renderRejected shows the error of an invalid search below its filters, so that the visitor can correct them. It returns other
// errors.
func (p *page) renderRejected(v *visit, err error) error {
	failure := v.problem(err)
	if failure.Status != http.StatusBadRequest {
		return err
	}
	p.Body = append(p.Body, failure)
	return p.render(v, place{}, failure)
}

// mayScan reports whether the visitor may push to the project, or to any repository if project is empty.
func (c *Console) mayScan(v *visit, project string) bool {
	if project != "" {
		project += "/**"
	}
	res, _ := invoke(v, c.api.Access.ListVerbs, &adminv1.ListVerbsRequest{Repositories: project}) // an error only hides the button
	return slices.Contains(res.GetVerbs(), string(policy.Push))
}

func (l securityList) tabs() element {
	all := []navItem{
		{Key: "look.findings", Href: l.link()},
		{Key: "packages.title", Href: link(packageSearchPath, "project", l.filter.GetProject()), Current: l.show == showPackages},
		{Key: "security.violations", Href: l.link("show", showViolations), Current: l.show == showViolations},
		{Key: "look.not_scanned", Href: l.link("show", showUnscanned), Current: l.show == showUnscanned},
	}
	if l.seesAlerts {
		all = append(all, navItem{Key: "security.alerts", Href: link(securityPath, "show", showAlerts), Current: l.show == showAlerts})
	}
	all[0].Current = !slices.ContainsFunc(all, func(tab navItem) bool { return tab.Current })
	return partOf("security.tabs", all)
}

func (l securityList) filters() element {
	search := formField{Name: "q", Key: "security.search"}
	project := formField{Name: "project", Key: "look.project"}
	severity := formField{
		Name:      "severity",
		Key:       "look.severity",
		Kind:      selectField,
		Choices:   []string{"", "low", "medium", "high", "critical"},
		ChoiceKey: "security.least.",
	}
	fixable := formField{Name: "fixable", Key: "security.fixable", Kind: checkField}
	pulled := formField{Name: "pulled", Key: "security.pulled", Kind: checkField}
	fields := formFields{search, project, severity, fixable, pulled}
	switch l.show {
	case showViolations:
		fields = formFields{project, severity}
	case showUnscanned:
		fields = formFields{project, pulled}
	}
	if l.show != "" {
		fields = append(fields, formField{Name: "show", Kind: hiddenField})
	}
	return l.filterForm(securityPath, fields)
}

func (l securityList) filterForm(path string, fields formFields) element {
	return partOf("security.filters", struct {
		Path   string
		Fields formFields
	}{path, fields.fill(l.r.URL.Query()).in("filter")})
}

func scanNotes(status *adminv1.GetScanStatusResponse) []element {
	pending := len(status.GetPending())
	return []element{
		when(!status.GetConfigured(), note(warn, tr("security.no_scanner"))),
		when(len(status.GetScanners()) > 0, note(info, tr("security.scanners", plain(strings.Join(status.GetScanners(), ", "))))),
		when(status.GetDown(), note(warn, tr("security.down"))),
		when(pending > 0, note(info, trCount("security.pending", pending))),
	}
}

func (l securityList) lists() ([]element, error) {
	token, thorough := l.query("page"), l.query("thorough") != ""
	card := func(list *table, res searchResponse, help element) element {
		return section{Title: tr(list.Key), Help: help, Actions: []action{l.exportAction(l.show)}, Body: l.paged(list, res)}
	}
	switch {
	case l.show == showViolations:
		res, err := l.violations(rankingRows, token, thorough)
		list := violationTable(res.GetTags())
		list.Empty = l.emptyViolationList(res)
		return []element{violationCoverage(l.visit, res, token+res.GetNextPageToken() == "").note(), card(list, res, nil)}, err
	case l.show == showUnscanned:
		res, err := l.images(rankingRows, token, thorough)
		list := unscannedTable(res.GetImages())
		list.Empty = emptyScanList(res.GetCoverage(), list.Empty)
		return []element{scanCoverage(l.visit, res.GetCoverage()).note(), card(list, res, nil)}, err
	case l.search != "":
		res, err := l.images(rankingRows, token, thorough)
		list := l.imageTable("security.images", res.GetImages())
		list.Empty = emptyScanList(res.GetCoverage(), "security.none.matches")
		help := tr("security.coverage", anchor(l.link("show", showUnscanned), tr("security.coverage_link")))
		packages := anchor(link(packageSearchPath, "name", l.search, "project", l.filter.GetProject()), tr("security.all_packages"))
		if res.GetCoverage().GetPackages() != nil {
			help = group{help, plain("·"), packages}
		}
		covered := scanCoverage(l.visit, res.GetCoverage()).note()
		return []element{covered, searchedVulnerability(l.search, res.GetImages()), card(list, res, help)}, err
	}
	var (
		parts         sync.WaitGroup
		violations    element
		violationsErr error
	)
	if l.show == "" && !l.filter.GetFixable() && l.filter.GetPulledDays() == 0 { // violations lack these filters
		l.goPart(&parts, func() { violations, violationsErr = l.firstViolations() })
	}
	body, err := l.overview()
	parts.Wait()
	return append(body, violations), cmp.Or(err, violationsErr)
}

func (l securityList) firstViolations() (element, error) {
	first, err := l.violations(overviewRows, "", false)
	none := muted(tr(l.emptyViolationList(first)))
	top := violationTable(first.GetTags())
	all := l.link("show", showViolations, "thorough", "1")
	return section{
		Title:   tr("security.violations"),
		Body:    []element{top, when(len(top.Rows) == 0, paragraph(none))},
		Actions: []action{{Key: "security.all", ID: "all-violations", Href: all, Hidden: first.GetNextPageToken() == ""}},
	}, err
}

func (l securityList) images(n int32, token string, thorough bool) (*adminv1.SearchImagesResponse, error) {
	req := &adminv1.SearchImagesRequest{
		Project: l.filter.GetProject(), PulledDays: l.filter.GetPulledDays(), Unscanned: l.show == showUnscanned,
		PageSize: n, PageToken: token, Thorough: thorough,
	}
	if !req.GetUnscanned() {
		req.Search, req.Severity, req.Fixable = l.search, l.filter.GetSeverity(), l.filter.GetFixable()
	}
	return invoke(l.visit, l.client.SearchImages, req)
}

func (l securityList) violations(n int32, token string, thorough bool) (*adminv1.ListViolationsResponse, error) {
	return invoke(l.visit, l.client.ListViolations, &adminv1.ListViolationsRequest{
		Project: l.filter.GetProject(), Severity: l.filter.GetSeverity(), PageSize: n, PageToken: token, Thorough: thorough,
	})
}

// searchResponse is a page of a list that may end at a time limit.
type searchResponse interface {
	GetNextPageToken() string
	GetUnfinished() bool
}

// paged adds the links to other pages. Only a search of the whole list may state that there are no results.
func (l securityList) paged(list *table, res searchResponse) []element {
	if l.query("page") != "" {
		list.Empty = "security.none.more"
	}
	if !res.GetUnfinished() {
		list.Pager = pagerOf(l.visit, "", res.GetNextPageToken())
		return []element{list}
	}
	list.Empty, list.Pager = "", pagerOf(l.visit, "", "")
	return []element{list, partOf("security.unfinished", l.with("page", res.GetNextPageToken(), "thorough", "1"))}
}

// scanPage requests the scan of the image, repository or project in the query, or of a project that the visitor enters.
func (c *Console) scanPage(v *visit, _ place) (*page, error) {
	req := &adminv1.RequestScanRequest{Repositories: v.query("repository"), Reference: v.query("reference")}
	repository := repositoryName(req.GetRepositories())
	f := &inputForm{ID: "scan", Key: "security.scan"}
	var what element
	switch {
	case repository == "":
		f.Cancel = link(securityPath, "project", v.query("project"))
		f.Fields = formFields{
			{Name: "project", Key: "look.project", Value: v.query("project"), Required: true},
		}
		what = tr("security.scan_project")
	case req.GetReference() == "":
		f.Cancel, what = repository.URL(), tr("security.scan_repository", code(repository.Name()))
	default:
		f.Cancel = repository.SecurityURL(req.GetReference())
		what = tr("security.scan_image", code(req.GetReference()), code(repository.Name()))
	}
	if repository != "" && policy.CheckPattern(repository.Name()) != nil {
		return nil, renderMissing(v, "look.missing.repository", repository.Name())
	}
	f.Do = func() error {
		if repository == "" {
			req.Project = strings.ToLower(v.form("project"))
			f.Cancel = link(securityPath, "project", req.GetProject())
		}
		res, err := invoke(v, c.api.Security.RequestScan, req)
		switch name := cmp.Or(req.GetProject(), repository.Name()); {
		case err != nil:
			return err
		case len(res.GetWarnings()) > 0:
			return v.redirectWith(f.Cancel, notice{Tone: warn, Key: "security.scan_delayed", Args: []string{name}})
		default:
			return v.done(f.Cancel, "security.scan_requested", name)
		}
	}
	return &page{Title: v.text("security.scan"), Body: []element{paragraph(what), f}}, nil
}

// scanPending reports whether a requested scan that includes an image has not ended.
func (c *Console) scanPending(v *visit, repository repositoryName, digest string) bool {
	// An error only hides the note.
	res, _ := invoke(v, c.api.Security.GetScanStatus, &adminv1.GetScanStatusRequest{Project: repository.Project()})
	return slices.ContainsFunc(res.GetPending(), func(s *adminv1.PendingScan) bool {
		return policy.Covers([]string{s.GetRepositories()}, repository.Name()) && cmp.Or(s.GetDigest(), digest) == digest
	})
}
