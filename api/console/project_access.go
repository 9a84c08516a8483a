package console

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// AccessURL returns the URL of the page with the visitor's role in the project, and its admins.
func (r repositoryName) AccessURL() string { return r.ProjectURL() + "/access" }

// ownAccess shows the visitor's roles in a project. Members also see its admins and the rules for pushes.
func (c *Console) ownAccess(v *visit, at place) (*page, error) {
	res, err := invoke(v, c.api.ProjectAccess.GetOwnAccess, &adminv1.GetOwnAccessRequest{Project: at.Name()})
	if notFound(err) {
		return c.uncreatedProject(v, at), nil
	}
	if err != nil {
		return nil, err
	}
	p := &page{Body: []element{section{Title: tr("own.roles"), Body: []element{
		roleTable(res.GetRoles()),
		when(res.GetTokenRole() != "", note(info, tr("own.token", code(res.GetTokenRole())))),
	}}}}
	if !res.GetMember() {
		p.Body = append(p.Body, note(info, tr("own.outsider")))
		return p, nil
	}
	admins := paragraph(code(res.GetAdmins()...))
	if admins == nil {
		admins = paragraph(tr("own.admins.none"))
	}
	p.Body = append(p.Body,
		section{Title: tr("own.admins"), Help: tr("own.admins.help"), Body: []element{admins}},
		c.pushRulesSection(v, at, res),
		c.quotaSection(v, at.Project.GetQuota()))
	return p, nil
}

func roleTable(rules []*metav1.Rule) element {
	t := &table{Key: "own.roles", Empty: "own.roles.none", Columns: []column{
		{Key: "member.role"}, {Key: "policies.scope", Text: true}, {Key: "own.through", Text: true, Wide: true},
	}}
	for _, r := range rules {
		tags := when(len(r.GetTags()) > 0, muted(tr("own.tags", code(r.GetTags()...))))
		t.add("", []element{tr("act.role." + r.GetRole()), lines(code(r.GetRepositories()...), tags), code(r.GetWho()...)})
	}
	return t
}

// pushRulesSection lists everything that can deny a push, or delete the pushed tag later.
func (c *Console) pushRulesSection(v *visit, at place, res *adminv1.GetOwnAccessResponse) element {
	t := &table{Key: "own.rules", Empty: "own.rules.none", Columns: []column{{Key: "audit.rule"}, {Key: "own.effect", Text: true}}}
	add := func(kind, name string, scope element, effects ...element) {
		t.add("", []element{lines(tr("own.kind."+kind), muted(plain(name))), lines(append(effects, muted(scope))...)})
	}
	freezes, err := invoke(v, c.api.Care.ListFreezes, &adminv1.ListFreezesRequest{})
	for _, f := range freezes.GetFreezes() {
		if pattern := f.GetRepositories(); pattern == policy.Everything || strings.HasPrefix(pattern, at.Name()+"/") {
			add("freeze", f.GetReason(), ruleScope([]string{pattern}, nil), tr("own.frozen", dated(f.GetUntil())))
		}
	}
	if c.imageAdvice(v, at.Pattern(), "", false).Cache {
		add("cache", "", ruleScope([]string{at.Pattern()}, nil), tr("look.proxied_help"))
	}
	for _, p := range res.GetProtections() {
		add("immutable", p.GetName(), group{ruleScope(p.GetRepositories(), p.GetTags()), exceptions(p.GetExceptTags())},
			tr("own.overwrite", partOf("exempt", p.GetMove())), tr("own.delete", partOf("exempt", p.GetDelete())))
	}
	for _, r := range res.GetSignatureRules() {
		add("signature", r.GetName(), ruleScope(r.GetRepositories(), r.GetTags()),
			requiredSigners(r), when(r.GetRefusePulls(), tr("own.pulls")))
	}
	for _, g := range res.GetVulnerabilityRules() {
		add("vulnerability", g.GetName(), ruleScope(g.GetRepositories(), g.GetTags()),
			gateTerms(g), when(g.GetRefusePulls(), tr("own.pulls")))
	}
	for _, r := range ruleViews(res.GetRetentionRules()...) {
		scope := group{ruleScope(r.GetRepositories(), r.GetTags()), exceptions(append(r.GetExceptRepositories(), r.GetExceptTags()...))}
		add("retention", r.FullName(), scope, partOf("retention", r))
	}
	return section{Title: tr("own.rules"), Help: tr("own.rules.help"), Body: []element{v.problem(err), t}}
}

func ruleScope(repositories, tags []string) element {
	if len(tags) == 0 {
		return tr("own.scope.all", code(repositories...))
	}
	return tr("own.scope.some", code(repositories...), code(tags...))
}

func exceptions(patterns []string) element {
	return when(len(patterns) > 0, group{tr("act.rule.except"), code(patterns...)})
}

// accessURL returns the URL of the visitor's access to the project that the request is about. It returns "" if there is no such
// project, or if the visitor cannot see it.
func (v *visit) accessURL() string {
	project := cmp.Or(v.r.PathValue("project"), v.form("project"))
	for _, repository := range []string{v.r.PathValue("name"), v.query("repository"), v.query("repositories"), v.form("repository")} {
		if project == "" && repository != "" {
			project = repositoryName(repository).Project()
		}
	}
	return v.accessURLOf(project)
}

// accessURLOf is like accessURL for a given project.
func (v *visit) accessURLOf(project string) string {
	if v.user.Name == "" {
		return ""
	}
	at, _ := v.console.projectPlace(v, project, "access") // an error only removes the link
	return at.URL
}

// deniedByRule reports whether a role, a policy, an immutable tag, a freeze or a quota caused an error of the API.
func deniedByRule(err error) bool {
	apiErr, ok := errors.AsType[*connect.Error](err)
	kinds := []metav1.Kind{metav1.Kind_KIND_DENIED, metav1.Kind_KIND_IMMUTABLE, metav1.Kind_KIND_FROZEN, metav1.Kind_KIND_QUOTA}
	return ok && slices.ContainsFunc(apiErr.Details(), func(detail *connect.ErrorDetail) bool {
		value, _ := detail.Value() // nil for an unknown type
		refusal, _ := value.(*metav1.Refusal)
		return slices.Contains(kinds, refusal.GetKind())
	})
}
