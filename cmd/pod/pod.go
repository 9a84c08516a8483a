// Package pod is what Pontoon asks of Kubernetes: which images its pods run (Census), and what a node does before its own pod
// is stopped, the verb `cluster prestop`.
//
// It promises that the hook ends in bounded time, that until then it keeps a node running whose vote the majority needs, and
// that only a node beyond the replicas of its StatefulSet leaves or is removed, never one of the first three.
//
// The wait is here and not in a probe: a probe that asked for tolerance would take healthy pods out of service when a peer
// dies, and two pods whose third is gone could never start.
//
// It does not put pods in order that are deleted at the same moment: the StatefulSet and the disruption budget do that.
package pod

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Node is the node in this pod.
type Node interface {
	GetStatus(context.Context, *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error)
	LeaveCluster(context.Context, *adminv1.LeaveClusterRequest) (*adminv1.LeaveClusterResponse, error)
	RemoveMember(context.Context, *adminv1.RemoveMemberRequest) (*adminv1.RemoveMemberResponse, error)
}

// Program is what the verb shares with all others of the program. All fields are required.
type Program struct {
	// Dial finds the node.
	Dial   func(context.Context) (Node, error)
	Getenv func(string) string
	// Usage makes the error of a verb used wrongly.
	Usage func(cmd *cobra.Command, format string, args ...any) error
}

// Verb builds `cluster prestop`.
func Verb(p Program) *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "prestop STATEFULSET", Short: "Kubernetes preStop hook: wait until the node can stop safely, or leave the cluster",
		Long: "Run as the preStop hook of a Kubernetes pod. The command waits until the other nodes have a quorum without this node.\n\n" +
			"If a scale-down removes this pod, the node leaves the cluster, highest ordinal first. Unresponsive members beyond the\n" +
			"replica count are removed. The first three pods never leave, and no pod leaves when you scale to 0 replicas.\n" +
			"The pod's service account needs permission to get statefulsets/scale, and each node must have the name of its pod.\n\n" +
			"Exit code 1 means that the wait timed out, or the replica count could not be read. Kubernetes still stops the pod.",
		Example: "  pontoon cluster prestop pontoon --wait 10m",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || args[0] == "" {
				return p.Usage(cmd, "got %q, expected the name of one StatefulSet", args)
			}
			if wait < 0 {
				return p.Usage(cmd, "got --wait %v, expected 0 or more", wait)
			}
			set := statefulSet{name: args[0], account: accountDir, getenv: p.Getenv}
			h := hook{set: set.name, replicas: set.replicas, dial: p.Dial, out: cmd.OutOrStdout()}
			return h.run(cmd.Context(), wait)
		},
	}
	cmd.Flags().Var(verb.Duration(&wait, 10*time.Minute), "wait", "how long to wait; the pod's grace period must cover this time plus the node's drain time")
	return cmd
}
