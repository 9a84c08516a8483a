package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newClusterFinalize(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "finalize", Short: "Finish an upgrade by raising the cluster's command version",
		Long: "Raise the cluster's command version to the newest one that all members support. This enables the features of the\n" +
			"new release. Afterwards, you cannot downgrade, and nodes of the previous release cannot join. With cluster.upgrade:\n" +
			"auto, the leader does this one minute after the last node is upgraded.",
		Example: "  pontoon cluster finalize",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), a, memberService, memberClient.FinalizeUpgrade, &adminv1.FinalizeUpgradeRequest{})
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				if res.GetBefore() == res.GetVersion() {
					_, _ = fmt.Fprintf(w, "nothing to do: the command version is %d\n", res.GetVersion())
					return
				}
				_, _ = fmt.Fprintf(w, "raised the command version from %d to %d\n", res.GetBefore(), res.GetVersion())
			})
		},
	}
}
