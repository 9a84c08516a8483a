package console

import (
	"slices"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// overviewRows is the length of each list in the overview, and rankingRows the page size of a ranking.
const overviewRows, rankingRows = 5, 25

// ratedSeverities have a column of their own. The other severities share one.
var ratedSeverities = []string{"critical", "high", "medium", "low"}

// overview returns the totals with the start of each ranking, or with a page of the ranking that the visitor has opened.
func (l securityList) overview() ([]element, error) {
	req := &adminv1.GetSecurityOverviewRequest{Filter: l.filter, Ranking: l.show, PageSize: rankingRows, PageToken: l.query("page")}
	if l.show == "" {
		req.PageSize = overviewRows
	}
	res, err := invoke(l.visit, l.console.api.Overview.GetSecurityOverview, req)
	if err != nil {
		return nil, err
	}
	body := []element{scanCoverage(l.visit, res.GetCoverage()).note()}
	if res.GetTotals().GetImages() > 0 { // zeros would look like a clean registry
		body = append(body, l.totals(res.GetTotals()), hint(tr("security.counting")))
	}
	add := func(ranking string, total int64, list *table) {
		if l.show != "" && l.show != ranking {
			return
		}
		list.Empty = emptyScanList(res.GetCoverage(), list.Empty)
		if res.GetIncomplete() || l.query("page") != "" {
			list.Empty = ""
		}
		list.Pager = pagerOf(l.visit, "", res.GetNextPageToken())
		body = append(body, section{Title: group{tr(list.Key), muted(number(total))}, Body: []element{list}, Actions: []action{
			{Key: "security.all", ID: "all-" + ranking, Href: l.link("show", ranking), Hidden: l.show != "" || total <= overviewRows},
			l.exportAction(ranking),
		}})
	}
	add(showImages, res.GetTotals().GetVulnerable(), l.imageTable("security.worst", res.GetRankings().GetImages()))
	if res.GetVulnerabilities() > 0 || l.show != "" {
		add(showVulnerabilities, res.GetVulnerabilities(), l.widespreadTable(res.GetRankings().GetVulnerabilities()))
	}
	if res.GetProjects() > 0 {
		add(showProjects, res.GetProjects(), l.projectTable(res.GetRankings().GetProjects()))
	}
	return body, nil
}

func (l securityList) totals(t *adminv1.SecurityTotals) figures {
	var out figures
	for _, severity := range ratedSeverities {
		out = append(out, fact{badgeFor(severity).Key, number(t.GetFindings()[severity])})
	}
	return append(out,
		fact{"security.other", number(otherFindings(t.GetFindings()))},
		fact{"security.images", tr("security.of", number(t.GetVulnerable()), number(t.GetImages()))},
		fact{"look.not_scanned", anchor(l.link("show", showUnscanned), number(t.GetUnscanned()))})
}

func otherFindings[N int32 | int64](findings map[string]N) N {
	return findings["negligible"] + findings["unknown"]
}

// severityColumns are the columns for severityCells.
func severityColumns() (out []column) {
	for i, severity := range ratedSeverities {
		out = append(out, column{Key: badgeFor(severity).Key, Number: true, Wide: i > 1})
	}
	return append(out, column{Key: "security.other", Number: true, Wide: true})
}

func severityCells[N int32 | int64](findings map[string]N) []element {
	cell := func(n N) element {
		if n == 0 {
			return muted(number(n))
		}
		return number(n)
	}
	return append(each(ratedSeverities, func(severity string) element { return cell(findings[severity]) }), cell(otherFindings(findings)))
}

func (l securityList) projectTable(projects []*adminv1.SecurityTotals) *table {
	list := &table{Key: "security.projects", Columns: slices.Concat([]column{
		{Key: "look.project"}, {Key: "security.images", Number: true, Wide: true}, {Key: "look.not_scanned", Number: true},
	}, severityColumns())}
	for _, p := range projects {
		list.add(p.GetProject(), slices.Concat([]element{
			anchor(l.link("project", p.GetProject()), plain(p.GetProject())),
			tr("security.of", number(p.GetVulnerable()), number(p.GetImages())),
			number(p.GetUnscanned()),
		}, severityCells(p.GetFindings())))
	}
	return list
}

func (l securityList) widespreadTable(all []*adminv1.WidespreadVulnerability) *table {
	list := &table{Key: "security.widespread", Empty: "security.none.images", Columns: []column{
		{Key: "look.finding"}, {Key: "look.severity"}, {Key: "security.cvss", Number: true, Wide: true},
		{Key: "look.package", Text: true, Wide: true},
		{Key: "security.affected", Number: true}, {Key: "security.with_fix", Number: true, Wide: true},
	}}
	for _, w := range all {
		f := w.GetVulnerability()
		list.add(f.GetId(), []element{
			l.findingLink(f), wordBadge(f.GetSeverity()), plain(cvssText(f)),
			group{plain(f.GetPackage()), partOf("security.description", f.GetDescription())}, number(w.GetImages()), number(w.GetFixable()),
		})
	}
	return list
}
