package cli

import (
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newRegionRemove(a *app) *cobra.Command {
	var flags deleteFlags
	var force bool
	cmd := &cobra.Command{
		Use: "remove REGION", Short: "Stop using the store of a region",
		Long: "Remove the store of a region whose nodes have left the cluster. The store receives no more layers. It is read until\n" +
			"its layers have two other copies, or one if only one store remains. Pontoon does not empty it.\n\n" +
			"The remaining stores are listed first. Layers that were imported in place from this store must be migrated.\n\n" +
			"Removing the last region, with --force, turns regional stores off. Its store stays in use, and can have a replica.",
		Example: "  pontoon region remove ap --dry-run\n  pontoon region remove ap", Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			list, err := call(cmd.Context(), a, regionService, regionClient.ListRegions, &adminv1.ListRegionsRequest{})
			if err != nil {
				return err
			}
			remains := func(s *adminv1.RegionStore) bool { return s.GetRegion() != args[0] && s.GetState() != "not added" }
			send := func(preview bool) (*adminv1.RemoveRegionResponse, error) {
				req := &adminv1.RemoveRegionRequest{Region: args[0], DryRun: preview, Force: force}
				return callListing(cmd.Context(), a, regionService, regionClient.RemoveRegion, req)
			}
			return previewAndDelete(a, cmd, flags, send, func(w io.Writer, action string, res *adminv1.RemoveRegionResponse) {
				if !slices.ContainsFunc(list.GetStores(), remains) {
					verb.Say(w, "%s the last region, so that all nodes share one store", action)
					verb.Warn(w, res.GetImpact().GetWarnings())
					return
				}
				verb.Say(w, "%s region %s; keep its store until `pontoon region list` shows it as not added", action, args[0])
				writeRegionImpact(w, res.GetImpact(), "they are copied first")
			})
		},
	}
	flags.addTo(cmd)
	cmd.Flags().BoolVar(&force, "force", false,
		"remove the store even if it has the backups, or the region has nodes, which then stop being ready")
	return cmd
}
