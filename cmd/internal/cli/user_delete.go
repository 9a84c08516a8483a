package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newUserDelete(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Aliases: []string{"forget"}, Short: "Delete an LDAP or OIDC user and the user's personal access tokens",
		Long: "Delete an LDAP or OIDC user and the user's personal access tokens. The next person who logs in with this name gets the\n" +
			"permissions that the access rules give to the name. To block a user, run `pontoon user disable` instead.",
		Example: "  pontoon user delete ann@example.com",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			subject := policy.KindUser + strings.TrimPrefix(args[0], policy.KindUser)
			res, err := call(cmd.Context(), a, accessService, accessClient.ForgetUser, &adminv1.ForgetUserRequest{Subject: subject})
			if err != nil {
				return err
			}
			return a.showf(res, "deleted %s", subject)
		},
	}
}
