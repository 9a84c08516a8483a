package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newStorageApproveDeletions(a *app) *cobra.Command {
	var consent verb.Consent
	cmd := &cobra.Command{
		Use: "approve-deletions", Short: "Allow an unusually large deletion from the replica",
		Long: "The replica deletes layers replica.keepfor after they were deleted from the registry. " +
			"If more than replica.maxdelete percent are\n" +
			"due at once, it deletes nothing until you approve, because the replica then has the last copy of these layers.",
		Example: "  pontoon storage approve-deletions --dry-run\n  pontoon storage approve-deletions", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			status, err := a.storageStatus(cmd.Context())
			if err != nil {
				return err
			}
			held := status.GetReplica().GetHeld()
			if held == nil {
				return a.showf(status, "no deletion waits for approval")
			}
			preview := func(w io.Writer) { verb.Say(w, "would approve %s; this cannot be undone", describeHeldDeletion(held)) }
			if yes, err := a.confirmChange(cmd, consent, status, preview); !yes {
				return err
			}
			req := &adminv1.ApproveReplicaDeletionsRequest{Through: held.GetThrough()}
			res, err := call(cmd.Context(), a, storageService, storageClient.ApproveReplicaDeletions, req)
			if err != nil {
				return err
			}
			return a.showf(res, "approved the deletion of %s", verb.Count(held.GetLayers(), "layer"))
		},
	}
	consent.Flags(cmd)
	return cmd
}
