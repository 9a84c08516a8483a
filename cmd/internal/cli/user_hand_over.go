package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newUserHandOver(a *app) *cobra.Command {
	req := &adminv1.OffboardRequest{}
	cmd := &cobra.Command{
		Use: "hand-over NAME", Short: "Hand a user's replication rules, webhooks and robot secrets over to another admin",
		Long: "Hand a user's replication rules, webhooks and robot secrets over to another admin, who must already administer them.\n" +
			"Stopped objects continue where they stopped. This also works for a disabled or deleted user, and for robot:NAME.",
		Example: "  pontoon user hand-over ann --to bob\n  pontoon user hand-over ann --project payments --revoke",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if req.GetHandOver() == "" && !req.GetRevoke() && !req.GetDryRun() {
				return usageErrorf(cmd, "expected --to, --revoke or --dry-run")
			}
			req.Subject = args[0]
			if !strings.HasPrefix(args[0], policy.KindRobot) {
				req.Subject = policy.KindUser + strings.TrimPrefix(args[0], policy.KindUser)
			}
			return a.sendOffboard(cmd, req, "")
		},
	}
	cmd.Flags().StringVar(&req.HandOver, "to", "", "the `admin` who takes over")
	cmd.Flags().StringVar(&req.Project, "project", "", "change only the objects of this project")
	addRevokeFlags(cmd, req)
	return cmd
}
