package console

import (
	"cmp"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// membersShown is the number of a group's members that its row lists.
const membersShown = 10

func (c *Console) usersAndGroups(v *visit, at place) (*page, error) {
	res, err := invoke(v, c.api.Access.ListUsers, &adminv1.ListUsersRequest{PageSize: listRows, PageToken: v.query("page")})
	if err != nil {
		return nil, err
	}
	users := &table{Key: "admin.users", Empty: "admin.users.none", Pager: pagerOf(v, "", res.GetNextPageToken()), Columns: []column{
		{Key: "act.name"}, {Key: "act.state"}, {Key: "admin.user.source", Wide: true}, {Key: "admin.groups", Text: true, Wide: true},
		{Key: "nav.tokens", Number: true, Wide: true}, {Key: "act.secret.used", Wide: true},
	}}
	for _, u := range res.GetUsers() {
		source, toggle := u.GetSource(), action{
			Key:    "admin.user.disable",
			Href:   at.link("state", "name", u.GetName()),
			Hidden: at.readOnly(),
		}
		if u.GetInHtpasswd() {
			source = cmp.Or(source, "htpasswd")
		}
		state := badge(good, tr("act.state.active"))
		switch {
		case u.GetDisabled():
			state = badge(bad, tr("act.robot.disabled"))
			toggle.Key = "admin.user.enable"
			toggle.Href = at.link("state", "name", u.GetName(), "enable", "1")
		case u.GetAbsent():
			state = badge(warn, tr("admin.user.absent"))
		case source == "":
			state = badge(neutral, tr("admin.user.unknown"))
		}
		users.add(
			u.GetName(),
			[]element{plain(u.GetName()), state, plain(source), code(u.GetGroups()...), number(u.GetTokens()), ago(u.GetLastUsed())},
			toggle,
		)
	}
	current, err := c.accessPolicy(v)
	groups := &table{
		Key:     "admin.groups",
		Empty:   "admin.groups.none",
		Columns: []column{{Key: "act.name"}, {Key: "admin.group.members", Text: true}},
	}
	for _, g := range current.GetGroups() {
		members := g.GetMembers()
		groups.addObject(objectRef{groupKind, g.GetName()}, g.GetName(), []element{plain(g.GetName()), group{
			code(members[:min(len(members), membersShown)]...),
			when(len(members) > membersShown, muted(tr("admin.more", number(len(members)-membersShown)))),
		}},
			action{Key: "frame.button.edit", Href: at.link("group", "name", g.GetName()), Hidden: at.readOnly()},
			action{Key: "frame.button.remove", Href: at.link("group/remove", "name", g.GetName()), Hidden: at.readOnly()})
	}
	return &page{Body: []element{
		section{Title: tr("admin.users"), Help: tr("admin.users.intro"), Body: []element{users}},
		section{Title: tr("admin.groups"), Help: tr("admin.groups.intro"), Body: []element{groups}, Actions: []action{
			{Key: "admin.group.new", ID: "new-group", Icon: "plus", Href: at.link("group"), Hidden: at.readOnly()},
		}},
	}}, err
}

// userState disables or enables a user.
func (c *Console) userState(v *visit, at place) (*page, error) {
	name, enable, key := entryName(v), v.query("enable") != "", "admin.user.disable"
	if enable {
		key = "admin.user.enable"
	}
	return &page{Title: v.text(key+".title", name), Body: []element{
		paragraph(tr(key + ".help")), when(!enable && policy.KindUser+name == v.user.Subject, note(warn, tr("admin.user.self"))),
		&inputForm{ID: "set-state", Key: key, Danger: !enable, Cancel: at.URL, Do: func() error {
			req := &adminv1.DisableSubjectRequest{Subject: policy.KindUser + name, Enable: enable}
			res, err := invoke(v, c.api.Access.DisableSubject, req)
			if err != nil {
				return err
			}
			return v.doneWith(at.URL, res.GetWarnings(), "admin.saved", name)
		}},
	}}, nil
}

func (c *Console) groupForm(v *visit, at place) (*page, error) {
	current, err := c.accessPolicy(v)
	if err != nil {
		return nil, err
	}
	name, title := entryName(v), v.text("admin.group.new")
	old := named(current.GetGroups(), name)
	if name != "" {
		title = v.text("admin.edit", name)
		if old == nil {
			return v.gone(at.URL, name)
		}
	}
	f := &inputForm{ID: "save-group", Cancel: at.URL, Seen: fingerprint(old.GetMembers()), Fields: append(nameField(name),
		formField{Name: "members", Key: "admin.group.members", Kind: areaField, Value: strings.Join(old.GetMembers(), "\n")},
	)}
	return &page{Title: title, Object: objectRef{groupKind, name}, Body: []element{c.withPreview(v, f, func() (policyEdit, error) {
		g := &metav1.Group{Name: cmp.Or(name, v.form("name")), Members: v.formSubjects("members", old.GetMembers())}
		if old == nil && named(current.GetGroups(), g.GetName()) != nil {
			return policyEdit{}, badRequest("admin.taken", g.GetName())
		}
		next := &metav1.Policy{Groups: append(withoutEntry(current.GetGroups(), name), g)}
		return policyEdit{current: current, next: next, section: policy.SectionGroups}, nil
	})}}, nil
}

func (c *Console) groupRemoval(v *visit, at place) (*page, error) {
	current, err := c.accessPolicy(v)
	if err != nil {
		return nil, err
	}
	name := entryName(v)
	old := named(current.GetGroups(), name)
	if old == nil {
		return v.gone(at.URL, name)
	}
	next := &metav1.Policy{Groups: withoutEntry(current.GetGroups(), name)}
	edit := policyEdit{current: current, next: next, section: policy.SectionGroups}
	return c.editRemoval(v, at, objectRef{groupKind, name}, edit, fingerprint(old.GetMembers()))
}
