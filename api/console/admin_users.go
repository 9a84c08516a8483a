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

func (c *Console) userTable(v *visit, at place) (*table, error) {
	res, err := invoke(v, c.api.Access.ListUsers, &adminv1.ListUsersRequest{
		Query: v.query("q"), PageSize: listRows, PageToken: v.query("page"),
	})
	if err != nil {
		return nil, err
	}
	users := &table{Key: "admin.users", Empty: "admin.users.none", Pager: pagerOf(v, "", res.GetNextPageToken()), Columns: []column{
		{Key: "act.name"}, {Key: "act.state"}, {Key: "admin.user.source", Wide: true}, {Key: "account.totp", Wide: true},
		{Key: "admin.groups", Text: true, Wide: true}, {Key: "nav.tokens", Number: true, Wide: true}, {Key: "act.secret.used", Wide: true},
	}}
	for _, u := range res.GetUsers() {
		name := u.GetName()
		toggle := action{Key: "admin.user.disable", Href: at.link("state", "name", name), Hidden: at.readOnly()}
		if u.GetDisabled() {
			toggle.Key, toggle.Href = "admin.user.enable", at.link("state", "name", name, "enable", "1")
		}
		users.add(name, []element{
			group{anchor(at.link("show", "name", name), plain(name)), hint(plain(u.GetLocal().GetFullName()))},
			userBadge(u), userSource(u), secondFactorBadge(u.GetLocal()),
			code(u.GetGroups()...), number(u.GetTokens()), ago(u.GetLastUsed()),
		}, toggle)
	}
	return users, nil
}

func userBadge(u *adminv1.User) element {
	switch {
	case u.GetDisabled():
		return badge(bad, tr("act.robot.disabled"))
	case u.GetLocal() != nil:
		return passwordBadge(u.GetLocal())
	case u.GetAbsent():
		return badge(warn, tr("admin.user.absent"))
	case userSource(u) == nil:
		return badge(neutral, tr("admin.user.unknown"))
	}
	return badge(good, tr("act.state.active"))
}

// userSource returns nil for a name without a known login.
func userSource(u *adminv1.User) element {
	switch {
	case u.GetLocal() != nil:
		return tr("user.local")
	case u.GetInHtpasswd():
		return plain(cmp.Or(u.GetSource(), "htpasswd"))
	}
	return plain(u.GetSource())
}

func (c *Console) usersAndGroups(v *visit, at place) (*page, error) {
	users, err := c.userTable(v, at)
	if err != nil {
		return nil, err
	}
	search := v.filters("search-users", "frame.search", formField{Name: "q", Key: "user.search"})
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
		section{Title: tr("admin.users"), Help: tr("admin.users.intro"), Body: []element{search, users}, Actions: []action{
			c.importedAction(v, at),
			{Key: "user.new", ID: "new-user", Icon: "plus", Href: at.link("new"), Primary: true, Hidden: at.readOnly()},
		}},
		section{Title: tr("admin.groups"), Help: tr("admin.groups.intro"), Body: []element{groups}, Actions: []action{
			{Key: "admin.group.new", ID: "new-group", Icon: "plus", Href: at.link("group"), Hidden: at.readOnly()},
		}},
	}}, err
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
