package cli

import (
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newRegionAdd(a *app) *cobra.Command {
	var wait time.Duration
	var force bool
	cmd := &cobra.Command{
		Use: "add REGION...", Short: "Start to use and fill the stores of regions",
		Long: "Add stores that every node lists in its regions setting. The first use must include the region whose store has the\n" +
			"layers. A store is used at once, and filled in the background. Once three stores are filled, a push is acknowledged\n" +
			"only when two regions have its layers.\n\n" +
			"Adding a store again changes nothing, except that it cancels its removal, or refills it if it was declared lost\n" +
			"or its entry now names another, empty location. With two stores, that first reads all layers in the other store.",
		Example: "  pontoon region add eu us ap --wait 1h", Args: rangeArgs(1, meta.MaxRegionStores),
		RunE: func(cmd *cobra.Command, args []string) error {
			before, err := call(cmd.Context(), a, regionService, regionClient.ListRegions, &adminv1.ListRegionsRequest{})
			if err != nil { // A store could be replaced without the warning below.
				return err
			}
			req := &adminv1.AddRegionsRequest{Regions: args, Force: force}
			if _, err := call(cmd.Context(), a, regionService.withTimeout(noTimeout), regionClient.AddRegions, req); err != nil {
				return err
			}
			for _, s := range before.GetStores() {
				if slices.Contains(args, s.GetRegion()) && s.GetProblem() != "" && s.GetState() != "not added" {
					verb.Say(a.err, "warning: if this replaces a store of region %s, the other copies of its backups, audit files and "+
						"deleted layers are not verified: keep the old store until the current backups have expired, "+
						"and its audit archive while you need those records", s.GetRegion())
				}
			}
			return a.showRegions(cmd.Context(), wait, wait > 0)
		},
	}
	cmd.Flags().Var(newDurationFlag(&wait, 0), "wait", regionWaitUsage)
	cmd.Flags().BoolVar(&force, "force", false,
		"continue even if running nodes lack these stores; those without any regions stop being ready")
	return cmd
}
