// Package login is the client's side of logging in by an ID token: the verbs login, logout and credential-provider.
//
// It promises that an ID token goes only to the registry that was named and is never stored, that nothing travels in the clear
// beyond loopback or follows a redirect, and that a secret is printed only on request. It proves no token: the registry does.
package login

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

// Program is what these verbs share with all others. All fields are required, and so is a flag registry-ca above them.
type Program struct {
	verb.Frame
	// JSON says whether answers are wanted as ShowJSON writes them.
	JSON     func() bool
	ShowJSON func(any) error
}

// Verbs builds the verbs.
func Verbs(p Program) []*cobra.Command {
	return []*cobra.Command{p.login(), p.logout(), p.credentialProvider()}
}

// options are the flags of login.
type options struct {
	provider, file, audience, robot, expires string
	port                                     uint16
	device, print                            bool
}

func (p Program) login() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use: "login HOST[:PORT]", Short: "Log in with single sign-on (SSO) or with the ID token of a CI job",
		Long: "Exchange an ID token from an issuer in auth.oidc for a registry secret, and store the secret for docker and podman.\n" +
			"Users get the ID token by logging in with a browser. CI jobs provide their own ID token.\n\n" +
			"htpasswd and LDAP users run `docker login` instead: see `pontoon help password`.",
		Example: "  pontoon login registry.example.com\n" +
			"  pontoon login registry.example.com --audience registry.example.com    # on GitHub Actions\n" +
			"  printenv ID_TOKEN | pontoon login registry.example.com --id-token -",
		Args: p.Exactly(1), PreRunE: p.Filled("provider", "id-token", "audience", "robot", "expires"),
		RunE: func(cmd *cobra.Command, args []string) error { return p.logIn(cmd, args[0], o) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.provider, "provider", "", "`NAME` of the issuer, if the registry has several for interactive login")
	flags.BoolVar(&o.device, "device", false, "show a code to enter on another device (default if no browser is available)")
	flags.Uint16Var(&o.port, "port", 0, "redirect the browser to http://127.0.0.1:`PORT`"+callbackPath+" (default: any free port)")
	flags.StringVar(&o.file, "id-token", "", "`FILE` with the ID token of a job, or - for standard input")
	flags.StringVar(&o.audience, "audience", "", "on GitHub Actions: fetch the job's ID token for this `AUDIENCE`")
	flags.StringVar(&o.robot, "robot", "", "`NAME` of the robot account, if several accounts trust the job")
	flags.StringVar(&o.expires, "expires", "", "the secret expires after this `TIME`, such as 30m or 2d (default and maximum: the issuer's lifetime)")
	flags.BoolVar(&o.print, "print", false, "print the secret instead of storing it")
	return cmd
}

// form checks the flags, and answers what they ask of the trade.
func (p Program) form(cmd *cobra.Command, o options) (url.Values, error) {
	job := o.file != "" || o.audience != ""
	lifetime, err := config.ParseDuration(cmp.Or(o.expires, "0s"))
	switch {
	case err != nil || o.expires != "" && lifetime < time.Second:
		return nil, p.Usage(cmd, "--expires: got %q, expected a duration such as 30m, 12h or 2d", o.expires)
	case o.file != "" && o.audience != "":
		return nil, p.Usage(cmd, "--id-token and --audience cannot be used together")
	case o.device && o.port != 0:
		return nil, p.Usage(cmd, "--device and --port cannot be used together")
	case job && (o.device || o.port != 0 || o.provider != ""):
		return nil, p.Usage(cmd, "--provider, --device and --port are for interactive login, and cannot be used with --id-token or --audience")
	case !job && o.robot != "":
		return nil, p.Usage(cmd, "--robot needs --id-token or --audience")
	}
	machine, _ := os.Hostname() // it only helps to tell tokens apart
	return url.Values{
		"username": {o.robot}, "expires_in": {strconv.FormatInt(int64(lifetime/time.Second), 10)},
		"description": {fmt.Sprintf("login on %.64s", printable(machine))},
	}, nil
}

func (p Program) logIn(cmd *cobra.Command, host string, o options) error {
	form, err := p.form(cmd, o)
	if err != nil {
		return err
	}
	r, err := p.reach(cmd, host)
	if err != nil {
		return err
	}
	var files loginFiles
	if !o.print { // a broken file must not cost a token that is traded only once
		if files, err = openFiles(r.Host()); err != nil {
			return err
		}
	}
	token, err := o.idToken(cmd, r)
	if err != nil {
		return err
	}
	form.Set("id_token", token)
	var s auth.Session
	if err := r.call(cmd.Context(), http.MethodPost, form, nil, &s); err != nil {
		return err
	}
	if err := o.keep(cmd.Context(), r, files, s); err != nil {
		_, _ = r.revoke(cmd.Context(), credential{s.Username, s.Password}) // else it expires unused
		return err
	}
	return p.report(cmd, o, files, s)
}

func (o options) idToken(cmd *cobra.Command, r registry) (string, error) {
	switch {
	case o.file != "":
		return readToken(cmd.InOrStdin(), o.file)
	case o.audience != "":
		return fromGitHub(cmd.Context(), o.audience)
	}
	return o.fromPerson(cmd.Context(), r, cmd.ErrOrStderr())
}

func (o options) keep(ctx context.Context, r registry, files loginFiles, s auth.Session) error {
	switch {
	case s.Username == "" || s.Password == "":
		return fmt.Errorf("%s responded to %s without a name and a secret", r.Host(), auth.LoginPath)
	case o.robot != "" && s.Username != o.robot:
		return fmt.Errorf("--robot: %s does not trust this ID token, which belongs to %s", o.robot, printable(s.Subject))
	}
	var former []credential
	if !strings.HasPrefix(s.Subject, "robot:") { // jobs may share a file, and the other may be pushing
		former, _ = files.erase(ctx, r.Host()) // store tells of a file that cannot be written
	}
	err := files.store(ctx, r.Host(), credential{s.Username, s.Password})
	for _, c := range former {
		_, _ = r.revoke(ctx, c) // else it expires unused
	}
	return err
}

func (p Program) report(cmd *cobra.Command, o options, files loginFiles, s auth.Session) error {
	said := fmt.Sprintf("Logged in as %s until %s.", printable(s.Subject), s.ExpiresAt.Format(time.RFC3339))
	switch {
	case p.JSON():
		if !o.print {
			s.Password = ""
		}
		return p.ShowJSON(s)
	case o.print:
		verb.Say(cmd.ErrOrStderr(), "%s The user name is %s.", said, printable(s.Username))
		said = printable(s.Password)
	default:
		said += " Stored for " + strings.Join(files.names(), " and ") + "."
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), said)
	return err
}

func (p Program) logout() *cobra.Command {
	return &cobra.Command{
		Use: "logout HOST[:PORT]", Short: "Log out: revoke and remove the stored credentials",
		Long: "Remove the stored credentials, even if the registry is unreachable. A secret that was issued for an ID token is also revoked.\n" +
			"Other secrets stay valid, because they may be shared.",
		Example: "  pontoon logout registry.example.com",
		Args:    p.Exactly(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return p.logOut(cmd, args[0]) },
	}
}

func (p Program) logOut(cmd *cobra.Command, host string) error {
	r, err := p.reach(cmd, host)
	if err != nil {
		return err
	}
	files, err := openFiles(r.Host())
	if err != nil {
		return err
	}
	erased, failure := files.erase(cmd.Context(), r.Host())
	revoked := false
	for _, c := range erased {
		ended, err := r.revoke(cmd.Context(), c)
		if revoked = revoked || ended; err != nil && failure == nil {
			failure = fmt.Errorf("the stored credentials were removed, but the secret stays valid until it expires: %s", err.Error())
		}
	}
	switch {
	case failure != nil:
		return failure
	case p.JSON():
		return p.ShowJSON(map[string]bool{"erased": len(erased) > 0, "revoked": revoked})
	case revoked:
		verb.Say(cmd.OutOrStdout(), "Logged out of %s. The secret was revoked.", r.Host())
	case len(erased) > 0:
		verb.Say(cmd.OutOrStdout(), "Logged out of %s. Nothing was revoked: the secret was no longer valid, or was not issued for an ID token.", r.Host())
	default:
		verb.Say(cmd.OutOrStdout(), "No login is stored for %s.", r.Host())
	}
	return nil
}
