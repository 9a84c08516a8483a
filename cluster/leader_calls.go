package cluster

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// leaderCalls routes administrative operations to the leader.
type leaderCalls struct {
	self    string
	leaders *ledger.Leaders
	peers   *peers
}

// callLeader runs an operation on the leader: locally if this node leads, otherwise by one RPC. It retries while the
// leader is unavailable.
func callLeader[T any](
	ctx context.Context,
	c *leaderCalls,
	local func(context.Context) (T, error),
	remote func(context.Context, clusterv1.NodeServiceClient) (T, error),
) (T, error) {
	for attempt := 0; ; attempt++ {
		resp, err := callLeaderOnce(ctx, c, local, remote)
		// An operation with an unknown outcome may have taken effect, so only the caller can decide to retry it.
		if err == nil || !refusal.IsUnavailable(err) {
			return resp, err
		}
		_, tenure := c.leaders.Now()
		if !ledger.Pause(ctx, tenure, attempt) {
			return resp, err
		}
	}
}

func callLeaderOnce[T any](
	ctx context.Context,
	c *leaderCalls,
	local func(context.Context) (T, error),
	remote func(context.Context, clusterv1.NodeServiceClient) (T, error),
) (T, error) {
	var nothing T
	leader, _ := c.leaders.Now()
	switch leader {
	case "":
		return nothing, refusal.Unavailable("no leader: a majority of the voters cannot be reached, or an election is in progress; " +
			"if that majority is permanently lost, see `pontoon cluster recover`")
	case c.self:
		return local(ctx)
	}
	peer, err := c.peers.client(leader)
	if err != nil {
		return nothing, refusal.Unavailable("no connection to the leader %s: %v", leader, err)
	}
	resp, err := remote(ctx, peer)
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		err = refusal.LostCall(leader, err, true)
	}
	return resp, refusal.FromStatus(err)
}

// leaderCallTimeout limits an operation on the leader, including the wait for a leader.
const leaderCallTimeout = 10 * time.Second

// retryUnknown retries an idempotent call while its outcome is unknown, until ctx ends. After one unknown outcome, a
// later KIND_UNAVAILABLE does not prove that the call had no effect.
func (c *leaderCalls) retryUnknown(ctx context.Context, call func() (string, error)) (string, error) {
	var unknownErr error
	for attempt := 0; ; attempt++ {
		resp, err := call()
		switch {
		case meta.KindOf(err) == metav1.Kind_KIND_OUTCOME_UNKNOWN:
			unknownErr = err
		case unknownErr == nil || !refusal.IsUnavailable(err):
			return resp, err
		}
		if _, tenure := c.leaders.Now(); !ledger.Pause(ctx, tenure, attempt) {
			return "", unknownErr
		}
	}
}

// Transfer transfers leadership to the given voter or, if node is empty, to the most up-to-date voter. It returns the new
// leader's ID.
func (n *Node) Transfer(ctx context.Context, node string, by *metav1.Envelope) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderCallTimeout)
	defer cancel()
	return callLeader(ctx, n.leaderCalls,
		func(ctx context.Context) (string, error) { return n.transfer.transferOnLeader(ctx, node, by) },
		func(ctx context.Context, leader clusterv1.NodeServiceClient) (string, error) {
			a, err := leader.Transfer(ctx, &clusterv1.TransferRequest{Node: node, Envelope: by})
			return a.GetLeaderId(), err
		})
}

// Lead registers a job that runs only on the leader. Call it before Run.
func (n *Node) Lead(d Duty) {
	if n.wrapJob != nil {
		d = n.wrapJob(d)
	}
	n.leaderLoop.jobs = append(n.leaderLoop.jobs, d)
}

// WrapJobs makes later calls of Lead register the result of wrap.
func (n *Node) WrapJobs(wrap func(Duty) Duty) { n.wrapJob = wrap }

// Finalize raises the cluster's command version to the newest that all members support. It can be called on any node. It
// returns the old and the new version, which are equal if there was nothing to do.
func (n *Node) Finalize(ctx context.Context, by *metav1.Envelope) (before, version uint32, err error) {
	ctx, cancel := context.WithTimeout(ctx, leaderCallTimeout)
	defer cancel()
	a, err := callLeader(ctx, n.leaderCalls,
		func(ctx context.Context) (*clusterv1.FinalizeResponse, error) {
			return n.upgrade.finalizeOnLeader(ctx, by)
		},
		func(ctx context.Context, leader clusterv1.NodeServiceClient) (*clusterv1.FinalizeResponse, error) {
			return leader.Finalize(ctx, &clusterv1.FinalizeRequest{Envelope: by})
		})
	if err == nil && a.GetBefore() == a.GetVersion() {
		err = n.upgrade.checkFinalized(a.GetVersion()) // an older leader considers only its own release
	}
	return a.GetBefore(), a.GetVersion(), err
}

// Remove permanently removes a member and returns its ID, which can never rejoin. It can be called on any node. Unless
// force is set, it rejects a removal that would lose the quorum or reduce the failure tolerance to zero. The last voter
// cannot be removed. With dryRun, Remove only runs these checks.
func (n *Node) Remove(ctx context.Context, node string, force, dryRun bool, by *metav1.Envelope) (string, error) {
	return n.removal.remove(ctx, node, force, dryRun, by)
}

// StepDown transfers leadership to another voter, if this node is the leader and there is one. Call it before stopping
// Run, so that writes pause only for milliseconds. It retries until ctx ends. While there is no leader it waits, because
// this node could still win the election.
func (n *Node) StepDown(ctx context.Context) error { return n.transfer.stepDown(ctx) }

// MayLeave returns an error if this node may not leave the cluster now. Unlike PrepareLeave, it changes nothing.
func (n *Node) MayLeave(ctx context.Context, force bool, by *metav1.Envelope) error {
	if err := n.checkJoined(); err != nil {
		return err
	}
	_, err := n.Remove(ctx, n.id, force, true, by)
	return err
}

// checkJoined returns an error if the node has no cluster that it could leave.
func (n *Node) checkJoined() error {
	if n.dir.currentIdentity().ClusterID == "" {
		return meta.Refuse(preconditionKind, metav1.Noun_NOUN_CLUSTER, "this node has not joined a cluster yet: just stop it")
	}
	return nil
}

// Leave asks the leader to remove this node, and marks the data directory so that it cannot be started again. Call it
// after PrepareLeave, when no more requests are served, and stop Run afterwards. After an error, the node is still a member.
func (n *Node) Leave(ctx context.Context, force bool, by *metav1.Envelope) error {
	return n.membership.leave(ctx, force, by)
}
