package console

import (
	"html/template"
	"net/http"
	"slices"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A page, a section or a table row may name the object that it shows. If a source manages that object, markManaged adds a mark
// and removes the controls that would change it. Pages with their own template use sourcesOf. The API also rejects the
// console's changes to managed objects, whichever form they come from (CONSOLE-7).

// maxSourceLookups is the API's limit for one call of GetObjectSources.
const maxSourceLookups = 10000

const (
	projectKind           = metav1.ObjectKind_OBJECT_KIND_PROJECT
	memberKind            = metav1.ObjectKind_OBJECT_KIND_MEMBER
	groupKind             = metav1.ObjectKind_OBJECT_KIND_GROUP
	accessRuleKind        = metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE
	robotKind             = metav1.ObjectKind_OBJECT_KIND_ROBOT
	tagProtectionKind     = metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION
	immutableTagsKind     = metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS
	retentionRuleKind     = metav1.ObjectKind_OBJECT_KIND_RETENTION_RULE
	retentionScheduleKind = metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE
	signerKind            = metav1.ObjectKind_OBJECT_KIND_SIGNER
	signatureRuleKind     = metav1.ObjectKind_OBJECT_KIND_SIGNATURE_RULE
	vulnerabilityRuleKind = metav1.ObjectKind_OBJECT_KIND_VULNERABILITY_RULE
	quotaKind             = metav1.ObjectKind_OBJECT_KIND_QUOTA
	remoteKind            = metav1.ObjectKind_OBJECT_KIND_REMOTE
	cacheKind             = metav1.ObjectKind_OBJECT_KIND_CACHE
	mirrorKind            = metav1.ObjectKind_OBJECT_KIND_MIRROR
	webhookKind           = metav1.ObjectKind_OBJECT_KIND_WEBHOOK
)

// editKeys are the labels of the actions that change the object of their page, section or row.
var editKeys = []string{"frame.button.edit", "frame.button.remove", "project.delete"}

// objectRef identifies a setting that `pontoon apply` can manage. Without a name, it identifies nothing.
type objectRef struct {
	kind metav1.ObjectKind
	name string
}

// source is the name of the source that manages an object, or "" if none does. As an element, it shows the mark.
type source string

func (s source) html(l *language) (template.HTML, error) { return l.part("managed", s) }

// explanation says why the object cannot be changed here.
func (s source) explanation() element { return partOf("managed.note", s) }

// sourcesOf looks up the sources of objects in one call. If the call fails, no object is marked.
func (v *visit) sourcesOf(objects ...objectRef) map[objectRef]source {
	objects = slices.DeleteFunc(slices.Clone(objects), func(o objectRef) bool { return o.name == "" })
	if len(objects) == 0 || (v.user.CanLogIn && v.user.anonymous()) {
		return nil
	}
	req := &adminv1.GetObjectSourcesRequest{}
	for _, o := range objects[:min(len(objects), maxSourceLookups)] {
		req.Objects = append(req.Objects, &adminv1.ObjectRef{Kind: o.kind, Name: o.name})
	}
	res, _ := invoke(v, v.console.api.ObjectSource.GetObjectSources, req)
	found := map[objectRef]source{}
	for i, name := range res.GetSources() {
		found[objects[i]] = source(name)
	}
	return found
}

func (v *visit) sourceOf(o objectRef) source { return v.sourcesOf(o)[o] }

// sourcesByName is like sourcesOf for a list of one kind. The result is keyed by name, for templates.
func sourcesByName[T interface{ GetName() string }](v *visit, kind metav1.ObjectKind, list []T) map[string]source {
	objects := make([]objectRef, len(list))
	for i, entry := range list {
		objects[i] = objectRef{kind, entry.GetName()}
	}
	byName := map[string]source{}
	for o, s := range v.sourcesOf(objects...) {
		byName[o.name] = s
	}
	return byName
}

// about records the object that the page shows or changes.
func (p *page) about(kind metav1.ObjectKind, name string) *page {
	p.Object = objectRef{kind, name}
	return p
}

// addObject is like add, for a row that shows an object.
func (t *table) addObject(o objectRef, name string, cells []element, actions ...action) {
	t.add(name, cells, actions...)
	t.Rows[len(t.Rows)-1].Object = o
}

// markManaged marks the managed objects on the page, and removes the actions and forms that would change them. It reports
// whether the page had such a form.
func (p *page) markManaged(v *visit) (hadForm bool) {
	sources := v.sourcesOf(append(objectsIn(p.Body), p.Object)...)
	forms := len(formsIn(p.Body))
	markElements(p.Body, sources)
	if s := sources[p.Object]; s != "" {
		hideEdits(p.Actions)
		if slices.ContainsFunc(p.Body, isEditForm) { // the other elements and the help describe that form
			p.Help, p.Body = nil, slices.DeleteFunc(p.Body, func(e element) bool { f, ok := e.(*inputForm); return !ok || !f.Operation })
		}
		p.Body = slices.Insert(p.Body, 0, s.explanation())
	}
	return len(formsIn(p.Body)) < forms
}

func objectsIn(elements []element) (all []objectRef) {
	for _, e := range elements {
		switch e := e.(type) {
		case *table:
			for _, row := range e.Rows {
				all = append(all, row.Object)
			}
		case section:
			all = append(append(all, e.Object), objectsIn(e.Body)...)
		}
	}
	return all
}

func markElements(elements []element, sources map[objectRef]source) {
	for i, e := range elements {
		switch e := e.(type) {
		case *table:
			for _, row := range e.Rows {
				if s := sources[row.Object]; s != "" {
					row.Cells[0] = group{row.Cells[0], s}
					hideEdits(row.Actions)
				}
			}
		case section:
			markElements(e.Body, sources)
			if s := sources[e.Object]; s != "" {
				hideEdits(e.Actions)
				e.Title = group{e.Title, s}
				if slices.ContainsFunc(e.Body, isEditForm) {
					e.Body = append(slices.DeleteFunc(e.Body, isEditForm), s.explanation())
				}
				elements[i] = e
			}
		}
	}
}

func isEditForm(e element) bool {
	f, ok := e.(*inputForm)
	return ok && !f.Operation
}

func hideEdits(actions []action) {
	for i, a := range actions {
		actions[i].Hidden = a.Hidden || slices.Contains(editKeys, a.Key)
	}
}

// rejectManaged returns an error if a source manages the object. It is for pages with their own template that only change
// that object.
func (v *visit) rejectManaged(o objectRef) error {
	if s := v.sourceOf(o); s != "" {
		return newConsoleError(http.StatusConflict, "frame.managed.text", string(s))
	}
	return nil
}
