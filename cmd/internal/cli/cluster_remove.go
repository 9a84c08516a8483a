package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newClusterRemove(a *app) *cobra.Command {
	var d deleteFlags
	var force bool
	cmd := &cobra.Command{
		Use: "remove NODE", Short: "Remove another node from the cluster permanently",
		Long: "Remove a node permanently, by ID or name. You can run this command on any node. If the removed node is still\n" +
			"running, it logs the removal and stops.\n\n" +
			"You do not have to remove a failed node: a standby node takes over its vote (cluster.dead.replace), and the cluster\n" +
			"removes it later (cluster.dead.remove). A node that returns with an empty disk replaces its old membership. Before\n" +
			"you replace the next node, run `pontoon status --wait 10m --tolerance 1`.\n\n" +
			"Without --force, the command fails if the cluster would lose its quorum, or would no longer tolerate a node\n" +
			"failure.",
		Example: "  pontoon cluster remove node-3 --dry-run\n  pontoon cluster remove node-3 --yes",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			remove := func(dryRun bool) (*adminv1.RemoveMemberResponse, error) {
				req := &adminv1.RemoveMemberRequest{Node: args[0], Force: force, DryRun: dryRun}
				return call(cmd.Context(), a, memberService, memberClient.RemoveMember, req)
			}
			preview, err := remove(true)
			if err != nil {
				return err
			}
			if d.dryRun {
				return a.show(preview, func(w io.Writer) { _, _ = fmt.Fprintf(w, "node %s would be removed\n", preview.GetId()) })
			}
			if err := a.confirmDelete(cmd, d, fmt.Sprintf("Node %s will be removed permanently.\n", preview.GetId())); err != nil {
				return err
			}
			res, err := remove(false)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { _, _ = fmt.Fprintf(w, "removed node %s\n", res.GetId()) })
		},
	}
	d.addTo(cmd)
	cmd.Flags().BoolVar(&force, "force", false,
		"remove the node even if the cluster loses its quorum or no longer tolerates a node failure")
	return cmd
}
