package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newUserDisable(a *app) *cobra.Command {
	var f offboardFlags
	cmd := &cobra.Command{
		Use: "disable NAME", Short: "Disable a user and revoke the user's personal access tokens",
		Long:    "Disable a user, end the user's sessions and revoke the user's personal access tokens.\n\n" + offboardHelp,
		Example: "  pontoon user disable ann --dry-run\n  pontoon user disable ann --hand-over bob",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			subject := policy.KindUser + strings.TrimPrefix(args[0], policy.KindUser)
			f.req.Subject, f.req.Action = subject, adminv1.OffboardAction_OFFBOARD_ACTION_DISABLE
			return a.offboard(cmd, &f, subject+" is disabled", func() (warned, error) {
				return call(cmd.Context(), a, accessService, accessClient.DisableSubject, &adminv1.DisableSubjectRequest{Subject: subject})
			})
		},
	}
	f.addTo(cmd)
	return cmd
}
