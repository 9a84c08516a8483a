package console

import (
	"cmp"
	"strconv"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// quotaOf returns the usage and quota of a project, or the default quota for meta.EachProject.
func (c *Console) quotaOf(v *visit, project string) (*adminv1.ProjectQuota, error) {
	res, err := invoke(v, c.api.Quota.ListQuotas, &adminv1.ListQuotasRequest{Project: project})
	return cmp.Or(res.GetProjects()...), err
}

func (c *Console) quotas(v *visit, at place) (*page, error) {
	res, err := invoke(v, c.api.Quota.ListQuotas, &adminv1.ListQuotasRequest{PageSize: listRows, PageToken: v.query("page")})
	if err != nil {
		return nil, err
	}
	list := &table{Key: "tab.quotas", Empty: "quota.none", Pager: pagerOf(v, "", res.GetNextPageToken()), Columns: []column{
		{Key: "look.project"},
		{Key: "quota.bytes"},
		{Key: "quota.tags", Wide: true},
		{Key: "quota.trash", Wide: true},
		{Key: "look.quota", Wide: true},
	}}
	usage := func(show func(int64) element, used, limit int64) element {
		if limit == 0 {
			return show(used)
		}
		return group{meter(used, limit), tr("look.of", show(used), show(limit))}
	}
	for _, p := range res.GetProjects() {
		name, q, source := p.GetProject(), p.GetQuota(), "quota.own"
		switch {
		case name == meta.EachProject:
			continue
		case q == nil:
			source = "frame.none"
		case p.GetInherited():
			source = "quota.default"
		}
		list.addObject(objectRef{quotaKind, name}, name, []element{
			group{plain(name), when(p.GetWarning() != "", badge(warn, tr("look.quota_near")))},
			usage(byteSize, p.GetUsed(), q.GetBytes()),
			usage(number, p.GetTags(), q.GetTags()),
			usage(byteSize, p.GetHeld(), q.GetHeld()),
			tr(source),
		}, action{Key: "frame.button.edit", Href: at.link("edit", "project", name), Hidden: at.readOnly()})
	}
	fallback, err := c.quotaOf(v, meta.EachProject)
	limit := func(show func(int64) element, n int64) element {
		if n == 0 {
			return tr("quota.unlimited")
		}
		return show(n)
	}
	q := fallback.GetQuota()
	return &page{
		Help:    tr("quota.intro"),
		Actions: []action{{Key: "quota.new", ID: "new-quota", Icon: "plus", Primary: true, Href: at.link("edit"), Hidden: at.readOnly()}},
		Body: []element{
			when(res.GetCounting(), note(info, tr("quota.counting"))),
			section{
				Title:  tr("quota.default"),
				Help:   tr("quota.default.help"),
				Object: objectRef{quotaKind, meta.EachProject},
				Actions: []action{
					{
						Key:    "frame.button.edit",
						ID:     "edit-default",
						Href:   at.link("edit", "project", meta.EachProject),
						Hidden: at.readOnly(),
					},
				},
				Body: []element{figures{
					{"quota.bytes", limit(byteSize, q.GetBytes())},
					{"quota.tags", limit(number, q.GetTags())},
					{"quota.trash", limit(byteSize, q.GetHeld())},
				}},
			},
			list,
		},
	}, err
}

func (c *Console) quotaForm(v *visit, at place) (*page, error) {
	project := v.query("project")
	title, fields := v.text("quota.new"), formFields{{Name: "project", Key: "look.project", Required: true}}
	var old *metav1.Quota
	if project != "" {
		current, err := c.quotaOf(v, project)
		if err != nil {
			return nil, err
		}
		title, fields = v.text("quota.edit", project), nil
		if project == meta.EachProject {
			title = v.text("quota.default")
		}
		old = current.GetQuota()
	}
	tags := formField{Name: "tags", Key: "quota.tags", Kind: numberField}
	if old.GetTags() > 0 {
		tags.Value = strconv.FormatInt(old.GetTags(), 10)
	}
	return &page{Title: title, Help: tr("quota.form"), Object: objectRef{quotaKind, project}, Body: []element{&inputForm{
		ID:     "save-quota",
		Key:    "frame.button.save",
		Cancel: at.URL,
		Seen:   fingerprint(old.GetBytes(), old.GetTags(), old.GetHeld(), old.GetUnnamed()),
		Fields: append(fields,
			formField{Name: "bytes", Key: "quota.bytes", Value: sizeValue(old.GetBytes())}, tags,
			formField{Name: "trash", Key: "quota.trash", Value: sizeValue(old.GetHeld())}),
		More: formFields{{Name: "unreferenced", Key: "quota.unreferenced", Value: sizeValue(old.GetUnnamed())}},
		Do: func() error {
			if project == "" {
				return c.createQuota(v, at, v.form("project"))
			}
			return c.saveQuota(v, at, project)
		},
	}}}, nil
}

// createQuota redirects to the edit form if the project has its own quota, whose other limits the empty fields would remove.
func (c *Console) createQuota(v *visit, at place, project string) error {
	current, err := c.quotaOf(v, project)
	if err != nil {
		return err
	}
	if project != "" && current.GetQuota() != nil && !current.GetInherited() {
		return v.redirectWith(at.link("edit", "project", project), notice{Tone: warn, Key: "quota.exists", Args: []string{project}})
	}
	return c.saveQuota(v, at, project)
}

func (c *Console) saveQuota(v *visit, at place, project string) (err error) {
	q := &metav1.Quota{}
	if q.Tags, err = strconv.ParseInt(cmp.Or(v.form("tags"), "0"), 10, 64); err != nil {
		return badRequest("admin.bad.number", v.form("tags"))
	}
	for name, into := range map[string]*int64{"bytes": &q.Bytes, "trash": &q.Held, "unreferenced": &q.Unnamed} {
		if *into, err = v.formSize(name); err != nil {
			return err
		}
	}
	if cmp.Or(v.form("bytes"), v.form("tags"), v.form("trash"), v.form("unreferenced")) == "" {
		q = nil
	}
	res, err := invoke(v, c.api.Quota.SetQuota, &adminv1.SetQuotaRequest{Project: project, Quota: q})
	if err != nil {
		return err
	}
	warnings := []string{res.GetProject().GetWarning()}
	if project == meta.EachProject {
		return v.doneWith(at.URL, warnings, "quota.default.saved")
	}
	return v.doneWith(at.URL, warnings, "admin.saved", project)
}
