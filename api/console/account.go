package console

import (
	"errors"
	"net/http"
	"strings"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const accountPath = home + "account"

// fewRecoveryCodes is the number of unused recovery codes at which the account page warns.
const fewRecoveryCodes = 2

// routeAccount adds the pages on which local users manage their own credentials.
func (c *Console) routeAccount() {
	c.page(accountPath, c.account)
	c.page(accountPath+"/password", forLocalUser(c.passwordChange))
	c.page(accountPath+"/totp", forLocalUser(c.totpSetup))
	c.page(accountPath+"/totp/remove", forLocalUser(c.totpRemoval))
	c.page(accountPath+"/totp/recovery", forLocalUser(c.recoveryRenewal))
	c.open("GET "+auth.LinkPath, func(v *visit) error { return c.askForLink(v, nil) })
	c.open("POST "+choosePasswordPath, c.choosePassword)
	c.open("POST "+enrollPath, c.confirmEnrollment)
}

// forLocalUser redirects all other visitors to the account page.
func forLocalUser(build func(*visit) *page) pageBuilder {
	return func(v *visit, _ place) (*page, error) {
		switch {
		case v.user.anonymous():
			return nil, newConsoleError(http.StatusUnauthorized, "problem.advice.login")
		case v.user.local == nil:
			return nil, v.redirect(accountPath)
		}
		return build(v), nil
	}
}

func (c *Console) account(v *visit, _ place) (*page, error) {
	if v.user.anonymous() {
		return nil, newConsoleError(http.StatusUnauthorized, "problem.advice.login")
	}
	if !v.user.CanLogIn {
		return nil, v.redirect(home)
	}
	p := &page{Title: v.text("account.title"), Help: plain(v.userName())}
	if v.user.local == nil {
		p.Body = []element{note(info, tr("account.external"))}
		return p, nil
	}
	p.Body = []element{
		section{Title: tr("account.password"), Help: tr("account.password.change.help"), Actions: []action{
			{Key: "account.password.change", ID: "change-password", Href: accountPath + "/password"},
		}},
		totpSection(v.user.local),
	}
	return p, nil
}

func (c *Console) passwordChange(v *visit) *page {
	f := &inputForm{ID: "save-password", Key: "account.password.change", Cancel: accountPath}
	f.Fields = append(v.proofFields(), newPasswordFields()...)
	f.Do = func() error {
		password, err := v.newPassword()
		if err != nil {
			return err
		}
		if err := c.cfg.Logins.ChangePassword(v.r, v.proof(), password); err != nil {
			return v.credentialError(err)
		}
		return v.done(accountPath, "account.password.changed")
	}
	return &page{Title: v.text("account.password.change"), Help: tr("account.password.change.help"), Body: []element{f}}
}

func (v *visit) userName() string { return strings.TrimPrefix(v.user.Subject, policy.KindUser) }

// proofFields asks for the current credentials, so that a stolen session is not enough to change them.
func (v *visit) proofFields() formFields {
	fields := formFields{
		{Name: "user", Kind: usernameField, Value: v.userName()},
		{Name: "current", Key: "account.password.current", Kind: passwordField, Required: true},
	}
	if v.user.local.TOTP {
		fields = append(fields, formField{Name: "code", Key: "account.code", Kind: codeField, Required: true})
	}
	return fields
}

func (v *visit) proof() auth.Proof {
	return auth.Proof{User: v.userName(), Password: v.r.PostForm.Get("current"), Code: v.form("code")}
}

func newPasswordFields() formFields {
	return formFields{
		{Name: "password", Key: "account.password.new", Kind: secretField, Required: true},
		{Name: "repeated", Key: "account.password.repeated", Kind: secretField, Required: true},
	}
}

// newPassword returns the value of newPasswordFields. It does not trim the password.
func (v *visit) newPassword() (string, error) {
	password := v.r.PostForm.Get("password")
	if password != v.r.PostForm.Get("repeated") {
		return "", badRequest("account.bad.repeated")
	}
	return password, nil
}

// credentialError translates an error of the authenticator for a form. The result never has the status 401, which would
// replace the form with the login page.
func (v *visit) credentialError(err error) error {
	v.setRetryAfter(err)
	switch {
	case errors.Is(err, auth.ErrPasswordLength):
		return badRequest("account.bad.length", auth.MinPassword, auth.MaxPassword)
	case errors.Is(err, auth.ErrPasswordGuessable):
		return badRequest("account.bad.guessable")
	case errors.Is(err, auth.ErrWrongLogin):
		return badRequest("account.bad.password")
	case errors.Is(err, auth.ErrWrongCode), errors.Is(err, auth.ErrCodeRequired):
		return badRequest("account.bad.code")
	case errors.Is(err, auth.ErrInvalidLink):
		return badRequest("account.bad.link")
	case meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED:
		return newConsoleError(http.StatusForbidden, "account.bad.login", auth.Reason(err))
	}
	return err
}
