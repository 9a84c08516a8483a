package console

import (
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// userDetails shows everything that a user has.
func (c *Console) userDetails(v *visit, at place) (*page, error) {
	res, err := invoke(v, c.api.Offboarding.DescribeUser, &adminv1.DescribeUserRequest{Name: entryName(v)})
	if notFound(err) || entryName(v) == "" {
		return v.gone(at.URL, entryName(v))
	}
	if err != nil {
		return nil, err
	}
	u, name := res.GetUser(), res.GetUser().GetName()
	toggle := action{Key: "admin.user.disable", ID: "disable-user", Href: at.link("state", "name", name), Hidden: at.readOnly()}
	if u.GetDisabled() {
		toggle.Key, toggle.ID, toggle.Href = "admin.user.enable", "enable-user", at.link("state", "name", name, "enable", "1")
	}
	undeletable := at.readOnly() || u.GetInHtpasswd() || policy.KindUser+name == v.user.Subject
	return &page{
		Title:   name,
		Actions: []action{toggle, {Key: "offboard.delete", ID: "delete-user", Href: at.link("delete", "name", name), Hidden: undeletable}},
		Body: []element{
			section{Title: tr("offboard.summary"), Body: []element{facts{
				{"act.state", userBadge(u)},
				{"admin.user.source", userSource(u)},
				{"act.secret.used", ago(u.GetLastUsed())},
				{"admin.groups", code(u.GetGroups()...)},
			}}},
			localAccountSection(v, at, u),
			userSection(userRoles(res.GetRoles())),
			userSection(dependentTable(res.GetDependents(), "act.state", dependentState), action{
				Key: "offboard.hand_over", ID: "hand-over-objects", Href: at.link("hand-over", "name", name),
				Hidden: at.readOnly() || len(res.GetDependents()) == 0,
			}),
			userSection(userTokens(res.GetTokens())),
			userSection(userSessions(res.GetSessions())),
		},
	}, nil
}

func userSection(t *table, actions ...action) element {
	var body element = t
	if len(t.Rows) == 0 {
		body = hint(tr("frame.none"))
	}
	return section{Title: tr(t.Key), Actions: actions, Body: []element{body}}
}

func userRoles(roles []*adminv1.UserRole) *table {
	t := &table{Key: "offboard.roles", Columns: []column{
		{Key: "look.repositories", Text: true}, {Key: "member.role"},
		{Key: "offboard.through", Text: true}, {Key: "offboard.rule", Wide: true},
	}}
	for _, r := range roles {
		scope := code(r.GetRepositories()...)
		if r.GetProject() != "" {
			scope = anchor(projectsPath+r.GetProject()+"/members", scope)
		}
		tags := when(len(r.GetTags()) > 0, group{muted(tr("act.tags")), code(r.GetTags()...)})
		t.add(r.GetRule(), []element{group{scope, tags}, code(r.GetRole()), code(r.GetThrough()...), plain(r.GetRule())})
	}
	return t
}

func userTokens(tokens []*adminv1.Secret) *table {
	t := &table{Key: "nav.tokens", Columns: []column{
		{Key: "act.secret.id", Text: true}, {Key: "act.secret.used"}, {Key: "act.secret.expires"},
	}}
	for _, s := range tokens {
		expires := tr("act.span.never")
		if s.GetExpires() != nil {
			expires = ago(s.GetExpires())
		}
		t.add(s.GetId(), []element{group{code(s.GetId()), muted(plain(s.GetDescription()))}, ago(s.GetLastUsed()), expires})
	}
	return t
}

func userSessions(sessions []*adminv1.UserSession) *table {
	t := &table{Key: "offboard.sessions", Columns: []column{
		{Key: "offboard.session"}, {Key: "offboard.method", Wide: true}, {Key: "act.secret.created"}, {Key: "act.secret.expires"},
	}}
	for _, s := range sessions {
		t.add(s.GetId(), []element{code(s.GetId()), plain(s.GetMethod()), ago(s.GetCreated()), ago(s.GetExpires())})
	}
	return t
}

// userState disables or enables a user.
func (c *Console) userState(v *visit, at place) (*page, error) {
	name := entryName(v)
	subject, back := policy.KindUser+name, at.link("show", "name", name)
	if v.query("enable") == "" {
		return c.offboardingPage(v, offboardingForm{
			title:   v.text("admin.user.disable.title", name),
			intro:   group{paragraph(tr("admin.user.disable.help")), when(subject == v.user.Subject, note(warn, tr("admin.user.self")))},
			request: &adminv1.OffboardRequest{Subject: subject, Action: adminv1.OffboardAction_OFFBOARD_ACTION_DISABLE},
			form:    &inputForm{ID: "set-state", Key: "admin.user.disable", Danger: true, Cancel: back},
			done:    func(warnings []string) error { return v.doneWith(at.URL, warnings, "offboard.disabled", name) },
		})
	}
	return &page{Title: v.text("admin.user.enable.title", name), Body: []element{
		paragraph(tr("admin.user.enable.help")),
		&inputForm{ID: "set-state", Key: "admin.user.enable", Cancel: back, Do: func() error {
			res, err := invoke(v, c.api.Access.DisableSubject, &adminv1.DisableSubjectRequest{Subject: subject, Enable: true})
			if err != nil {
				return err
			}
			return v.doneWith(at.URL, sentences(res.GetWarnings()), "admin.saved", name)
		}},
	}}, nil
}

func (c *Console) userDeletion(v *visit, at place) (*page, error) {
	name := entryName(v)
	return c.offboardingPage(v, offboardingForm{
		title: v.text("offboard.delete.title", name),
		intro: paragraph(tr("offboard.delete.help")),
		request: &adminv1.OffboardRequest{
			Subject: policy.KindUser + name, Action: adminv1.OffboardAction_OFFBOARD_ACTION_DELETE, RemoveRoles: true,
		},
		form: &inputForm{ID: "delete", Key: "offboard.delete", Danger: true, Cancel: at.link("show", "name", name)},
		done: func(warnings []string) error { return v.doneWith(at.URL, warnings, "offboard.deleted", name) },
	})
}

func (c *Console) userHandOver(v *visit, at place) (*page, error) {
	name := entryName(v)
	back := at.link("show", "name", name)
	return c.offboardingPage(v, offboardingForm{
		title:   v.text("offboard.hand_over.title", name),
		intro:   paragraph(tr("offboard.hand_over.help")),
		request: &adminv1.OffboardRequest{Subject: policy.KindUser + name},
		form:    &inputForm{ID: "hand-over", Key: "frame.button.save", Danger: true, Cancel: back},
		done:    func(warnings []string) error { return v.doneWith(back, warnings, "admin.saved", name) },
	})
}
