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

// leaderCalls finds the leader for what only a leader decides.
type leaderCalls struct {
	self    string
	leaders *ledger.Leaders
	peers   *peers
}

// asked finds the leader for a verb and calls it: here, or on another node, one hop.
func asked[T any](ctx context.Context, c *leaderCalls, here func(context.Context) (T, error), there func(context.Context, clusterv1.NodeServiceClient) (T, error)) (T, error) {
	for attempt := 0; ; attempt++ {
		answer, err := askedOnce(ctx, c, here, there)
		// A verb whose call was lost may have been done; whoever asked looks and asks again.
		if err == nil || !refusal.IsUnavailable(err) {
			return answer, err
		}
		_, tenure := c.leaders.Now()
		if !ledger.Pause(ctx, tenure, attempt) {
			return answer, err
		}
	}
}

func askedOnce[T any](ctx context.Context, c *leaderCalls, here func(context.Context) (T, error), there func(context.Context, clusterv1.NodeServiceClient) (T, error)) (T, error) {
	var nothing T
	leader, _ := c.leaders.Now()
	switch leader {
	case "":
		return nothing, refusal.Unavailable("no leader: a majority of the voters cannot be reached, or an election is in progress; if that majority is " +
			"permanently lost, see `pontoon cluster recover`")
	case c.self:
		return here(ctx)
	}
	peer, err := c.peers.service(leader)
	if err != nil {
		return nothing, refusal.Unavailable("no connection to the leader %s: %v", leader, err)
	}
	answer, err := there(ctx, peer)
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		err = refusal.LostCall(leader, err, true)
	}
	return answer, refusal.FromStatus(err)
}

// verbTime is how long a verb waits for a leader.
const verbTime = 10 * time.Second

// untilKnown asks again while the outcome is unknown, as long as there is time: for what is done once however often it
// is asked. Once it was unknown, that nobody can be asked any more says nothing.
func (c *leaderCalls) untilKnown(ctx context.Context, ask func() (string, error)) (string, error) {
	var doubt error
	for attempt := 0; ; attempt++ {
		answer, err := ask()
		switch {
		case meta.KindOf(err) == metav1.Kind_KIND_OUTCOME_UNKNOWN:
			doubt = err
		case doubt == nil || !refusal.IsUnavailable(err):
			return answer, err
		}
		if _, tenure := c.leaders.Now(); !ledger.Pause(ctx, tenure, attempt) {
			return "", doubt
		}
	}
}

// Transfer hands leadership to a voter, or to the one that lacks least, and answers who leads then.
func (n *Node) Transfer(ctx context.Context, node string, by *metav1.Envelope) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, verbTime)
	defer cancel()
	return asked(ctx, n.calls,
		func(ctx context.Context) (string, error) { return n.handover.transfer(ctx, node, by) },
		func(ctx context.Context, leader clusterv1.NodeServiceClient) (string, error) {
			a, err := leader.Transfer(ctx, &clusterv1.TransferRequest{Node: node, Envelope: by})
			return a.GetLeaderId(), err
		})
}

// Lead adds a duty. Call before Run.
func (n *Node) Lead(d Duty) { n.leading.duties = append(n.leading.duties, d) }

// Finalize raises the cluster's command version to what all members understand,
// from any node, and answers what it was and is; equal when there was nothing to do.
func (n *Node) Finalize(ctx context.Context, by *metav1.Envelope) (before, version uint32, err error) {
	ctx, cancel := context.WithTimeout(ctx, verbTime)
	defer cancel()
	a, err := asked(ctx, n.calls,
		func(ctx context.Context) (*clusterv1.FinalizeResponse, error) { return n.upgrade.here(ctx, by) },
		func(ctx context.Context, leader clusterv1.NodeServiceClient) (*clusterv1.FinalizeResponse, error) {
			return leader.Finalize(ctx, &clusterv1.FinalizeRequest{Envelope: by})
		})
	return a.GetBefore(), a.GetVersion(), err
}

// Remove removes a member for good, from any node: its id never belongs to the
// cluster again. It answers the id. Refused when it costs the quorum or the last
// tolerated failure, unless force says so; the last voter cannot be removed. dryRun only judges.
func (n *Node) Remove(ctx context.Context, node string, force, dryRun bool, by *metav1.Envelope) (string, error) {
	return n.removal.remove(ctx, node, force, dryRun, by)
}

// StepDown hands leadership to another voter, if this node leads and there is
// one; call it before the end of Run, so that writes pause for milliseconds only.
// It tries until ctx ends, and while nobody leads it waits for who will: a node
// that is about to end may win that election, and would take the leadership with it.
func (n *Node) StepDown(ctx context.Context) error { return n.handover.stepDown(ctx) }

// MayLeave says why this node may not leave now, or nil.
func (n *Node) MayLeave(ctx context.Context, force bool, by *metav1.Envelope) error {
	if n.dir.who().ClusterID == "" {
		return meta.Refuse(preconditionKind, metav1.Noun_NOUN_CLUSTER, "this node has not joined a cluster yet: just stop it")
	}
	_, err := n.Remove(ctx, n.id, force, true, by)
	return err
}

// Leave has this node removed by the leader, another one, and marks its directory: a
// restart on it is refused. Call it when nobody is served any more, after
// StepDown, and end Run after it. An error: the node is still a member.
func (n *Node) Leave(ctx context.Context, force bool, by *metav1.Envelope) error {
	return n.membership.leave(ctx, force, by)
}
