package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newUserReset(a *app) *cobra.Command {
	var flags credentialFlags
	cmd := &cobra.Command{
		Use: "reset NAME", Short: "Reset the password of a local user, and print a new link",
		Long: "Revoke a local user's password, sessions and earlier link, and print a new single-use link. The user keeps the second\n" +
			"factor and the personal access tokens.\n\n" +
			"On a node, the command needs no login. An operator who is locked out may also need `pontoon user enable NAME` and\n" +
			"`pontoon user update NAME --remove-totp`.",
		Example: "  pontoon user reset ann\n  pontoon user reset admin --set-password",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			password, err := flags.password(a, cmd)
			if err != nil {
				return err
			}
			name := strings.TrimPrefix(args[0], policy.KindUser)
			req := &adminv1.ResetPasswordRequest{Name: name, LinkLifetime: flags.lifetime(), Password: password}
			res, err := call(cmd.Context(), a, userService, userClient.ResetPassword, req)
			if err != nil {
				return err
			}
			return a.showLink(cmd.Context(), res, "reset the password of "+name)
		},
	}
	flags.addTo(cmd)
	return cmd
}
