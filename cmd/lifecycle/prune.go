package lifecycle

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ManifestPrune builds `manifest prune`, a retention run with one rule that deletes all replaced images.
func (p Program) ManifestPrune() *cobra.Command {
	var c verb.Consent
	cmd := &cobra.Command{
		Use: "prune NAME|PATTERN", Short: "Delete images that have lost all their tags, and free their quota",
		Long: "Delete images whose tags were all moved or deleted, with their platforms and signatures. Images that never had a tag,\n" +
			"are pinned or were pulled within gc.grace are kept. `pontoon retention undo` restores the images that are still in the trash.\n\n" +
			"To do this on a schedule, add delete_replaced to a retention rule.",
		Example: "  pontoon manifest prune 'team/**' --dry-run",
		Args:    p.rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			rule := &metav1.RetentionRule{Name: "manifest-prune", Repositories: args, Tags: []string{policy.AllTags}, DeleteReplaced: new(int64(0))}
			res, err := p.requestPlan(cmd.Context(), &adminv1.PlanRetentionRequest{Repositories: args[0], Once: rule})
			if err != nil {
				return err
			}
			res.Verdicts = slices.DeleteFunc(res.Verdicts, func(v *adminv1.Verdict) bool { return !meta.NamesReplacedImage(v.GetTag()) })
			if res.GetSummary().GetRemoved() == 0 {
				return p.Show(res, p.planText(res))
			}
			return p.confirmAndRunPlan(cmd, c, res)
		},
	}
	c.Flags(cmd)
	return cmd
}

// countReplaced returns how many of the verdicts are about replaced images.
func countReplaced(verdicts []*adminv1.Verdict) (n int64) {
	for _, v := range verdicts {
		if meta.NamesReplacedImage(v.GetTag()) {
			n++
		}
	}
	return n
}

// andReplaced returns the text to append to a number of tags, or "" if there are no replaced images.
func andReplaced(n int64) string {
	if n == 0 {
		return ""
	}
	return " and " + verb.Count(n, "replaced image")
}
