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
	"io"
	"time"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Node is the node in this pod.
type Node interface {
	GetStatus(context.Context, *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error)
	LeaveCluster(context.Context, *adminv1.LeaveClusterRequest) (*adminv1.LeaveClusterResponse, error)
	RemoveMember(context.Context, *adminv1.RemoveMemberRequest) (*adminv1.RemoveMemberResponse, error)
}

// PreStop runs the preStop hook of a pod in the named StatefulSet, and writes each step to out. It returns when the node can be
// stopped or has left the cluster, or when wait has passed.
func PreStop(ctx context.Context, node Node, statefulSetName string, wait time.Duration, getenv func(string) string, out io.Writer) error {
	set := statefulSet{name: statefulSetName, account: accountDir, getenv: getenv}
	return hook{set: set.name, replicas: set.replicas, node: node, out: out}.run(ctx, wait)
}
