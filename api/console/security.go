package console

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

const scanPath = securityPath + "/scan"

// The values of the parameter "show". Without it, the page lists vulnerable images.
const showViolations, showUnscanned, showAlerts = "violations", "unscanned", "alerts"

// violationsInOverview is the number of violations that the first page shows above the vulnerable images.
const violationsInOverview = 5

func (c *Console) routeSecurity() {
	c.page(securityPath, c.securityPage)
	c.page(scanPath, c.scanPage)
}

// securityList builds the lists of the Security page.
type securityList struct {
	*visit
	client                          adminv1connect.SecurityServiceClient
	show, project, search, severity string
	// seesAlerts is true for registry-wide admins and auditors.
	seesAlerts bool
}

func (c *Console) securityPage(v *visit, _ place) (*page, error) {
	l := securityList{
		visit:    v,
		client:   c.api.Security,
		project:  strings.ToLower(v.query("project")),
		search:   v.query("q"),
		severity: v.query("severity"),
	}
	if show := v.query("show"); l.search == "" && (show == showViolations || show == showUnscanned) {
		l.show = show
	}
	l.seesAlerts = v.mayReview(policy.Everything)
	if v.query("show") == showAlerts {
		return c.alertsPage(l)
	}
	p := &page{Title: v.text("nav.security"), Help: tr("security.help"), Body: []element{l.tabs(), l.filters()}}
	status, err := invoke(v, l.client.GetScanStatus, &adminv1.GetScanStatusRequest{Project: l.project})
	var lists []element
	if err == nil {
		lists, err = l.lists()
	}
	if err != nil {
		if failure := v.problem(err); failure.Status == http.StatusBadRequest { // keep the filters, so that the visitor can correct them
			p.Body = append(p.Body, failure)
			return nil, p.render(v, place{}, failure)
		}
		return nil, err
	}
	p.Body = slices.Concat(p.Body, scanNotes(status), c.recentAlerts(l), lists)
	p.Actions = []action{
		{Key: "security.scan", ID: "to-scan", Icon: "shield", Href: link(scanPath, "project", l.project), Hidden: !c.mayScan(v, l.project)},
	}
	return p, nil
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
	tab := func(key, show, severity string) navItem {
		return navItem{
			Key:     key,
			Href:    link(securityPath, "show", show, "project", l.project, "severity", severity),
			Current: show == l.show,
		}
	}
	all := []navItem{
		tab("look.findings", "", l.severity),
		tab("security.violations", showViolations, l.severity),
		tab("look.not_scanned", showUnscanned, ""),
	}
	if l.seesAlerts {
		all = append(all, navItem{Key: "security.alerts", Href: link(securityPath, "show", showAlerts), Current: l.show == showAlerts})
	}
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
	fields := map[string]formFields{"": {search, project, severity}, showViolations: {project, severity}, showUnscanned: {project}}[l.show]
	return partOf("security.filters", struct {
		Show   string
		Fields formFields
	}{l.show, fields.fill(l.r.URL.Query()).in("filter")})
}

func scanNotes(status *adminv1.GetScanStatusResponse) []element {
	pending := len(status.GetPending())
	return []element{
		when(!status.GetConfigured(), note(warn, tr("security.no_scanner"))),
		when(status.GetDown(), note(warn, tr("security.down"))),
		when(pending > 0, note(info, trCount("security.pending", pending))),
	}
}

func (l securityList) lists() ([]element, error) {
	switch l.show {
	case showViolations:
		res, err := l.violations(listRows)
		return l.paged(violationTable(res.GetTags()), res), err
	case showUnscanned:
		res, err := l.images()
		return l.paged(unscannedTable(res.GetImages()), res), err
	}
	res, err := l.images()
	list := vulnerableTable(res.GetImages(), l.project)
	if l.search != "" {
		list.Empty = "security.none.matches"
	}
	unscanned := anchor(link(securityPath, "show", showUnscanned, "project", l.project), tr("security.coverage_link"))
	images := section{Title: tr("security.images"), Help: tr("security.coverage", unscanned), Body: l.paged(list, res)}
	if err != nil || l.search != "" || l.query("page") != "" {
		return []element{images}, err
	}
	first, err := l.violations(violationsInOverview)
	none := muted(tr("security.none.violations"))
	if first.GetUnfinished() {
		none = muted(tr("security.none.so_far"))
	}
	top := violationTable(first.GetTags())
	top.Empty = ""
	return []element{section{
		Title: tr("security.violations"),
		Body:  []element{top, when(len(top.Rows) == 0, paragraph(none))},
		Actions: []action{
			{
				Key:    "security.all",
				ID:     "all-violations",
				Href:   l.with("show", showViolations, "thorough", "1"),
				Hidden: first.GetNextPageToken() == "",
			},
		},
	}, images}, err
}

func (l securityList) images() (*adminv1.SearchImagesResponse, error) {
	req := &adminv1.SearchImagesRequest{
		Project:   l.project,
		PageSize:  listRows,
		PageToken: l.query("page"),
		Thorough:  l.query("thorough") != "",
	}
	req.Unscanned = l.show == showUnscanned
	if !req.GetUnscanned() {
		req.Search, req.Severity = l.search, l.severity
	}
	return invoke(l.visit, l.client.SearchImages, req)
}

func (l securityList) violations(n int32) (*adminv1.ListViolationsResponse, error) {
	return invoke(l.visit, l.client.ListViolations, &adminv1.ListViolationsRequest{
		Project: l.project, Severity: l.severity, PageSize: n, PageToken: l.query("page"), Thorough: l.query("thorough") != "",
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
