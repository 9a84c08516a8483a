package console

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	storagePath = home + "storage"
	// untaggedSuffix ends the name of the row for a repository's untagged images.
	untaggedSuffix = " (untagged)"
	// maxMeasuredUnasked is the number of manifests up to which the page measures all projects without being asked to.
	maxMeasuredUnasked = 5000
)

// measurement is the result of `pontoon du`, with one page of its rows.
type measurement struct {
	*adminv1.MeasureSpaceResponse
	pager pager
}

// storage shows what uses the space of the registry, a project or a repository. It makes the same calls as `pontoon du`,
// `pontoon usage` and `pontoon gc status`.
func (c *Console) storage(v *visit, _ place) (*page, error) {
	if v.user.anonymous() { // a node runs few measurements at a time
		return nil, v.redirect(v.loginLink())
	}
	in := scope(cmp.Or(v.query("repositories"), policy.Everything))
	p := &page{Title: v.text("space.title"), Help: tr("space.help"), Body: []element{v.filters("measure", "space.measure",
		formField{Name: "repositories", Key: "space.pattern"},
		formField{
			Name: "by", Key: "space.by", Kind: selectField, Choices: []string{"", "project", "repository", "tag"}, ChoiceKey: "space.by.",
		},
	)}}
	if sizes := c.projectSizes(v); sizes != nil {
		p.Body = append(p.Body, note(info, tr("space.counted")), sizes, c.storageGrowth(v, in))
		return p, nil
	}
	m, err := c.measureSpace(v, in, true)
	if hasCode(err, connect.CodeOutOfRange) { // too many links between manifests to find the untagged images
		m, err = c.measureSpace(v, in, false)
	}
	pending := c.readPendingDeletion(v, in)
	if in.Text() == policy.ProjectPattern(meta.ProjectOf("")) {
		p.Body = append(p.Body, hint(tr("space.bare_names")))
	}
	if err != nil { // keep the filters, and the sections for auditors, who may not measure
		p.Body = append(p.Body, v.problem(err))
	} else {
		p.Body = append(p.Body, c.storageSummary(v, in, m, pending), m.table(), hint(tr("space.columns")))
		p.Actions = []action{{Key: "space.browse", Icon: "folder", Href: in.Home()}}
	}
	p.Body = append(p.Body, c.storageGrowth(v, in), pending.details())
	return p, nil
}

// storageGrowth charts the usage history of the registry or a project. It returns nil for other scopes, which have no history, and
// if the visitor may not read the history.
func (c *Console) storageGrowth(v *visit, in scope) element {
	project := policy.CommonProject(in.Text())
	if in != policy.Everything && in.Text() != policy.ProjectPattern(project) {
		return nil
	}
	history := c.charts(v, project)
	return when(history.Problem == nil || history.Problem.Status != http.StatusForbidden, partOf("growth", history))
}

// projectSizes lists the largest projects from their usage counters, because a measurement reads every layer. It returns nil if the
// visitor has asked for a measurement, or if there is little to measure.
func (c *Console) projectSizes(v *visit) element {
	if query := v.r.URL.Query(); query.Has("repositories") || query.Has("by") {
		return nil
	}
	req := &adminv1.ListProjectsRequest{Order: adminv1.Order_ORDER_MOST_USED, PageSize: listRows}
	res, _ := invoke(v, c.api.Browse.ListProjects, req) // after an error, the page measures
	t := &table{Key: "space.title", Columns: []column{
		{Key: "space.by.project"}, {Key: "look.size", Number: true}, {Key: "look.held", Number: true, Wide: true},
	}}
	var manifests int64
	for _, p := range res.GetProjects() {
		manifests += p.GetManifests()
		size, trash := byteSize(p.GetBytes()), element(nil)
		if quota := p.GetQuota(); quota != nil {
			size, trash = byteSize(quota.GetUsed()), byteSize(quota.GetHeld())
		}
		t.add("", []element{spaceLink(meta.ByProject, p.GetName()), size, trash})
	}
	if manifests <= maxMeasuredUnasked && res.GetNextPageToken() == "" {
		return nil
	}
	return t
}

func (c *Console) measureSpace(v *visit, in scope, countUntagged bool) (m measurement, err error) {
	from, _ := strconv.ParseUint(v.query("page"), 10, 31) // an invalid offset selects the first page
	first, seen := int(from), 0
	var rows []*adminv1.Space
	req := &adminv1.MeasureSpaceRequest{Repositories: in.Text(), By: v.query("by"), CountUntagged: countUntagged}
	err = invokeStream(v, c.api.Care.MeasureSpace, req, func(res *adminv1.MeasureSpaceResponse) bool {
		for _, row := range res.GetRows() {
			if seen >= first && len(rows) < listRows {
				rows = append(rows, row)
			}
			seen++
		}
		m.MeasureSpaceResponse, res.Rows = res, rows
		return true
	})
	var previous, next string
	if first > 0 {
		previous = strconv.Itoa(max(0, first-listRows))
	}
	if seen-listRows > first {
		next = strconv.Itoa(first + listRows)
	}
	m.pager = pagerOf(v, previous, next)
	return m, err
}

func (m measurement) table() element {
	t := &table{Key: "space.title", Empty: "space.none", Pager: m.pager, Columns: []column{
		{Key: "space.by." + m.GetBy()},
		{Key: "look.size", Number: true},
		{Key: "space.shared", Number: true, Wide: true},
		{Key: "space.frees", Number: true, Wide: true},
		{Key: "look.held", Number: true, Wide: true},
	}}
	by := meta.Grain(m.GetBy())
	for _, row := range m.GetRows() {
		t.add("", []element{
			spaceLink(by, row.GetName()), byteSize(row.GetSize()), byteSize(row.GetShared()),
			byteSize(row.GetHeld() + row.GetFrees()), when(by != meta.ByTag, byteSize(row.GetTrash())),
		})
	}
	return t
}

// spaceLink links the name of a row to the next level of detail.
func spaceLink(by meta.Grain, name string) element {
	switch repository, untagged := strings.CutSuffix(name, untaggedSuffix); {
	case untagged:
		return anchor(link("/ui/manifests", "repository", repository), tr("space.untagged", plain(repository)))
	case by == meta.ByTag:
		repository, tag, _ := strings.Cut(name, ":")
		return anchor(repositoryName(repository).ImageURL(tag), plain(name))
	case by == meta.ByRepository:
		return anchor(link(storagePath, "repositories", name), plain(name))
	case name == meta.ProjectOf(""): // no pattern matches the names without a slash
		return anchor(link(storagePath, "by", string(meta.ByRepository)), plain(name))
	}
	return anchor(link(storagePath, "repositories", policy.ProjectPattern(name)), plain(name))
}
