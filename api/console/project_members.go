package console

import (
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (c *Console) members(v *visit, at place) (*page, error) {
	res, err := invoke(v, c.api.Project.ListProjectMembers, &adminv1.ListProjectMembersRequest{Project: at.Name()})
	if notFound(err) {
		return c.uncreatedProject(v, at), nil
	}
	if err != nil {
		return nil, err
	}
	members := &table{
		Key:     "tab.members",
		Empty:   "member.none",
		Columns: []column{{Key: "member.subject"}, {Key: "member.role"}, {Key: "member.added", Wide: true}},
	}
	for _, m := range res.GetMembers() {
		subject := m.GetSubject()
		name := markDisabled(plain(subject), subject, res.GetDisabled())
		members.addObject(objectRef{memberKind, at.Name() + "/" + subject}, subject,
			[]element{name, code(m.GetRole()), group{ago(m.GetAdded().GetWallTime()), muted(plain(m.GetAdded().GetActor()))}},
			action{Key: "frame.button.edit", Href: at.link("edit", "subject", subject), Hidden: at.readOnly()},
			action{Key: "frame.button.remove", Href: at.link("remove", "subject", subject), Hidden: at.readOnly()})
	}
	rules := &table{
		Key: "member.rules",
		Columns: []column{
			{Key: "act.name"},
			{Key: "member.subject", Text: true},
			{Key: "member.role"},
			{Key: "look.repositories", Wide: true, Text: true},
		},
	}
	for _, r := range res.GetRules() {
		rules.addObject(objectRef{accessRuleKind, r.GetName()}, r.GetName(), []element{
			plain(r.GetName()),
			group(each(r.GetWho(), func(who string) element { return markDisabled(code(who), who, res.GetDisabled()) })),
			code(r.GetRole()),
			group{code(r.GetRepositories()...), when(len(r.GetTags()) > 0, group{muted(tr("act.tags")), code(r.GetTags()...)})},
		})
	}
	return &page{
		Help:    tr("member.help"),
		Actions: []action{{Key: "member.add", ID: "add-member", Icon: "plus", Primary: true, Href: at.link("edit"), Hidden: at.readOnly()}},
		Body: []element{warnings(res.GetWarnings()), members,
			when(len(rules.Rows) > 0, section{Title: tr("member.rules"), Help: tr("member.rules.help"), Body: []element{rules}})},
	}, nil
}

// findMember returns the member that the URL names, or nil if there is none, and the warnings about the project.
func (c *Console) findMember(v *visit, at place) (*metav1.ProjectMember, []string, error) {
	res, err := invoke(v, c.api.Project.ListProjectMembers, &adminv1.ListProjectMembersRequest{Project: at.Name()})
	subject := v.r.URL.Query().Get("subject") // not v.query, which trims characters that a name may have
	if i := slices.IndexFunc(res.GetMembers(), func(m *metav1.ProjectMember) bool { return m.GetSubject() == subject }); i >= 0 {
		return res.GetMembers()[i], res.GetWarnings(), nil
	}
	return nil, res.GetWarnings(), err
}

// forceField lets a registry-wide admin leave a project without an admin of its own.
func (c *Console) forceField(v *visit, m *metav1.ProjectMember) formFields {
	if m.GetRole() != "admin" || !c.isRegistryAdmin(v) {
		return nil
	}
	return formFields{{Name: "force", Key: "member.force", Kind: checkField}}
}

func (c *Console) memberForm(v *visit, at place) (*page, error) {
	old, shown, err := c.findMember(v, at)
	if err != nil {
		return nil, err
	}
	role := roleField("member.role")
	role.Value = "developer"
	title, fields := v.text("member.add"), formFields{
		{Name: "kind", Key: "member.kind", Kind: selectField, Choices: []string{"user", "group", "robot"}, ChoiceKey: "member.kind."},
		c.memberNameField(v, at),
	}
	if old != nil {
		title, fields, role.Value = v.text("member.edit", old.GetSubject()), nil, old.GetRole()
	} else if subject := v.query("subject"); subject != "" {
		return v.gone(at.URL, subject)
	}
	return &page{Title: title, Object: objectRef{memberKind, at.Name() + "/" + old.GetSubject()}, Body: []element{&inputForm{
		ID:     "save-member",
		Key:    "frame.button.save",
		Cancel: at.URL,
		Seen:   fingerprint(old.GetRole()),
		Fields: slices.Concat(fields, formFields{role}, c.forceField(v, old)),
		Do: func() error {
			subject := old.GetSubject()
			if old == nil {
				subject = typedSubject(v.form("kind"), v.form("name"))
			}
			res, err := invoke(v, c.api.Project.SetProjectMember,
				&adminv1.SetProjectMemberRequest{Project: at.Name(), Subject: subject, Role: v.form("role"), Force: v.form("force") != ""})
			if err != nil {
				return err
			}
			// The list shows the others.
			fresh := slices.DeleteFunc(res.GetWarnings(), func(w string) bool { return slices.Contains(shown, w) })
			return v.doneWith(c.afterMemberChange(v, at), fresh, "member.saved", res.GetMember().GetSubject(), v.form("role"))
		},
	}}}, nil
}

// typedSubject combines the fields of the form. A name that already has a kind is kept.
func typedSubject(kind, name string) string {
	kinds := []string{policy.KindUser, policy.KindGroup, policy.KindRobot, policy.KindLogin}
	hasKind := slices.ContainsFunc(kinds, func(kind string) bool { return strings.HasPrefix(name, kind) })
	if hasKind || (kind == "group" && name == policy.Everybody) {
		return name
	}
	return kind + ":" + name
}

// afterMemberChange returns the list of members, or the start page if the visitor has just lost access to that list.
func (c *Console) afterMemberChange(v *visit, at place) string {
	if c.verbsOn(v, at.Pattern()).Has(string(policy.Review)) {
		return at.URL
	}
	return home
}

func (c *Console) memberRemoval(v *visit, at place) (*page, error) {
	m, _, err := c.findMember(v, at)
	if err != nil {
		return nil, err
	}
	if m == nil {
		return v.gone(at.URL, v.query("subject"))
	}
	subject := m.GetSubject()
	p, err := c.offboardingPage(v, offboardingForm{
		title: v.text("member.remove", subject),
		intro: paragraph(tr("member.remove.text", code(subject), code(m.GetRole()))),
		request: &adminv1.OffboardRequest{
			Subject: subject, Project: at.Name(), Action: adminv1.OffboardAction_OFFBOARD_ACTION_REMOVE_MEMBER,
		},
		form: &inputForm{
			ID: "remove", Key: "frame.button.remove", Danger: true, Cancel: at.URL,
			Seen: fingerprint(m.GetRole()), Fields: c.forceField(v, m),
		},
		done: func(warnings []string) error {
			return v.doneWith(c.afterMemberChange(v, at), warnings, "member.removed", subject)
		},
	})
	if err != nil {
		return nil, err
	}
	return p.about(memberKind, at.Name()+"/"+subject), nil
}
