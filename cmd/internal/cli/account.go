package cli

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/cmd/internal/login"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

const promptHelp = "If standard input is not a terminal, the command reads each reply from one line."

func newAccount(a *app) *cobra.Command {
	return group("account", "Manage your own password and second factor", newAccountActivate(a), newAccountPassword(a),
		group("totp", "Manage your second factor (TOTP)",
			newAccountTOTP(a, "enroll", auth.TOTPBegin, "Set up or replace your second factor, and print the recovery codes"),
			newAccountTOTP(a, "recovery-codes", auth.TOTPRenew, "Replace your recovery codes"),
			newAccountTOTP(a, "disable", auth.TOTPRemove, "Remove your second factor")))
}

func newAccountActivate(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "activate [LINK]", Short: "Choose your password with an invitation or reset link, and log in",
		Long: "Choose your password with an invitation or reset link, and log in as `pontoon login` does. Omit LINK to keep it out\n" +
			"of your shell's history. The command asks for the link, the new password and, if you have a second factor, a code.\n" +
			promptHelp + "\n\n" +
			"If the cluster issues its own certificate, the link contains the fingerprint of its CA. The command verifies the\n" +
			"registry with it, and saves the CA in certs.d, where it applies only to this registry. At a terminal, it asks\n" +
			"first. It saves no CA for a registry that already has a CA or a login on this machine.",
		Example: "  pontoon account activate",
		Args:    maxArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return a.activateAccount(cmd, optionalArg(args)) },
	}
}

func (a *app) activateAccount(cmd *cobra.Command, text string) (err error) {
	opts := login.Options{Prompter: login.NewPrompter(a.in, a.raw.err)}
	if text == "" {
		text, err = opts.Prompter.AskSecret("Link")
	}
	if err != nil {
		return err
	}
	link, err := login.ParseLink(text)
	if err != nil {
		return usageErrorf(cmd, "%v", err)
	}
	r, savedCA, err := link.Connect(cmd.Context(), a.registry, login.CADirs(a.getenv("HOME")), opts.Prompter.Confirm)
	if err != nil {
		return err
	}
	if savedCA != "" {
		verb.Say(a.err, "Saved the registry's CA certificate as %s.", savedCA)
	}
	if savedCA != "" && !strings.HasPrefix(savedCA, login.DockerCertDir) {
		verb.Say(a.err, "Podman and skopeo use it. For Docker, copy it to %s as root.", filepath.Join(login.DockerCertDir, r.Host()))
	}
	opts.User, opts.Password, err = r.Redeem(cmd.Context(), opts.Prompter, link)
	if err != nil {
		return err
	}
	if err := a.logInTo(cmd, r, opts); err != nil {
		return fmt.Errorf("the password of %s is set, but `pontoon login %s` failed: %w", login.Printable(opts.User), r.Host(), err)
	}
	return nil
}

func newAccountPassword(a *app) *cobra.Command {
	var user string
	cmd := &cobra.Command{
		Use: "password HOST[:PORT]", Short: "Change your password",
		Long: "Change your password as a local user. This ends your console sessions and the tokens from `pontoon login`.\n" +
			"The command asks for your password, the new password and, if you have a second factor, a code.\n" + promptHelp,
		Example: "  pontoon account password registry.example.com --username ann",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := connectForLogin(cmd, args[0])
			if err != nil {
				return err
			}
			name, err := r.ChangePassword(cmd.Context(), login.NewPrompter(a.in, a.raw.err), user)
			if err != nil {
				return err
			}
			if a.wantsJSON() {
				return a.showJSON(map[string]string{"username": name})
			}
			return a.showText(func(w io.Writer) { verb.Say(w, "Changed the password of %s. Log in again on each machine.", name) })
		},
	}
	cmd.Flags().StringVarP(&user, "username", "u", "", "your user `NAME` (default: ask)")
	return cmd
}

func newAccountTOTP(a *app, name, action, short string) *cobra.Command {
	var user string
	cmd := &cobra.Command{
		Use: name + " HOST[:PORT]", Short: short,
		Long:    short + ".\nThe command asks for your password and, if you have a second factor, a code.\n" + promptHelp,
		Example: "  pontoon account totp " + name + " registry.example.com --username ann",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := connectForLogin(cmd, args[0])
			if err != nil {
				return err
			}
			prompter := login.NewPrompter(a.in, a.raw.err)
			result, err := r.ChangeTOTP(cmd.Context(), prompter, user, action)
			if err == nil && action == auth.TOTPBegin {
				result, err = r.ConfirmTOTP(cmd.Context(), prompter, a.err, result)
			}
			if err != nil {
				return err
			}
			if a.wantsJSON() {
				return a.showJSON(result)
			}
			return a.showText(func(w io.Writer) { a.writeTOTPResult(w, action, result) })
		},
	}
	cmd.Flags().StringVarP(&user, "username", "u", "", "your user `NAME` (default: ask)")
	return cmd
}

// writeTOTPResult writes only the recovery codes to w, so that they can be redirected to a file.
func (a *app) writeTOTPResult(w io.Writer, action string, result auth.TOTPResult) {
	switch action {
	case auth.TOTPRemove:
		verb.Say(a.err, "Your second factor is removed. Log in again on each machine.")
		return
	case auth.TOTPBegin:
		verb.Say(a.err, "Your second factor is set up. Wait for the next code, then log in again with `pontoon login`.")
	}
	verb.Say(a.err, "Keep these recovery codes in a safe place. Each works once, and they will not be shown again.")
	for _, code := range result.RecoveryCodes {
		verb.Say(w, "%s", code)
	}
}

// isAccountCommand reports whether cmd is below `pontoon account`. These commands name their registry, and need no admin API.
func isAccountCommand(cmd *cobra.Command) bool {
	return strings.HasPrefix(commandPath(cmd), "account ")
}
