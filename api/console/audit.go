package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

// maxAuditGaps limits the reports of unreadable or lost records on a page.
const maxAuditGaps = 10

// auditPeriods are the choices for the searched period. The first is the default.
var auditPeriods = []string{"24h", "1h", "168h", "720h", "2160h", "8760h"}

func (c *Console) routeAudit() {
	c.adminTab("audit", c.auditLog)
	c.projectTab("audit", c.auditLog)
}

// auditResult is one page of a search, newest first.
type auditResult struct {
	rows []*auditv1.Record
	// older is the token of the next page, or "" if the search is complete.
	older string
	// searchedSince is set if the page ended before the search had found the next record.
	searchedSince *timestamppb.Timestamp
	gaps          []string
}

func (c *Console) auditLog(v *visit, at place) (*page, error) {
	p := &page{Help: tr("audit.intro"), Body: []element{v.filters("filter", "audit.filter",
		formField{Name: "user", Key: "audit.user"},
		formField{Name: "repository", Key: "look.repository"},
		formField{Name: "tag", Key: "act.tag"},
		v.actionFilter(at),
		formField{
			Name:      "outcome",
			Key:       "audit.outcome",
			Kind:      selectField,
			Choices:   []string{"", "accepted", "refused", "failed"},
			ChoiceKey: "audit.outcome.",
		},
		formField{Name: "period", Key: "audit.period", Kind: selectField, Choices: auditPeriods, ChoiceKey: "act.span."},
		formField{Name: "until", Key: "audit.until", Kind: dateField},
	)}}
	query, err := c.auditQuery(v, at)
	if err != nil {
		p.Body = append(p.Body, v.problem(err))
		return p, nil
	}
	if v.query("export") != "" {
		return nil, c.exportAudit(v, at, query)
	}
	found, err := c.searchAudit(v, query)
	if hasCode(err, connect.CodeInvalidArgument, connect.CodeDeadlineExceeded, connect.CodeUnimplemented) {
		// Keep the filters, so that the visitor can change them.
		p.Body = append(p.Body, v.problem(err), when(hasCode(err, connect.CodeDeadlineExceeded), note(info, tr("audit.slow"))))
		return p, nil
	}
	p.Actions = v.auditExportButtons(found)
	list := &table{Key: "tab.audit", Empty: "audit.none", Pager: pagerOf(v, "", found.older), Columns: []column{
		{Key: "admin.time"},
		{Key: "audit.user", Text: true},
		{Key: "audit.action"},
		{Key: "audit.target", Text: true},
		{Key: "audit.outcome", Text: true},
	}}
	for _, r := range found.rows {
		list.add("", v.auditCells(r))
	}
	p.Body = append(p.Body, group(each(found.gaps, func(gap string) element { return note(warn, tr("audit.gap", english(gap))) })))
	unfinished := found.older != "" && len(found.rows) < listRows
	if unfinished {
		p.Body = append(p.Body, note(info, tr("audit.unfinished", dated(found.searchedSince))))
		p.Actions = append(p.Actions, action{Key: "audit.continue", ID: "continue", Href: list.Pager.Next})
	}
	p.Body = append(p.Body, when(!unfinished || len(found.rows) > 0, list))
	return p, err
}

func (v *visit) auditCells(r *auditv1.Record) []element {
	outcome := bad
	if r.GetOutcome() == "accepted" {
		outcome = good
	}
	target := r.GetRepository()
	if len(r.GetTags()) > 0 {
		target += ":" + strings.Join(r.GetTags(), ",")
	}
	return []element{
		dated(r.GetTimestamp()),
		stacked{plain(r.GetUser()), muted(plain(r.GetIp()))},
		group{actionName(r.GetAction()), when(r.GetCount() > 1, muted(plain("×"+formatNumber(r.GetCount()))))},
		stacked{plain(target), muted(shortened(cmp.Or(r.GetDigest(), r.GetBefore()))), v.auditDetails(r)},
		stacked{badge(outcome, tr("audit.outcome."+r.GetOutcome())), muted(english(r.GetReason()))},
	}
}

// auditedRepositories converts the repository filter to a pattern. In a project, a name may be given with or without the project.
func (c *Console) auditedRepositories(v *visit, at place) string {
	name := v.query("repository")
	switch {
	case at.Project == nil && c.meansProject(v, name):
		return name + "/**"
	case at.Project == nil:
		return name
	case at.HasBareNames() && name != "" && !strings.ContainsAny(name, "/*") && c.verbsOn(v, name).Has("review"):
		if _, err := invoke(v, c.api.Repository.ListTags, &adminv1.ListTagsRequest{Repository: name, PageSize: 1}); err == nil {
			return name
		}
	}
	return at.Name() + "/" + cmp.Or(strings.TrimPrefix(name, at.Name()+"/"), "**")
}

// auditQuery converts the filters to a request.
func (c *Console) auditQuery(v *visit, at place) (*adminv1.SearchAuditRequest, error) {
	q := &adminv1.SearchAuditRequest{
		User:       v.query("user"),
		Repository: c.auditedRepositories(v, at),
		Tag:        v.query("tag"),
		Action:     words.RecordedAction(v.query("action")),
		Outcome:    v.query("outcome"),
	}
	period := cmp.Or(v.query("period"), auditPeriods[0])
	length, _ := units.ParseDuration(period)
	if !slices.Contains(auditPeriods, period) {
		return nil, badRequest("act.bad.span")
	}
	until := time.Now()
	if text := v.query("until"); text != "" {
		day, err := time.Parse(time.DateOnly, text)
		if err != nil {
			return nil, badRequest("audit.bad.date")
		}
		day = day.AddDate(0, 0, 1)
		if day.Before(until) {
			until, q.Until = day, timestamppb.New(day)
		}
	}
	q.Since = timestamppb.New(until.Add(-time.Duration(length)))
	return q, nil
}

// searchAudit returns the page that the visitor has requested.
func (c *Console) searchAudit(v *visit, q *adminv1.SearchAuditRequest) (found auditResult, err error) {
	q.PageSize, q.PageToken = listRows, v.query("page")
	err = invokeStream(v, c.api.Audit.SearchAudit, q, func(res *adminv1.SearchAuditResponse) bool {
		found.rows = append(found.rows, res.GetRecords()...)
		found.older, found.searchedSince = res.GetNextPageToken(), res.GetSearchedSince()
		for _, gap := range slices.Concat(res.GetMissing(), res.GetLosses()) {
			if len(found.gaps) < maxAuditGaps && !slices.Contains(found.gaps, gap) {
				found.gaps = append(found.gaps, gap)
			}
		}
		return true
	})
	return found, err
}
