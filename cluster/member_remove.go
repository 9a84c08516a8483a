package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// removal permanently removes members, on behalf of an operator or a leader job.
type removal struct {
	id          string
	log         *slog.Logger
	raft        *raftHandle
	roster      *roster
	health      *memberHealth
	leaderCalls *leaderCalls
	term        *leaderTerm
	transfer    *leadershipTransfer
	ledger      meta.Ledger
	// changing serializes membership changes on the leader. It is a channel because a change waits for the network, and
	// simulated time (testing/synctest) does not advance while a goroutine waits for a mutex.
	changing chan struct{}
	// checkLinks is set by Node.SetLinkCheck, and may be nil.
	checkLinks func(context.Context, []Member) [][]string
}

// SetLinkCheck registers a function that returns, for each of the voters, the IDs of the others that it cannot reach. A removal
// then relies only on voters that reach each other. Call it before Run.
func (n *Node) SetLinkCheck(check func(ctx context.Context, voters []Member) [][]string) {
	n.removal.checkLinks = check
}

// lockChanges waits until no other membership change is running, and excludes others until unlock is called.
func (r *removal) lockChanges() (unlock func()) {
	r.changing <- struct{}{}
	return func() { <-r.changing }
}

// removeOnLeader implements Node.Remove and Node.PrepareLeave on the leader.
func (r *removal) removeOnLeader(ctx context.Context, req *clusterv1.RemoveRequest) (string, error) {
	// Each change must be checked against the result of the previous one.
	defer r.lockChanges()()
	if r.term.opened.Load() == nil {
		return "", refusal.Unavailable("node %s is not the leader, or was only just elected", r.id)
	}
	id, err := r.roster.lookupID(req.GetNode())
	if err != nil {
		return "", err
	}
	spare, err := r.plan(ctx, id, req.GetForce())
	checkOnly := req.GetDryRun() && !req.GetDemote()
	if err != nil || checkOnly {
		return id, err
	}
	if err := r.handOver(ctx, id, spare); err != nil {
		return "", err
	}
	actor := req.GetEnvelope().GetActor().GetName()
	if req.GetDemote() {
		// A non-voter is demoted too: the entry confirms this node's leadership, and cancels a promotion that autopilot has planned.
		if err := r.raft.current().DemoteVoter(raft.ServerID(id), 0, configChangeTimeout).Error(); err != nil {
			return "", refusal.Unavailable("the leave of node %s was not approved: %v", id, err)
		}
		r.log.Info("approved a leave; the member does not vote", "member", id, "by", actor, "forced", req.GetForce())
		return id, nil
	}
	if err := r.removeMember(ctx, id, req.GetEnvelope()); err != nil {
		return "", err
	}
	r.log.Info("removed a member", "member", id, "by", actor, "forced", req.GetForce())
	return id, nil
}

// handOver promotes spare, if it is not empty, to replace the member id. If that member is this node, handOver transfers leadership and
// returns KIND_UNAVAILABLE, so that the caller retries with the new leader. A leader does not remove itself: until the entry is
// committed, it would lead a cluster that it is not a member of.
func (r *removal) handOver(ctx context.Context, id, spare string) error {
	successorPromotes := id == r.id && len(voters(r.raft.configuration())) > 1
	if spare != "" && !successorPromotes {
		if err := r.raft.current().AddVoter(raft.ServerID(spare), raft.ServerAddress(spare), 0, configChangeTimeout).Error(); err != nil {
			return refusal.Unavailable("node %s could not be promoted to replace voter %s: %v", spare, id, err)
		}
		r.log.Info("promoted a node to voter", "voter", spare, "instead_of", id)
	}
	if id != r.id {
		return nil
	}
	if err := r.transfer.stepDown(ctx); err != nil {
		return refusal.Unavailable("the leader cannot be removed until another node is the leader: %v", err)
	}
	return refusal.Unavailable("node %s transferred leadership so that it can be removed", r.id)
}

// plan checks that the member can be removed safely. It returns a healthy non-voter to promote first, if there is one,
// preferably from the member's region.
func (r *removal) plan(ctx context.Context, id string, force bool) (spare string, err error) {
	var all int
	var healthy []Member
	var promoted Member
	voter := false
	regions := r.roster.regions()
	members := r.health.membersWithin(ctx, r.id, healthTimeout)
	// Voters without the store cannot take over from a member that serves layers. They prevent no other removal.
	servesLayers := slices.ContainsFunc(members, func(m Member) bool { return m.GetId() == id && m.isHealthy() && !m.lacksStore })
	for _, m := range members {
		isTarget, ok := m.GetId() == id, m.isHealthy()
		switch {
		case !m.Voter && !isTarget && ok && !m.leaving && !m.lacksStore:
			closer := regions[m.GetId()] == regions[id] && regions[spare] != regions[id]
			if spare == "" || closer {
				spare, promoted = m.GetId(), m
			}
		case m.Voter:
			all, voter = all+1, voter || isTarget
			if ok && (!m.lacksStore || !servesLayers) {
				healthy = append(healthy, m)
			}
		}
	}
	if !voter {
		return "", nil
	}
	left := all - 1
	if spare != "" {
		promoted.Voter = true
		left, healthy = all, append(healthy, promoted)
	}
	broken := make([][]string, len(healthy))
	if r.checkLinks != nil && !force {
		broken = r.checkLinks(ctx, healthy)
	}
	before := failureTolerance(countConnected(healthy, broken, spare), all)
	return spare, checkRemoval(id, before, left, countConnected(healthy, broken, id), force)
}

// countConnected counts the members, without the one with the ID except and without one end of each broken link.
func countConnected(members []Member, broken [][]string, except string) int {
	counted := map[string]bool{}
	for _, m := range members {
		counted[m.GetId()] = true
	}
	delete(counted, except)
	for i, m := range members {
		if slices.ContainsFunc(broken[i], func(id string) bool { return counted[id] }) {
			delete(counted, m.GetId())
		}
	}
	return len(counted)
}

// failureTolerance returns how many more voters may fail when up of all voters are running. It is negative without a
// quorum.
func failureTolerance(up, all int) int { return up - (all/2 + 1) }

// checkRemoval rejects the removal of a voter that the cluster needs. before is the current failure tolerance, left is
// the number of voters that would remain, and healthy is how many of those are healthy.
func checkRemoval(id string, before, left, healthy int, force bool) error {
	after := failureTolerance(healthy, left)
	reject := func(format string, args ...any) *meta.Error {
		return meta.Refuse(preconditionKind, metav1.Noun_NOUN_NODE, format, args...)
	}
	switch {
	case left == 0:
		return reject("node %s is the last voter and cannot be removed; to shut the cluster down, stop its nodes", id)
	case after < 0 && !force:
		return reject("without node %s only %d of %d voters are reachable from each other and have disk space and the layer store, "+
			"fewer than a majority: writes would stop; repair the others first, or force the removal", id, healthy, left).See("force")
	case before > 0 && after == 0 && !force:
		return reject("without node %s the cluster tolerates no further voter failure (%d voters are left): "+
			"add another node first, or force the removal", id, left).See("force")
	}
	return nil
}

// remove implements Node.Remove.
//
// The leader may lose leadership during the removal, which leaves the outcome unknown. remove therefore resolves the ID
// first and then retries until it gets a definite result. "No such member" then means success. That response comes from a
// leader with an opened term, so any change by an earlier leader is either committed or never will be.
func (r *removal) remove(ctx context.Context, node string, force, dryRun bool, by *metav1.Envelope) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderCallTimeout)
	defer cancel()
	return r.removeWith(ctx, node, dryRun, func(node string, dryRun bool) (string, error) {
		return r.sendToLeader(ctx, &clusterv1.RemoveRequest{Node: node, Force: force, DryRun: dryRun, Envelope: by})
	})
}

// removeWith implements remove, using send to call the leader.
func (r *removal) removeWith(
	ctx context.Context, node string, dryRun bool, send func(node string, dryRun bool) (string, error),
) (string, error) {
	id, err := r.leaderCalls.retryUnknown(ctx, func() (string, error) { return send(node, true) })
	switch {
	case meta.KindOf(err) == metav1.Kind_KIND_OUTCOME_UNKNOWN:
		return "", refusal.Unavailable("node %s was not removed because the safety check could not run: %v", node, err)
	case err != nil || dryRun:
		return id, err
	}
	_, err = r.leaderCalls.retryUnknown(ctx, func() (string, error) { return send(id, false) })
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_UNKNOWN:
		return id, nil
	case metav1.Kind_KIND_OUTCOME_UNKNOWN:
		return "", refusal.UnknownOutcome("node %s may or may not have been removed: %v", id, err)
	}
	if err != nil {
		return "", err
	}
	return id, nil
}

// sendToLeader runs one request on the leader.
func (r *removal) sendToLeader(ctx context.Context, req *clusterv1.RemoveRequest) (string, error) {
	return callLeader(ctx, r.leaderCalls,
		func(ctx context.Context) (string, error) { return r.removeOnLeader(ctx, req) },
		func(ctx context.Context, leader clusterv1.NodeServiceClient) (string, error) {
			a, err := leader.Remove(ctx, req)
			return a.GetId(), err
		})
}

// removeMember removes a member from the Raft configuration and then from the address book. In this order a crash leaves
// a row that addressBookJob deletes, instead of a member without a name.
func (r *removal) removeMember(ctx context.Context, id string, by *metav1.Envelope) error {
	if err := r.raft.current().RemoveServer(raft.ServerID(id), 0, configChangeTimeout).Error(); err != nil {
		if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrEnqueueTimeout) ||
			errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			return refusal.Unavailable("node %s was not removed: %v", id, err)
		}
		return refusal.UnknownOutcome("node %s may or may not have been removed: %v", id, err)
	}
	// Connections stay open briefly so that the removed node can learn of its removal. membership closes them.
	return r.deleteRow(ctx, id, by)
}

// deleteRow deletes a node's row from the address book.
func (r *removal) deleteRow(ctx context.Context, id string, by *metav1.Envelope) error {
	remove := &metav1.Command{Envelope: envelopeOf(by), Kind: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{Id: id}}}
	_, err := r.ledger.Propose(ctx, remove)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil // the node never registered
	}
	if err != nil {
		return fmt.Errorf("remove the record of node %s: %w", id, err)
	}
	return nil
}

// envelopeOf copies the caller's details into an envelope for a new command from this node.
func envelopeOf(by *metav1.Envelope) *metav1.Envelope {
	return &metav1.Envelope{
		Actor:         by.GetActor(),
		ClientAddress: by.GetClientAddress(),
		RequestId:     by.GetRequestId(),
		NodeId:        by.GetNodeId(),
	}
}
