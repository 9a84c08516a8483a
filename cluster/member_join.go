package cluster

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// admission handles join requests.
type admission struct {
	id      string
	cfg     *Config
	log     *slog.Logger
	dir     *directory
	raft    *raftHandle
	roster  *roster
	leaders *ledger.Leaders
	peers   *peers
	health  *memberHealth
	term    *leaderTerm
	upgrade *upgrade
	ledger  meta.Ledger
}

// admit adds the caller as a non-voter if this node is the leader. Other members respond with the leader's address.
func (a *admission) admit(ctx context.Context, r *clusterv1.JoinRequest) (*clusterv1.JoinResponse, error) {
	ident := a.dir.currentIdentity()
	if ident.ClusterID == "" {
		return nil, refusal.Unavailable("node %s has not joined a cluster itself", a.id)
	}
	if err := a.checkJoin(ctx, ident, r); err != nil {
		return nil, err
	}
	leader, _ := a.leaders.Now()
	if a.term.opened.Load() == nil {
		if leader == a.id {
			return nil, refusal.Unavailable("node %s was only just elected leader", a.id)
		}
		at, _ := a.peers.resolve(leader)
		return &clusterv1.JoinResponse{LeaderId: leader, LeaderAddress: at}, nil
	}
	id := r.GetNode().GetId()
	put := &metav1.Command{Kind: &metav1.Command_PutNode{PutNode: &metav1.PutNode{Node: r.GetNode()}}}
	if _, err := a.ledger.Propose(ctx, systemCommand(a.id, put)); err != nil {
		return nil, err
	}
	if !a.raft.isMember(id) {
		if err := a.raft.current().AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, time.Second).Error(); err != nil {
			return nil, refusal.Unavailable("node %s could not be added: %v", id, err)
		}
		a.log.Info("a node is joining", "joiner", id, "name", r.GetNode().GetName(), "address", r.GetNode().GetAddress())
	}
	return &clusterv1.JoinResponse{Admitted: true, ClusterId: ident.ClusterID, Incarnation: ident.Incarnation, Nodes: a.roster.nodes()}, nil
}

// checkJoin returns an error if the node must not join. Every member that receives the request checks it, and finally the
// leader.
func (a *admission) checkJoin(ctx context.Context, ident identity, r *clusterv1.JoinRequest) error {
	node := r.GetNode()
	caller, _ := transport.PeerID(ctx)
	reject := func(kind metav1.Kind, format string, args ...any) error {
		return meta.Refuse(kind, metav1.Noun_NOUN_NODE, format, args...)
	}
	switch {
	case node.GetId() != caller:
		return reject(metav1.Kind_KIND_DENIED, "the certificate belongs to node %q, but the request is for node %q", caller, node.GetId())
	case r.GetClusterId() != "" && r.GetClusterId() != ident.ClusterID:
		return reject(metav1.Kind_KIND_DENIED, "this is cluster %s, but the node is configured for cluster %s (ClusterID)",
			ident.ClusterID, r.GetClusterId())
	case r.GetPrivateStore() || a.cfg.PrivateStore:
		return reject(metav1.Kind_KIND_DENIED, "the storage directory is not declared as shared by all nodes: "+
			"set storage.filesystem.shared on every node if they mount the same directory, or use storage.s3, storage.azure or storage.gcs")
	}
	if err := a.upgrade.checkNode(node); err != nil {
		return err
	}
	if node.GetAddress() == "" {
		return reject(metav1.Kind_KIND_INVALID, "node %s has no address", node.GetId())
	}
	if err := checkCertificateName(ctx, node); err != nil {
		return err
	}
	return a.checkNameFree(ctx, node)
}

// checkNameFree rejects the name of a member that responds. The name of an unreachable member may be reused, which is how
// a host with a lost disk returns (see autopilotDelegate.supersededBy).
func (a *admission) checkNameFree(ctx context.Context, node *metav1.Node) error {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	for _, m := range a.roster.nodes() {
		if node.GetName() == "" || m.GetName() != node.GetName() || m.GetId() == node.GetId() || !a.raft.isMember(m.GetId()) {
			continue
		}
		if _, err := a.health.fetch(ctx, m.GetId()); err == nil {
			return meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_NODE,
				"the name %q is in use by node %s at %s, which is running: give this node another name (cluster.node)",
				node.GetName(), m.GetId(), m.GetAddress())
		}
	}
	return nil
}
