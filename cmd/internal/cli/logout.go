package cli

import (
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
)

func newLogout(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "logout HOST[:PORT]", Short: "Log out: revoke and remove the stored credentials",
		Long: "Remove the stored credentials, even if the registry is unreachable. " +
			"A secret from `pontoon login` is also revoked.\n" +
			"Other secrets stay valid, because they may be shared.",
		Example: "  pontoon logout registry.example.com",
		Args:    exactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return a.logOut(cmd, args[0]) },
	}
}

func (a *app) logOut(cmd *cobra.Command, host string) error {
	r, err := connectForLogin(cmd, host)
	if err != nil {
		return err
	}
	removed, revoked, err := r.Logout(cmd.Context())
	switch {
	case err != nil:
		return err
	case a.wantsJSON():
		return a.showJSON(map[string]bool{"erased": removed, "revoked": revoked})
	case revoked:
		verb.Say(cmd.OutOrStdout(), "Logged out of %s. The secret was revoked.", r.Host())
	case removed:
		verb.Say(cmd.OutOrStdout(), "Logged out of %s. "+
			"Nothing was revoked: the secret was no longer valid, or was not issued by `pontoon login`.", r.Host())
	default:
		verb.Say(cmd.OutOrStdout(), "No login is stored for %s.", r.Host())
	}
	return nil
}
