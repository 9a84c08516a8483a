package cli

import (
	"strings"

	"github.com/spf13/cobra"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// newVerdict returns the hidden command `verdict`, which has the commands of policy, signature and vulnerability under
// their old names.
func newVerdict(a *app) *cobra.Command {
	cmd := group("verdict", "Old name of the commands policy, signature and vulnerability",
		renamed("list", newPolicyStatus(a)),
		newPolicyExplain(a),
		group("policy", "Show and apply the policy", newPolicyShow(a), newPolicyApply(a)),
		renamed("exempt", newExemptionCreate(a)),
		renamed("unexempt", newExemptionDelete(a)),
		renamed("exemptions", newExemptionList(a)),
		newVerdictRevoke(a),
		renamed("revocations", newRevocationList(a)),
	)
	cmd.Hidden = true
	return cmd
}

func renamed(name string, cmd *cobra.Command) *cobra.Command {
	cmd.Use = name + strings.TrimPrefix(cmd.Use, cmd.Name())
	return cmd
}

// newVerdictRevoke returns `verdict revoke`, which creates a revocation, or deletes it with --lift.
func newVerdictRevoke(a *app) *cobra.Command {
	req := &adminv1.SetRevocationRequest{Revocation: &adminv1.Revocation{}}
	cmd := a.withRevocationRequest(req, &cobra.Command{
		Use:   "revoke IMAGE|REPOSITORY|PATTERN",
		Short: "Create or delete a signature revocation",
	})
	cmd.Flags().StringVar(&req.Revocation.Reason, "reason", "", reasonUsage)
	cmd.Flags().BoolVar(&req.Lift, "lift", false, "delete the revocation")
	return cmd
}
