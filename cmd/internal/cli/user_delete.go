package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newUserDelete(a *app) *cobra.Command {
	var f offboardFlags
	cmd := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"forget"}, Short: "Delete a user and the user's personal access tokens",
		Long: "Delete a user and the user's personal access tokens. A local user is also removed from all projects, groups and rules.\n" +
			"For other users that needs --remove-roles: otherwise the next person who logs in with the name gets its roles.\n" +
			"To block an LDAP, OIDC or htpasswd user, run `pontoon user disable` instead.\n\n" + offboardHelp,
		Example: "  pontoon user delete ann --hand-over bob\n  pontoon user delete ann@example.com --remove-roles",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			subject := policy.KindUser + strings.TrimPrefix(args[0], policy.KindUser)
			f.req.Subject, f.req.Action = subject, adminv1.OffboardAction_OFFBOARD_ACTION_DELETE
			return a.offboard(cmd, &f, "deleted "+subject, func() (warned, error) {
				return call(cmd.Context(), a, accessService, accessClient.ForgetUser, &adminv1.ForgetUserRequest{Subject: subject})
			})
		},
	}
	f.addTo(cmd)
	cmd.Flags().BoolVar(&f.req.RemoveRoles, "remove-roles", false, "also remove the name from all projects, groups and rules")
	return cmd
}
