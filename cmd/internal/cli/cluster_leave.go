package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// leaveTimeout limits the call that makes a node leave. The node first drains, and http.draintimeout may be long.
const leaveTimeout = 10 * time.Minute

func newClusterLeave(a *app) *cobra.Command {
	var d deleteFlags
	var force bool
	cmd := &cobra.Command{
		Use: "leave", Short: "Remove the local node from the cluster permanently and stop it",
		Long: "Remove the local node from the cluster permanently. When the leader has approved, the node reports that it is not\n" +
			"ready, waits for running requests (http.draintimeout), leaves, and exits with code 0. Empty its data directory before\n" +
			"you join it as a new node. To stop a node temporarily, send SIGTERM instead.\n\n" +
			"The command fails if the cluster would lose its quorum, or would no longer tolerate a node failure. The node then\n" +
			"keeps serving. Add another node first (`pontoon status --wait 10m --tolerance 1`), or use --force. The last voter\n" +
			"cannot leave.",
		Example: "  pontoon cluster leave --dry-run\n  pontoon cluster leave --yes",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			previewReq := &adminv1.LeaveClusterRequest{Force: force, DryRun: true}
			preview, err := call(cmd.Context(), a, memberService, memberClient.LeaveCluster, previewReq)
			if err != nil {
				return err
			}
			if d.dryRun {
				return a.show(preview, func(w io.Writer) { _, _ = fmt.Fprintf(w, "node %s may leave\n", preview.GetId()) })
			}
			summary := fmt.Sprintf("Node %s will leave the cluster permanently and stop.\n", preview.GetId())
			if err := a.confirmDelete(cmd, d, summary); err != nil {
				return err
			}
			req := &adminv1.LeaveClusterRequest{Force: force}
			res, err := call(cmd.Context(), a, memberService.withTimeout(leaveTimeout), memberClient.LeaveCluster, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				_, _ = fmt.Fprintf(w, "node %s left the cluster; empty its data directory before it joins one again\n", res.GetId())
			})
		},
	}
	d.addTo(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "leave even if the cluster loses its quorum or no longer tolerates a node failure")
	return cmd
}
