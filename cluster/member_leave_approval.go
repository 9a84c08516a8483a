package cluster

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// versionOfLeaveApproval is the command version from which every possible leader demotes a node whose leave it approves.
	versionOfLeaveApproval = 12
	// leaveTurnTimeout limits the wait for other leaving nodes, below versionOfLeaveApproval.
	leaveTurnTimeout = time.Minute
	// leaveTurnBackoff is the longest pause between two attempts during that wait.
	leaveTurnBackoff = 2 * time.Second
	// leaveApprovalTimeout limits the request to the leader, which approves one leave at a time.
	leaveApprovalTimeout = 30 * time.Second
)

// PrepareLeave asks the leader to approve that this node leaves. The leader demotes the node, so that the quorum no longer depends
// on it. The node still serves requests: drain them, and then call Leave.
//
// After an error or a restart, the node is an ordinary member, and is promoted again if a voter is needed. With force, the demotion
// may leave no quorum. PrepareLeave then fails, and the cluster is unavailable until enough other voters return.
func (n *Node) PrepareLeave(ctx context.Context, force bool, by *metav1.Envelope) error {
	if err := n.checkJoined(); err != nil {
		return err
	}
	return n.removal.prepareLeave(ctx, force, by)
}

// prepareLeave implements Node.PrepareLeave.
func (r *removal) prepareLeave(ctx context.Context, force bool, by *metav1.Envelope) error {
	if force || r.roster.version() >= versionOfLeaveApproval {
		r.health.leaves.Add(1)
	} else if err := r.announceSoleLeave(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, leaveApprovalTimeout)
	defer cancel()
	_, err := r.leaderCalls.retryUnknown(ctx, func() (string, error) {
		return r.sendToLeader(ctx, &clusterv1.RemoveRequest{Node: r.id, Force: force, DryRun: true, Demote: true, Envelope: by})
	})
	if err != nil {
		r.health.leaves.Add(-1)
	}
	return err
}

// announceSoleLeave marks this node as leaving when no other node is. A leader of an earlier release only checks a leave, and would
// approve any number at once. Each node sets its mark before it queries the others, so two nodes cannot both succeed.
func (r *removal) announceSoleLeave(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leaveTurnTimeout)
	defer cancel()
	for {
		r.health.leaves.Add(1)
		contended := slices.ContainsFunc(r.health.members(ctx, ""), func(m Member) bool { return m.leaving && m.GetId() != r.id })
		if !contended && ctx.Err() == nil {
			return nil
		}
		r.health.leaves.Add(-1)
		select {
		case <-time.After(rand.N(leaveTurnBackoff)):
		case <-ctx.Done():
			return refusal.Unavailable("another node is leaving, and nodes leave one at a time until the upgrade is finalized: try again")
		}
	}
}
