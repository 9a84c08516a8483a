package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/pod"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newClusterPrestop(a *app) *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "prestop STATEFULSET", Short: "Kubernetes preStop hook: wait until the node can stop safely, or leave the cluster",
		Long: "Run as the preStop hook of a Kubernetes pod. The command waits until the other nodes have a quorum without this node.\n\n" +
			"If a scale-down removes this pod, the node leaves the cluster, highest ordinal first. Unresponsive members beyond the\n" +
			"replica count are removed. The first three pods never leave, and no pod leaves when you scale to 0 replicas.\n" +
			"The pod's service account needs permission to get statefulsets/scale, and each node must have the name of its pod.\n" +
			"Kubernetes discards the output of hooks, so the command also writes its steps and errors to the container's log.\n\n" +
			"Exit code 1 means that the wait timed out, or that a pod beyond the first three could not read the replica count.\n" +
			"Kubernetes still stops the pod.",
		Example: "  pontoon cluster prestop pontoon --wait 10m",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || args[0] == "" {
				return usageErrorf(cmd, "got %q, expected the name of one StatefulSet", args)
			}
			if wait < 0 {
				return usageErrorf(cmd, "got --wait %v, expected 0 or more", wait)
			}
			return pod.PreStop(cmd.Context(), prestopNode{a}, args[0], wait, a.getenv, cmd.OutOrStdout())
		},
	}
	cmd.Flags().Var(newDurationFlag(&wait, 10*time.Minute), "wait",
		"how long to wait; the pod's grace period must cover this time plus the node's drain time")
	return cmd
}

// prestopNode implements pod.Node. Its calls have no timeout, because the hook sets its own.
type prestopNode struct{ app *app }

func (n prestopNode) GetStatus(ctx context.Context, req *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error) {
	return call(ctx, n.app, statusService.withTimeout(noTimeout), statusClient.GetStatus, req)
}

func (n prestopNode) LeaveCluster(ctx context.Context, req *adminv1.LeaveClusterRequest) (*adminv1.LeaveClusterResponse, error) {
	return call(ctx, n.app, memberService.withTimeout(noTimeout), memberClient.LeaveCluster, req)
}

func (n prestopNode) RemoveMember(ctx context.Context, req *adminv1.RemoveMemberRequest) (*adminv1.RemoveMemberResponse, error) {
	return call(ctx, n.app, memberService.withTimeout(noTimeout), memberClient.RemoveMember, req)
}
