// Package pod integrates Pontoon with Kubernetes. Census lists the images that pods use, InitSecrets creates the Secrets
// of a new installation, and PreStop is the preStop hook of a node's own pod (`pontoon cluster prestop`).
//
// The hook waits for quorum, rather than a probe doing so. A probe that required failure tolerance would take healthy
// pods out of service when a peer dies, and two pods could never start without the third.
//
// # Guarantees
//
//   - The hook ends in bounded time. Until then, it keeps a node running whose vote the quorum needs.
//   - Only a node beyond the replica count of its StatefulSet leaves or is removed, and never one of the first three.
//   - InitSecrets never changes the data of an existing Secret.
//
// # Non-guarantees
//
//   - The hook does not order pods that are deleted at the same moment. The StatefulSet and the disruption budget do
//     that.
package pod

import (
	"context"
	"io"
	"time"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Node is the part of the admin API that the hook calls on the node in its pod.
type Node interface {
	GetStatus(context.Context, *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error)
	LeaveCluster(context.Context, *adminv1.LeaveClusterRequest) (*adminv1.LeaveClusterResponse, error)
	RemoveMember(context.Context, *adminv1.RemoveMemberRequest) (*adminv1.RemoveMemberResponse, error)
}

// PreStop runs the preStop hook of a pod in the named StatefulSet, and writes each step to out and to the container's log. It
// returns when the node can be stopped or has left the cluster, or when wait has passed.
func PreStop(ctx context.Context, node Node, statefulSetName string, wait time.Duration, getenv func(string) string, out io.Writer) error {
	set := statefulSet{name: statefulSetName, account: accountDir, getenv: getenv}
	log, closeLog := openContainerLog()
	defer closeLog()
	err := hook{set: set.name, replicas: set.replicas, node: node, out: out, log: log}.run(ctx, wait)
	if err != nil {
		log.Error("the preStop hook failed", "error", err) // the caller's report does not reach the container's log
	}
	return err
}
