package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newRegionDeclareLost(a *app) *cobra.Command {
	var flags deleteFlags
	var acceptLoss bool
	cmd := &cobra.Command{
		Use: "declare-lost REGION", Short: "Declare that a region's store is destroyed, so that it is refilled",
		Long: "Remove the records of all copies in a region's store. The region's nodes refill the store as soon as an empty bucket or\n" +
			"directory replaces it. The old store is used again only after `pontoon region add`.\n" +
			"A store that is only unreachable needs no command: it catches up when it returns.\n\n" +
			"The preview lists the images that need a layer that no other usable store has. They must be pushed again.\n" +
			"If one of two stores is still readable, or its entry has changed, the command first reads all layers in the other\n" +
			"store, at scrub.bandwidth. --accept-loss skips that. Run it on a node, because a load balancer may time out.",
		Example: "  pontoon region declare-lost ap --dry-run\n  pontoon region declare-lost ap", Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			send := func(preview bool) (*adminv1.DeclareRegionLostResponse, error) {
				req := &adminv1.DeclareRegionLostRequest{Region: args[0], DryRun: preview, AcceptLoss: acceptLoss}
				return callListing(cmd.Context(), a, regionService, regionClient.DeclareRegionLost, req)
			}
			return previewAndDelete(a, cmd, flags, send, func(w io.Writer, action string, res *adminv1.DeclareRegionLostResponse) {
				verb.Say(w, "%s the records of all copies in region %s, so that its store is refilled", action, args[0])
				verb.Say(w, "an empty store is refilled automatically; to use the old store again, run `pontoon region add %s`", args[0])
				writeRegionImpact(w, res.GetImpact(), "their images must be pushed again")
			})
		},
	}
	flags.addTo(cmd)
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false,
		"continue even if the store has the only usable copy of a layer, backup or audit record")
	return cmd
}
