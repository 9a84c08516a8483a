package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newStoragePruneReplica(a *app) *cobra.Command {
	var consent verb.Consent
	cmd := &cobra.Command{
		Use: "prune-replica", Short: "Free space in a full replica",
		Long: "Delete from the replica the layers and backups that the primary store has already deleted, without waiting for\n" +
			"replica.keepfor. The replica has their last copy, so you can no longer restore the deleted images.\n\n" +
			"Both stores are listed first. Nothing is deleted while a layer is missing from both.",
		Example: "  pontoon storage prune-replica --dry-run\n  pontoon storage prune-replica", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			dryRun := &adminv1.PruneReplicaRequest{DryRun: true}
			plan, err := callListing(cmd.Context(), a, replicaService, replicaClient.PruneReplica, dryRun)
			if err != nil {
				return err
			}
			verb.Warn(cmd.ErrOrStderr(), plan.GetWarnings())
			preview := func(w io.Writer) { verb.Say(w, "would delete %s; this cannot be undone", describePruned(plan)) }
			if yes, err := a.confirmChange(cmd, consent, plan, preview); !yes {
				return err
			}
			res, err := callListing(cmd.Context(), a, replicaService, replicaClient.PruneReplica, &adminv1.PruneReplicaRequest{})
			if err != nil {
				return err
			}
			return a.showf(res, "deleted %s", describePruned(res))
		},
	}
	consent.Flags(cmd)
	return cmd
}

func describePruned(res *adminv1.PruneReplicaResponse) string {
	layers := verb.Count(res.GetLayers(), "deleted layer")
	return "the expired backups and " + layers + " (" + units.Bytes(res.GetBytes()) + ") from the replica"
}
