package console

import (
	"cmp"
	"strconv"
	"strings"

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
	// untagged is the size of the layers that only untagged images use. It is known only for a measurement by tag.
	untagged int64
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
		p.Body = append(p.Body, note(info, tr("space.counted")), sizes)
		return p, nil
	}
	m, err := c.measureSpace(v, in)
	if err != nil { // keep the filters, and the section for auditors, who may not measure
		p.Body = append(p.Body, v.problem(err))
	} else {
		p.Body = append(p.Body, m.summary(), m.table(), hint(tr("space.columns")), c.otherSizes(v, in, m))
		p.Actions = []action{
			{Key: "space.browse", Icon: "folder", Href: in.Home()},
			{Key: "look.to.trash", Icon: "undo", Href: link("/ui/trash", "repositories", in.Text())},
		}
	}
	if in == policy.Everything && v.mayReview(policy.Everything) {
		p.Body = append(p.Body, c.keptSpace(v))
	}
	return p, nil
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

func (c *Console) measureSpace(v *visit, in scope) (m measurement, err error) {
	from, _ := strconv.ParseUint(v.query("page"), 10, 31) // an invalid offset selects the first page
	first, seen := int(from), 0
	var rows []*adminv1.Space
	req := &adminv1.MeasureSpaceRequest{Repositories: in.Text(), By: v.query("by")}
	err = invokeStream(v, c.api.Care.MeasureSpace, req, func(res *adminv1.MeasureSpaceResponse) bool {
		for _, row := range res.GetRows() {
			if seen >= first && len(rows) < listRows {
				rows = append(rows, row)
			}
			if strings.HasSuffix(row.GetName(), untaggedSuffix) {
				m.untagged += row.GetHeld() + row.GetFrees()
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

func (m measurement) summary() element {
	return group{
		figures{
			{"space.images", byteSize(m.GetTotal().GetSize())},
			{"space.untagged.only", when(m.untagged > 0, byteSize(m.untagged))},
			{"look.held", byteSize(m.GetTotal().GetTrash())},
		},
		when(m.untagged > 0, note(info, tr("space.untagged.help"))),
		when(m.GetPartial(), hint(tr("space.partial"))),
	}
}

func (m measurement) table() element {
	t := &table{Key: "space.title", Empty: "space.none", Pager: m.pager, Columns: []column{
		{Key: "space.by." + m.GetBy()},
		{Key: "look.size", Number: true},
		{Key: "space.shared", Number: true, Wide: true},
		{Key: "space.kept", Number: true, Wide: true},
		{Key: "space.frees", Number: true, Wide: true},
		{Key: "look.held", Number: true, Wide: true},
	}}
	by := meta.Grain(m.GetBy())
	for _, row := range m.GetRows() {
		t.add("", []element{
			spaceLink(by, row.GetName()), byteSize(row.GetSize()), byteSize(row.GetShared()), byteSize(row.GetHeld()),
			byteSize(row.GetFrees()), when(by != meta.ByTag, byteSize(row.GetTrash())),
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

// otherSizes compares the measurement with the sizes that other pages and commands show. It omits a size that the visitor may not
// read.
func (c *Console) otherSizes(v *visit, in scope, m measurement) element {
	var sizes facts
	add := func(key string, size, measured int64) {
		why := tr("space.same")
		if size > measured {
			why = tr(key+".help", byteSize(size-measured))
		} else if size < measured {
			why = tr("space.changed")
		}
		sizes = append(sizes, fact{key, group{badge(neutral, byteSize(size)), why}})
	}
	total := m.GetTotal()
	add("space.du", total.GetSize(), total.GetSize())
	project, isProject := strings.CutSuffix(in.Text(), "/**")
	switch {
	case in == policy.Everything && !m.GetPartial() && v.mayReview(policy.Everything):
		if res, err := invoke(v, c.api.Usage.GetUsage, &adminv1.GetUsageRequest{Days: 1}); err == nil {
			add("space.usage", res.GetDays()[0].GetUsed(), total.GetSize())
			add("space.usage_trash", res.GetDays()[0].GetHeld(), total.GetTrash())
		}
	case isProject && project != meta.ProjectOf(""):
		at, _ := c.projectPlace(v, project, "")
		if quota := at.Project.GetQuota(); quota != nil && at.Permissions.Has(string(policy.Pull)) {
			add("space.usage", quota.GetUsed(), total.GetSize())
			add("space.usage_trash", quota.GetHeld(), total.GetTrash())
			add("space.repositories", at.Project.GetBytes(), total.GetSize())
		}
	case in.IsLiteral():
		if res, err := invoke(v, c.api.Repository.ListTags, &adminv1.ListTagsRequest{Repository: in.Text(), PageSize: 1}); err == nil {
			add("space.repository", res.GetRepository().GetBytes(), total.GetSize())
		}
	}
	notes := each(m.GetNotes(), func(text string) element { return hint(english(text)) })
	return section{Title: tr("space.other"), Body: append([]element{sizes}, notes...)}
}

// keptSpace lists the reasons why the store keeps bytes that no tag needs.
func (c *Console) keptSpace(v *visit) element {
	res, err := invoke(v, c.api.Collection.GetCollection, &adminv1.GetCollectionRequest{Holds: true})
	var holds facts
	for _, h := range res.GetHolds() {
		until := when(h.GetUntil() != nil, muted(tr("space.until", dated(h.GetUntil()))))
		way := group{badge(neutral, byteSize(h.GetBytes())), english(h.GetWay())}
		holds = append(holds, fact{"space.hold." + h.GetBy(), lines(way, until)})
	}
	return section{
		Title: tr("space.holds"), Help: tr("space.holds.help"), Actions: []action{{Key: "tab.gc", Href: adminPath + "/gc"}},
		Body: []element{
			v.problem(err),
			when(res.GetHoldsPartial(), note(warn, tr("space.holds.partial"))),
			when(len(holds) > 0, holds),
			when(len(holds) == 0 && err == nil, paragraph(tr("space.holds.none"))),
			hint(tr("space.bucket")),
		},
	}
}
