// Package login implements the client side of logins. It exchanges a password or an OIDC ID token for a registry secret,
// stores the secret for docker and podman, and responds to the kubelet's credential provider requests. It also changes a
// local user's password and second factor.
//
// # Guarantees
//
//   - A password or ID token is sent only to the named registry, and is never stored. The same applies to the issuer's access
//     token, which is sent only if the ID token lacks a claim that the registry expects.
//   - Requests use TLS, except on loopback, and never follow a redirect.
//   - A secret is printed only on request.
//
// # Non-guarantees
//
//   - The package does not verify ID tokens. The registry does.
package login

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/auth"
)

// Options selects how Login obtains credentials and what it does with the secret. Without TokenFile and Audience, the user logs
// in interactively.
type Options struct {
	// User selects a login as a local user, which is also the default if the registry has no issuer.
	User, Password string
	// Prompter asks for a missing name or password, and for a code. Required.
	Prompter *Prompter

	// Provider names the issuer for an interactive login, if the registry has several.
	Provider string
	// Device selects the device flow instead of a browser on this machine.
	Device bool
	// Port is the loopback port that the browser is redirected to. Zero means any free port.
	Port uint16

	// TokenFile is the file with the ID token of a CI job, or "-" for standard input.
	TokenFile string
	// Audience, if set, requests an ID token for this audience from GitHub Actions.
	Audience string
	// Robot names the robot account, if several trust the job.
	Robot string

	// Lifetime is the lifetime of the secret. Zero means the longest lifetime that the registry allows.
	Lifetime time.Duration
	// Print leaves the credential files unchanged, for a caller that prints the secret instead.
	Print bool
}

// Login exchanges credentials for a secret and stores the secret for docker and podman. It returns the session and the names
// of the credential files. Instructions for an interactive login are written to prompts.
func (r Registry) Login(ctx context.Context, o Options, stdin io.Reader, prompts io.Writer) (s auth.Session, stored []string, err error) {
	var files credentialFiles
	if !o.Print { // open the files first: a token can be exchanged only once, and a broken file must not waste it
		if files, err = openCredentialFiles(r.Host()); err != nil {
			return s, nil, err
		}
	}
	machine, _ := os.Hostname() // the name only helps to tell tokens apart
	form := url.Values{
		"expires_in":  {strconv.FormatInt(int64(o.Lifetime/time.Second), 10)},
		"description": {fmt.Sprintf("login on %.64s", Printable(machine))},
	}
	if err := o.addCredentials(ctx, r, form, stdin, prompts); err != nil {
		return s, nil, err
	}
	if err := r.postWithCode(ctx, o.Prompter, auth.LoginPath, form, &s); err != nil {
		return s, nil, err
	}
	if err := o.storeSession(ctx, r, files, s); err != nil {
		// The secret was not stored, so revoke it; if this fails, it expires unused.
		_, _ = r.revoke(ctx, credential{s.Username, s.Password})
		return s, nil, err
	}
	return s, files.names(), nil
}

// addCredentials adds a password or an ID token to the form of a login.
func (o Options) addCredentials(ctx context.Context, r Registry, form url.Values, stdin io.Reader, prompts io.Writer) (err error) {
	var t tokens
	switch {
	case o.User != "":
		return askCredentials(o.Prompter, form, o.User, o.Password)
	case o.TokenFile != "":
		t.id, err = readToken(stdin, o.TokenFile)
	case o.Audience != "":
		t.id, err = tokenFromGitHub(ctx, o.Audience)
	default:
		var offered auth.Providers
		if err := r.call(ctx, http.MethodGet, nil, nil, &offered); err != nil {
			return err
		}
		wantsIssuer := o.Provider != "" || o.Device || o.Port != 0
		if offered.Local && len(offered.Providers) == 0 && !wantsIssuer {
			return askCredentials(o.Prompter, form, "", "")
		}
		t, err = o.interactiveToken(ctx, r, offered.Providers, prompts)
	}
	form.Set("id_token", t.id)
	form.Set("username", o.Robot)
	if t.access != "" {
		form.Set("access_token", t.access)
	}
	return err
}

func (o Options) storeSession(ctx context.Context, r Registry, files credentialFiles, s auth.Session) error {
	switch {
	case s.Username == "" || s.Password == "":
		return fmt.Errorf("%s responded to %s without a name and a secret", r.Host(), auth.LoginPath)
	case o.Robot != "" && s.Username != o.Robot:
		return fmt.Errorf("--robot: %s does not trust this ID token, which belongs to %s", o.Robot, Printable(s.Subject))
	}
	var previous []credential
	// Keep a robot's previous secret valid: another job that shares the file may be pushing with it.
	if !strings.HasPrefix(s.Subject, "robot:") {
		previous, _ = files.erase(ctx, r.Host()) // if a file cannot be written, the call of store below reports it
	}
	err := files.store(ctx, r.Host(), credential{s.Username, s.Password})
	for _, c := range previous {
		_, _ = r.revoke(ctx, c) // if this fails, the secret expires unused
	}
	return err
}

// Logout removes the stored credentials, even if the registry is unreachable, and revokes a secret that was issued by
// Login. It reports whether it removed and revoked anything.
func (r Registry) Logout(ctx context.Context) (removed, revoked bool, err error) {
	files, err := openCredentialFiles(r.Host())
	if err != nil {
		return false, false, err
	}
	erased, failure := files.erase(ctx, r.Host())
	for _, c := range erased {
		wasRevoked, err := r.revoke(ctx, c)
		revoked = revoked || wasRevoked
		if err != nil && failure == nil {
			failure = fmt.Errorf("the stored credentials were removed, but the secret stays valid until it expires: %s", err.Error())
		}
	}
	return len(erased) > 0, revoked, failure
}
