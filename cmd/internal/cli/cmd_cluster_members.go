package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newClusterMembers(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "members", Short: "List the members of the cluster",
		Long: "List the members of the cluster with their role, reachability, last contact with the leader, replication lag,\n" +
			"release, supported command versions and disk usage. This command also works without a quorum.",
		Example: "  pontoon cluster members\n  pontoon cluster members -o json | jq .cluster.failureTolerance",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.dial(cmd.Context())
			if err != nil {
				return err
			}
			res, err := call(cmd.Context(), func(ctx context.Context) (*adminv1.ListMembersResponse, error) {
				return c.members.ListMembers(ctx, &adminv1.ListMembersRequest{})
			})
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				_, _ = fmt.Fprintf(w, "%s; command version %d\n\n", words.Tolerance(res.GetCluster()), res.GetCluster().GetVersion())
				writeMembers(w, res.GetMembers(), true)
			})
		},
	}
}

// leaveTime bounds a leave: http.draintimeout may be long.
const leaveTimeout = 10 * time.Minute

func newClusterLeave(a *app) *cobra.Command {
	var d deleteFlags
	var force bool
	cmd := &cobra.Command{
		Use: "leave", Short: "Remove the local node from the cluster permanently and stop it",
		Long: "Remove the local node from the cluster permanently. The node reports that it is not ready, waits for running\n" +
			"requests (http.draintimeout), transfers leadership, leaves, and exits with code 0. Empty its data directory before\n" +
			"you join it as a new node. To stop a node temporarily, send SIGTERM instead.\n\n" +
			"The command fails if the cluster would lose its quorum, or would no longer tolerate a node failure. Add another\n" +
			"node first (`pontoon status --wait 10m --tolerance 1`), or use --force. The last voter cannot leave.",
		Example: "  pontoon cluster leave --dry-run\n  pontoon cluster leave --yes",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.dial(cmd.Context())
			if err != nil {
				return err
			}
			judged, err := call(cmd.Context(), func(ctx context.Context) (*adminv1.LeaveClusterResponse, error) {
				return c.members.LeaveCluster(ctx, &adminv1.LeaveClusterRequest{Force: force, DryRun: true})
			})
			if err != nil {
				return err
			}
			if d.dryRun {
				return a.show(judged, func(w io.Writer) { _, _ = fmt.Fprintf(w, "node %s may leave\n", judged.GetId()) })
			}
			if err := a.confirmDelete(cmd, d, fmt.Sprintf("Node %s will leave the cluster permanently and stop.\n", judged.GetId())); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), leaveTimeout)
			defer cancel()
			res, err := c.members.LeaveCluster(ctx, &adminv1.LeaveClusterRequest{Force: force})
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
			c, err := a.dial(cmd.Context())
			if err != nil {
				return err
			}
			remove := func(dry bool) (*adminv1.RemoveMemberResponse, error) {
				return call(cmd.Context(), func(ctx context.Context) (*adminv1.RemoveMemberResponse, error) {
					return c.members.RemoveMember(ctx, &adminv1.RemoveMemberRequest{Node: args[0], Force: force, DryRun: dry})
				})
			}
			judged, err := remove(true)
			if err != nil {
				return err
			}
			if d.dryRun {
				return a.show(judged, func(w io.Writer) { _, _ = fmt.Fprintf(w, "node %s would be removed\n", judged.GetId()) })
			}
			if err := a.confirmDelete(cmd, d, fmt.Sprintf("Node %s will be removed permanently.\n", judged.GetId())); err != nil {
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
	cmd.Flags().BoolVar(&force, "force", false, "remove the node even if the cluster loses its quorum or no longer tolerates a node failure")
	return cmd
}

func newClusterTransfer(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "transfer [NODE]", Short: "Transfer leadership to another node",
		Long: "Transfer leadership to a voter, selected by ID or name. Without NODE, the leader chooses. Writes pause for a few\n" +
			"milliseconds.",
		Example: "  pontoon cluster transfer\n  pontoon cluster transfer node-2",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				return usageErrorf(cmd, "got %d arguments, expected at most one node", len(args))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.dial(cmd.Context())
			if err != nil {
				return err
			}
			req := &adminv1.TransferLeadershipRequest{}
			if len(args) == 1 {
				req.Node = args[0]
			}
			res, err := call(cmd.Context(), func(ctx context.Context) (*adminv1.TransferLeadershipResponse, error) {
				return c.members.TransferLeadership(ctx, req)
			})
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				_, _ = fmt.Fprintf(w, "node %s is the leader\n", cmp.Or(res.GetLeader(), "unknown"))
			})
		},
	}
}

func newClusterFinalize(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "finalize", Short: "Finish an upgrade by raising the cluster's command version",
		Long: "Raise the cluster's command version to the newest one that all members support. This enables the features of the\n" +
			"new release. Afterwards, you cannot downgrade, and nodes of the previous release cannot join. With cluster.upgrade:\n" +
			"auto, the leader does this one minute after the last node is upgraded.",
		Example: "  pontoon cluster finalize",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.dial(cmd.Context())
			if err != nil {
				return err
			}
			res, err := call(cmd.Context(), func(ctx context.Context) (*adminv1.FinalizeUpgradeResponse, error) {
				return c.members.FinalizeUpgrade(ctx, &adminv1.FinalizeUpgradeRequest{})
			})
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
