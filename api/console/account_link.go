package console

import "strings"

const choosePasswordPath = loginPath + "/password"

// askForLink renders the page that a password link opens. The link's secret is in its fragment, which browsers send neither
// in a request nor in Referer (CONSOLE-8). The script submits it. Without the script, the user pastes the link.
func (c *Console) askForLink(v *visit, linkErr error) error {
	if !v.user.CanLogIn {
		return v.redirect(home)
	}
	p := &page{Title: v.text("account.link.title")}
	p.Actions = []action{{Key: "frame.login", Href: loginPath, Hidden: linkErr == nil}} // users return through their used link
	failure := v.problem(linkErr)
	if key := c.loginUnavailableKey(v); key != "" {
		p.Body = []element{note(warn, tr(key))}
		return p.render(v, place{}, failure)
	}
	p.Body = []element{&inputForm{
		ID: "open-link", Key: "account.continue", Action: choosePasswordPath, Problem: failure,
		Fields: formFields{{Name: "link", Key: "account.link.paste", Required: true}},
	}}
	return p.render(v, place{}, failure)
}

// choosePassword shows and handles the password form for a submitted link. Only an accepted password uses the link up.
func (c *Console) choosePassword(v *visit) error {
	pasted := v.form("link")
	secret := pasted[strings.LastIndex(pasted, "#")+1:]
	name, err := c.cfg.Logins.LinkUser(v.r, secret)
	if err != nil {
		return c.askForLink(v, v.credentialError(err))
	}
	f := &inputForm{ID: "set-password", Key: "account.link.set", Fields: append(formFields{
		{Name: "link", Kind: hiddenField, Value: secret},
		{Name: "user", Kind: usernameField, Value: name},
	}, newPasswordFields()...)}
	f.Do = func() error {
		password, err := v.newPassword()
		if err != nil {
			return err
		}
		if _, err := c.cfg.Logins.RedeemLink(v.r, secret, password); err != nil {
			return v.credentialError(err)
		}
		return v.done(loginPath, "account.link.done", name)
	}
	p := &page{Title: v.text("account.link.title"), Help: tr("account.link.user", plain(name)), Body: []element{f}}
	if v.form(formIDField) != f.ID {
		return p.render(v, place{}, nil)
	}
	return p.submit(v, place{}, false)
}
