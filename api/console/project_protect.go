package console

import (
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// protectionRow is a protection of the access policy, or of Project if that is not empty.
type protectionRow struct {
	*metav1.Protection
	Project string
	Source  source
}

func (r protectionRow) object() objectRef {
	if r.Project == "" {
		return objectRef{tagProtectionKind, r.GetName()}
	}
	return objectRef{immutableTagsKind, r.Project + "/" + r.GetName()}
}

// withSources fills in the Source of each row.
func (v *visit) withSources(rows []protectionRow) []protectionRow {
	objects := make([]objectRef, len(rows))
	for i, r := range rows {
		objects[i] = r.object()
	}
	sources := v.sourcesOf(objects...)
	for i, o := range objects {
		rows[i].Source = sources[o]
	}
	return rows
}

// RemoveURL returns the page that removes the protection and then returns to the list for a scope.
func (r protectionRow) RemoveURL(from scope) string {
	return link("/ui/protect/lift", "repository", from.Text(), "project", r.Project, "name", r.GetName())
}

// projectProtections returns a project's own protections, with their repositories spelled out, and those that it inherits.
func (c *Console) projectProtections(v *visit, project string) (own, inherited []protectionRow, err error) {
	res, err := invoke(v, c.api.Project.ListProjectProtections, &adminv1.ListProjectProtectionsRequest{Project: project})
	for _, p := range res.GetProtections() {
		p.Owner = nil
		if len(p.GetRepositories()) == 0 {
			p.Repositories = []string{policy.ProjectPattern(project)}
		}
		own = append(own, protectionRow{Protection: p, Project: project})
	}
	for _, p := range res.GetInherited() {
		inherited = append(inherited, protectionRow{Protection: p})
	}
	return own, inherited, err
}

// immutableTagsSection lists the protections of a project, for its Policies tab.
func (c *Console) immutableTagsSection(v *visit, at place) element {
	own, inherited, err := c.projectProtections(v, at.Name())
	if notFound(err) {
		err = nil
	}
	list := &table{Key: "immutable.title", Empty: "immutable.none", Columns: []column{
		{Key: "act.name"}, {Key: "act.field.tags", Text: true}, {Key: "look.repositories", Wide: true, Text: true},
		{Key: "act.protect.movers", Wide: true}, {Key: "act.protect.deleters", Wide: true},
	}}
	for _, p := range slices.Concat(own, inherited) {
		list.addObject(p.object(), p.GetName(), []element{
			group{plain(p.GetName()), when(p.Project == "", badge(neutral, tr("immutable.inherited")))},
			group{code(p.GetTags()...), when(len(p.GetExceptTags()) > 0, group{muted(tr("act.field.except")), code(p.GetExceptTags()...)})},
			code(p.GetRepositories()...), partOf("exempt", p.GetMove()), partOf("exempt", p.GetDelete()),
		}, action{Key: "frame.button.remove", Href: p.RemoveURL(scope(at.Pattern())), Hidden: at.readOnly() || p.Project == ""})
	}
	return section{
		Title: tr("immutable.title"),
		Help:  tr("act.protect.text"),
		Body:  []element{v.problem(err), when(err == nil, list)},
		Actions: []action{
			{
				Key:    "act.protect",
				ID:     "new-protection",
				Icon:   "lock",
				Href:   link("/ui/protect", "repository", at.Pattern(), "project", at.Name()),
				Hidden: at.readOnly(),
			},
		},
	}
}

// selfServiceProject returns the project in which a form creates its entry for the patterns, so that applying the access rules
// leaves it unchanged. It returns "" for an entry of the access rules, which is what a registry-wide admin creates outside a
// project's tabs.
func (c *Console) selfServiceProject(v *visit, patterns []string) string {
	project := policy.OnlyProject(patterns)
	if project == "" || (v.form("project") != project && c.isRegistryAdmin(v)) {
		return ""
	}
	if !c.verbsOn(v, policy.ProjectPattern(project)).Has(string(policy.Administer)) || !c.projectOptions(v).GetSupported() {
		return ""
	}
	if _, err := invoke(v, c.api.Project.GetProject, &adminv1.GetProjectRequest{Project: project}); notFound(err) {
		return ""
	}
	return project
}

// editProjectProtection is editProtection for a project's own protections. It creates or removes one.
func (c *Console) editProjectProtection(v *visit, project, name string, dryRun bool, edit protectionEdit) (*adminv1.PolicyChange, error) {
	own, _, err := c.projectProtections(v, project)
	if err != nil {
		return nil, err
	}
	var previous *metav1.Protection
	if i := slices.IndexFunc(own, func(p protectionRow) bool { return p.GetName() == name }); i >= 0 {
		previous = own[i].Protection
	}
	next, err := edit(previous)
	if err != nil || proto.Equal(previous, next) {
		return nil, err
	}
	change := &adminv1.PolicyChange{Changes: []*adminv1.EntryChange{{Name: name}}}
	if next != nil {
		req := &adminv1.SetProjectProtectionRequest{Project: project, Protection: next, CreateOnly: true}
		res, err := invoke(v, c.api.Project.SetProjectProtection, req)
		change.Warnings = res.GetWarnings()
		return change, err
	}
	res, err := invoke(v, c.api.Project.RemoveProjectProtection, &adminv1.RemoveProjectProtectionRequest{
		Project: project,
		Name:    name,
		DryRun:  dryRun,
	})
	if hasCode(err, connect.CodePermissionDenied) { // like the access policy, which ignores the protections of other admins
		return &adminv1.PolicyChange{}, nil
	}
	change.Warnings = res.GetWarnings()
	return change, err
}

// generatedName returns the name of a protection that the visitor did not name.
func generatedName(project string, p *metav1.Protection) string {
	repositories := strings.Join(p.GetRepositories(), ",") + ":"
	if project != "" { // messages put the project in front
		repositories = strings.TrimPrefix(strings.TrimPrefix(repositories, project+"/"), "**:")
	}
	return shorten(repositories+strings.Join(p.GetTags(), ","), maxGeneratedName)
}
