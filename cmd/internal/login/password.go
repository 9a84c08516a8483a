package login

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/pontoon-registry/pontoon/api/auth"
)

// askCredentials adds a user name and a password to form, and asks for those that are empty.
func askCredentials(p *Prompter, form url.Values, user, password string) (err error) {
	if user == "" {
		user, err = p.Ask("User name")
	}
	if err == nil && password == "" {
		password, err = p.AskSecret("Password")
	}
	form.Set("username", user)
	form.Set("password", password)
	return err
}

// postWithCode posts a form. If the registry requires a second factor, it asks for the code and posts the form again.
func (r Registry) postWithCode(ctx context.Context, p *Prompter, path string, form url.Values, response any) error {
	err := r.callPath(ctx, http.MethodPost, path, form, nil, response)
	rejected, ok := errors.AsType[*statusError](err)
	if !ok || !rejected.needsCode {
		return err
	}
	code, err := p.Ask("Authentication code or recovery code")
	if err != nil {
		return err
	}
	form.Set("code", code)
	return r.callPath(ctx, http.MethodPost, path, form, nil, response)
}

// ChangePassword changes a local user's password, and returns the user's name. It asks for the name if user is empty.
func (r Registry) ChangePassword(ctx context.Context, p *Prompter, user string) (string, error) {
	form := url.Values{}
	if err := askCredentials(p, form, user, ""); err != nil {
		return "", err
	}
	user, _, err := r.setPassword(ctx, p, form)
	return user, err
}

// Redeem asks for a new password and sets it with a link. It returns the user's name and the password.
func (r Registry) Redeem(ctx context.Context, p *Prompter, link Link) (user, password string, err error) {
	user, password, err = r.setPassword(ctx, p, url.Values{"token": {link.token}})
	rejected, ok := errors.AsType[*statusError](err)
	if ok && rejected.status == http.StatusBadRequest {
		err = fmt.Errorf("%w. The link was not used up, so you can run the command again", err)
	}
	return user, password, err
}

func (r Registry) setPassword(ctx context.Context, p *Prompter, form url.Values) (user, password string, err error) {
	password, err = p.AskNewPassword()
	if err != nil {
		return "", "", err
	}
	form.Set("new_password", password)
	var changed credential
	err = r.postWithCode(ctx, p, auth.PasswordPath, form, &changed)
	return changed.Username, password, err
}
