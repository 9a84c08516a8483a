package cli

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// newManifestPrune returns `manifest prune`, a retention run with one rule that deletes all replaced images.
func newManifestPrune(a *app) *cobra.Command {
	var c verb.Consent
	cmd := &cobra.Command{
		Use: "prune NAME|PATTERN", Short: "Delete images that have lost all their tags, and free their quota",
		Long: "Delete images whose tags were all moved or deleted, with their platforms and signatures. Images that never had a tag,\n" +
			"are pinned or were pulled within gc.grace are kept. " +
			"`pontoon retention undo` restores the images that are still in the trash.\n\n" +
			"To do this on a schedule, add delete_replaced to a retention rule.",
		Example: "  pontoon manifest prune 'team/**' --dry-run",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			rule := &metav1.RetentionRule{
				Name:           "manifest-prune",
				Repositories:   args,
				Tags:           []string{policy.AllTags},
				DeleteReplaced: new(int64(0)),
			}
			res, err := a.requestPlan(cmd.Context(), &adminv1.PlanRetentionRequest{Repositories: args[0], Once: rule})
			if err != nil {
				return err
			}
			res.Verdicts = slices.DeleteFunc(res.Verdicts, func(v *adminv1.Verdict) bool { return !meta.NamesReplacedImage(v.GetTag()) })
			if res.GetSummary().GetRemoved() == 0 {
				return a.show(res, a.planText(res))
			}
			return a.confirmAndRunPlan(cmd, c, res)
		},
	}
	c.Flags(cmd)
	return cmd
}
