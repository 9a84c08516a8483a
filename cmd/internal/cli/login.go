package cli

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/login"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

// loginFlags holds the flags of the login command.
type loginFlags struct {
	login.Options
	expires string
}

func newLogin(a *app) *cobra.Command {
	var opts loginFlags
	cmd := &cobra.Command{
		Use: "login HOST[:PORT]", Short: "Log in with a password, single sign-on (SSO) or the ID token of a CI job",
		Long: "Log in, and store a registry secret for docker and podman.\n\n" +
			"Local users enter their password and, if they have a second factor, a code.\n" + promptHelp + "\n" +
			"With an issuer in auth.oidc, users log in with a browser, and CI jobs provide their own ID token.\n\n" +
			"htpasswd and LDAP users run `docker login` instead: see `pontoon help password`.",
		Example: "  pontoon login registry.example.com\n" +
			"  pontoon login registry.example.com --username ann\n" +
			"  pontoon login registry.example.com --audience registry.example.com    # on GitHub Actions\n" +
			"  printenv ID_TOKEN | pontoon login registry.example.com --id-token -",
		Args: exactArgs(1), PreRunE: nonEmptyFlags("username", "provider", "id-token", "audience", "robot", "expires"),
		RunE: func(cmd *cobra.Command, args []string) error { return a.logIn(cmd, args[0], opts) },
	}
	flags := cmd.Flags()
	flags.StringVarP(&opts.User, "username", "u", "", "log in with the password of the local user `NAME`")
	flags.StringVar(&opts.Provider, "provider", "", "`NAME` of the issuer, if the registry has several for interactive login")
	flags.BoolVar(&opts.Device, "device", false, "show a code to enter on another device (default if no browser is available)")
	flags.Uint16Var(&opts.Port, "port", 0, "redirect the browser to http://127.0.0.1:`PORT`"+login.CallbackPath+" (default: any free port)")
	flags.StringVar(&opts.TokenFile, "id-token", "", "`FILE` with the ID token of a job, or - for standard input")
	flags.StringVar(&opts.Audience, "audience", "", "on GitHub Actions: fetch the job's ID token for this `AUDIENCE`")
	flags.StringVar(&opts.Robot, "robot", "", "`NAME` of the robot account, if several accounts trust the job")
	flags.StringVar(&opts.expires, "expires", "",
		"the secret expires after this `TIME`, such as 30m or 2d (default and maximum: the issuer's lifetime, or 30d for a local user)")
	flags.BoolVar(&opts.Print, "print", false, "print the secret instead of storing it")
	return cmd
}

// validate rejects flags that conflict, and sets Lifetime from --expires.
func (f *loginFlags) validate(cmd *cobra.Command) error {
	job := f.TokenFile != "" || f.Audience != ""
	var err error
	f.Lifetime, err = config.ParseDuration(cmp.Or(f.expires, "0s"))
	switch {
	case err != nil || (f.expires != "" && f.Lifetime < time.Second):
		return usageErrorf(cmd, "--expires: got %q, expected a duration such as 30m, 12h or 2d", f.expires)
	case f.User != "" && (job || f.Device || f.Port != 0 || f.Provider != ""):
		return usageErrorf(cmd, "--username is for local users, and cannot be used with the flags for single sign-on or CI jobs")
	case f.TokenFile != "" && f.Audience != "":
		return usageErrorf(cmd, "--id-token and --audience cannot be used together")
	case f.Device && f.Port != 0:
		return usageErrorf(cmd, "--device and --port cannot be used together")
	case job && (f.Device || f.Port != 0 || f.Provider != ""):
		return usageErrorf(cmd,
			"--provider, --device and --port are for interactive login, and cannot be used with --id-token or --audience")
	case !job && f.Robot != "":
		return usageErrorf(cmd, "--robot needs --id-token or --audience")
	}
	return nil
}

func connectForLogin(cmd *cobra.Command, host string) (login.Registry, error) {
	r, err := login.Connect(cmd.Context(), host, cmd.Flag("registry-ca").Value.String())
	if err != nil {
		return r, usageErrorf(cmd, "%v", err)
	}
	return r, nil
}

func (a *app) logIn(cmd *cobra.Command, host string, opts loginFlags) error {
	if err := opts.validate(cmd); err != nil {
		return err
	}
	r, err := connectForLogin(cmd, host)
	if err != nil {
		return err
	}
	opts.Prompter = login.NewPrompter(a.in, a.raw.err)
	return a.logInTo(cmd, r, opts.Options)
}

// logInTo logs in and prints the result.
func (a *app) logInTo(cmd *cobra.Command, r login.Registry, opts login.Options) error {
	s, files, err := r.Login(cmd.Context(), opts, cmd.InOrStdin(), cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	message := fmt.Sprintf("Logged in as %s until %s.", login.Printable(s.Subject), s.ExpiresAt.Format(time.RFC3339))
	switch {
	case a.wantsJSON():
		if !opts.Print {
			s.Password = ""
		}
		return a.showJSON(s)
	case opts.Print:
		verb.Say(cmd.ErrOrStderr(), "%s The user name is %s.", message, login.Printable(s.Username))
		message = login.Printable(s.Password)
	default:
		message += " Stored for " + strings.Join(files, " and ") + "."
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), message)
	return err
}
