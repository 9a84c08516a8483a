package console

import (
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// routeLocalUsers adds the pages on which admins manage the accounts of local users.
func (c *Console) routeLocalUsers() {
	c.adminTab("users/new", c.userCreation)
	c.adminTab("users/edit", c.aboutLocalUser(c.userForm))
	c.adminTab("users/reset", c.aboutLocalUser(c.passwordReset))
	c.adminTab("users/totp", c.aboutLocalUser(c.secondFactorRemoval))
	c.adminTab("users/imported", c.importedCredentials)
	c.adminTab("users/imported/retire", c.importedRetirement)
}

// aboutLocalUser looks up the local user that the URL names. back is the URL of the user's page.
func (c *Console) aboutLocalUser(build func(v *visit, u *adminv1.User, back string) *page) pageBuilder {
	return func(v *visit, at place) (*page, error) {
		name := entryName(v)
		res, err := invoke(v, c.api.Access.ListUsers, &adminv1.ListUsersRequest{Name: name})
		if err != nil {
			return nil, err
		}
		u := named(res.GetUsers(), name)
		if u.GetLocal() == nil {
			return v.gone(at.URL, name)
		}
		return build(v, u, at.link("show", "name", name)), nil
	}
}

// localAccountSection describes the credentials of a local user. It is nil for other users.
func localAccountSection(v *visit, at place, u *adminv1.User) element {
	local, name := u.GetLocal(), u.GetName()
	if local == nil {
		return nil
	}
	cannotReset := at.readOnly() || policy.KindUser+name == v.user.Subject // admins use the account page for their own credentials
	enrolled := local.GetSecondFactor() == "enrolled" || local.GetSecondFactor() == "undecryptable"
	return section{
		Title: tr("user.account"),
		Actions: []action{
			{Key: "frame.button.edit", ID: "edit-user", Href: at.link("edit", "name", name), Hidden: at.readOnly()},
			{Key: "user.reset", ID: "reset-password", Href: at.link("reset", "name", name), Hidden: cannotReset},
			{Key: "account.totp.remove", ID: "remove-totp", Href: at.link("totp", "name", name), Hidden: cannotReset || !enrolled},
		},
		Body: []element{facts{
			{"user.fullname", plain(local.GetFullName())},
			{"user.email", plain(local.GetEmail())},
			{"account.password", passwordBadge(local)},
			{"user.password.changed", when(local.GetPasswordChanged() != nil, ago(local.GetPasswordChanged()))},
			{"user.link.expires", when(local.GetLinkExpires() != nil, dated(local.GetLinkExpires()))},
			{"account.totp", secondFactorBadge(local)},
			{"account.recovery.left", when(enrolled, number(local.GetRecoveryCodes()))},
			{"act.secret.created", group{ago(local.GetCreated()), muted(plain(local.GetCreatedBy()))}},
		}},
	}
}

func passwordBadge(local *adminv1.LocalUser) element {
	switch local.GetState() {
	case "active":
		return badge(good, tr("act.state.active"))
	case "invited":
		return badge(info, tr("user.invited"))
	}
	return badge(warn, tr("user.reset.needed"))
}

func secondFactorBadge(local *adminv1.LocalUser) element {
	switch local.GetSecondFactor() {
	case "":
		return nil
	case "required":
		return badge(warn, tr("user.totp.required"))
	case "undecryptable":
		return badge(warn, tr("user.totp.undecryptable"))
	}
	return totpBadge(local.GetSecondFactor() == "enrolled")
}

func userDetailFields(local *adminv1.LocalUser) formFields {
	return formFields{
		{Name: "full_name", Key: "user.fullname", Value: local.GetFullName()},
		{Name: "email", Key: "user.email", Value: local.GetEmail()},
	}
}

func linkLifetimeField() formField {
	return formField{
		Name: "link_lifetime", Key: "user.link.lifetime", Kind: selectField, Value: "72h",
		Choices: []string{"1h", "24h", "72h", "168h", "720h"}, ChoiceKey: "act.span.",
	}
}

func (c *Console) userCreation(v *visit, at place) (*page, error) {
	f := &inputForm{ID: "create-user", Key: "user.create", Cancel: at.URL}
	f.Fields = append(formFields{{Name: "name", Key: "login.user", Required: true}}, userDetailFields(nil)...)
	f.Fields = append(f.Fields, linkLifetimeField())
	f.Do = func() error {
		lifetime, err := v.formDuration("link_lifetime")
		if err != nil {
			return err
		}
		name := v.form("name")
		res, err := invoke(v, c.api.User.CreateUser, &adminv1.CreateUserRequest{
			Name: name, FullName: v.form("full_name"), Email: v.form("email"), LinkLifetime: durationpb.New(lifetime),
		})
		if err != nil {
			return err
		}
		return showPasswordLink(v, name, res.GetLink(), res.GetWarnings(), at.link("show", "name", name))
	}
	return &page{Title: v.text("user.new"), Help: tr("user.new.help"), Body: []element{f}}, nil
}

func showPasswordLink(v *visit, name string, issued *adminv1.IssuedLink, warnings []string, back string) error {
	url := issued.GetUrl()
	if strings.HasPrefix(url, "/") { // http.host is not set
		url = v.user.Site.String() + url
	}
	return v.render("admin_users_link", struct {
		Name, URL, BackURL string
		Expires            time.Time
		Warnings           []string
	}{name, url, back, issued.GetExpires().AsTime(), warnings})
}

func (c *Console) userForm(v *visit, u *adminv1.User, back string) *page {
	f := &inputForm{ID: "save-user", Key: "frame.button.save", Cancel: back, Fields: userDetailFields(u.GetLocal())}
	f.Seen = fingerprint(u.GetLocal().GetFullName(), u.GetLocal().GetEmail())
	f.Do = func() error {
		req := &adminv1.UpdateUserRequest{Name: u.GetName(), FullName: new(v.form("full_name")), Email: new(v.form("email"))}
		res, err := invoke(v, c.api.User.UpdateUser, req)
		if err != nil {
			return err
		}
		return v.doneWith(back, res.GetWarnings(), "admin.saved", u.GetName())
	}
	return &page{Title: v.text("admin.edit", u.GetName()), Body: []element{f}}
}

func (c *Console) passwordReset(v *visit, u *adminv1.User, back string) *page {
	f := &inputForm{ID: "confirm-reset", Key: "user.reset", Cancel: back, Fields: formFields{linkLifetimeField()}}
	// Reloading the result must not revoke the link that the admin has passed on, or the password that it has set.
	f.Seen = fingerprint(u.GetLocal().GetLinkExpires().AsTime(), u.GetLocal().GetPasswordChanged().AsTime())
	f.Do = func() error {
		lifetime, err := v.formDuration("link_lifetime")
		if err != nil {
			return err
		}
		req := &adminv1.ResetPasswordRequest{Name: u.GetName(), LinkLifetime: durationpb.New(lifetime)}
		res, err := invoke(v, c.api.User.ResetPassword, req)
		if err != nil {
			return err
		}
		return showPasswordLink(v, u.GetName(), res.GetLink(), res.GetWarnings(), back)
	}
	return confirmation(v.text("user.reset.title", u.GetName()), f, paragraph(tr("user.reset.help")))
}

func (c *Console) secondFactorRemoval(v *visit, u *adminv1.User, back string) *page {
	f := &inputForm{ID: "confirm-removal", Key: "account.totp.remove", Cancel: back, Do: func() error {
		res, err := invoke(v, c.api.User.UpdateUser, &adminv1.UpdateUserRequest{Name: u.GetName(), RemoveSecondFactor: true})
		if err != nil {
			return err
		}
		return v.doneWith(back, res.GetWarnings(), "account.totp.removed", u.GetName())
	}}
	return confirmation(v.text("user.totp.remove.title", u.GetName()), f, paragraph(tr("user.totp.remove.help")))
}
