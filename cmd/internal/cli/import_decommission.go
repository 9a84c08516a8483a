package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newImportDecommission(a *app) *cobra.Command {
	var consent verb.Consent
	var storeLost bool
	cmd := &cobra.Command{
		Use:     "decommission STORE",
		Aliases: []string{"give-up"},
		Short:   "Decommission the old registry, so that garbage collection can delete imported objects",
		Long: "Declare that the old registry will never run again. " +
			"Garbage collection then treats imported objects as the cluster's own, and deletes\n" +
			"unused ones after their deletion delay, once no backup needs them. It never deletes objects that were not imported.\n\n" +
			"This cannot be undone, and prevents further imports from the store. To delete the old files manually, you only need\n" +
			"`pontoon import migrate`.",
		Example: "  pontoon import decommission old --dry-run\n" +
			"  pontoon import decommission old --store-lost   # the bucket was deleted too early",
		Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			showsPreview := consent.Dry || !consent.Yes
			s, err := a.getLegacyStore(cmd, args[0], storeLost || !showsPreview)
			if err != nil {
				return err
			}
			decision, preview := "give-up", decommissionPreview(s)
			if storeLost {
				decision, preview = "gone", fmt.Sprintf("would mark %s as lost: "+
					"images that need them cannot be pulled until they are pushed again, "+
					"or imported again\n", formatLayerCount(s.GetServed(), "layer"))
			}
			if yes, err := a.confirmChange(cmd, consent, s, func(w io.Writer) { fmt.Fprint(w, preview) }); !yes {
				return err
			}
			if err := a.decideLegacyStore(cmd.Context(), args[0], decision); err != nil {
				return err
			}
			return a.showLegacyStore(cmd, args[0])
		},
	}
	cmd.Flags().BoolVar(&storeLost, "store-lost", false,
		"the store no longer exists: mark its layers as lost, so that pushes can repair them; nothing is deleted")
	flagAlias(cmd, "gone", "store-lost")
	consent.Flags(cmd)
	return cmd
}

func decommissionPreview(s *adminv1.OldStore) string {
	var b strings.Builder
	verb.Say(&b, "would permanently decommission the registry in %s:", verb.Cell(s.GetPlaces()...))
	verb.Say(&b, "  - garbage collection deletes %s there after their deletion delay, once no backup needs them",
		formatLayerCount(s.GetUnused(), "unused object"))
	verb.Say(&b, "  - %s are still served from there; each is deleted when no image needs it, or after it is migrated",
		formatLayerCount(s.GetServed(), "layer"))
	verb.Say(&b, "  - the old registry, and any other cluster that imported this store in place, then lose these layers")
	verb.Say(&b, "  - objects that were not imported are kept: links, uploads, and layers that no imported image references")
	verb.Say(&b, "  - nothing more can be imported from this store")
	verb.Warn(&b, nonEmpty(s.GetKeepReason()))
	return b.String()
}
