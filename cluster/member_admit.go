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

// admission lets nodes join the cluster.
type admission struct {
	id      string
	cfg     *Config
	log     *slog.Logger
	dir     *directory
	raft    *handle
	roster  *roster
	leaders *ledger.Leaders
	peers   *peers
	health  *health
	term    *leaderTerm
	upgrade *upgrade
	ledger  meta.Ledger
}

// admit makes the caller a member without a vote, as the leader; any other member names the leader.
func (a *admission) admit(ctx context.Context, r *clusterv1.JoinRequest) (*clusterv1.JoinResponse, error) {
	who := a.dir.who()
	if who.ClusterID == "" {
		return nil, refusal.Unavailable("node %s has not joined a cluster itself", a.id)
	}
	if err := a.admissible(ctx, who, r); err != nil {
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
	if _, err := a.ledger.Propose(ctx, systemCommand(a.id, &metav1.Command{Kind: &metav1.Command_PutNode{PutNode: &metav1.PutNode{Node: r.GetNode()}}})); err != nil {
		return nil, err
	}
	if !a.raft.configured(id) {
		if err := a.raft.now().AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, time.Second).Error(); err != nil {
			return nil, refusal.Unavailable("node %s could not be added: %v", id, err)
		}
		a.log.Info("a node is joining", "joiner", id, "name", r.GetNode().GetName(), "address", r.GetNode().GetAddress())
	}
	return &clusterv1.JoinResponse{Admitted: true, ClusterId: who.ClusterID, Incarnation: who.Incarnation, Nodes: a.roster.nodes()}, nil
}

// admissible refuses what must not join; it is asked on any member, the leader last.
func (a *admission) admissible(ctx context.Context, who identity, r *clusterv1.JoinRequest) error {
	node := r.GetNode()
	caller, _ := transport.PeerID(ctx)
	refuse := func(kind metav1.Kind, format string, args ...any) error {
		return meta.Refuse(kind, metav1.Noun_NOUN_NODE, format, args...)
	}
	switch {
	case node.GetId() != caller:
		return refuse(metav1.Kind_KIND_DENIED, "the certificate belongs to node %q, but the request is for node %q", caller, node.GetId())
	case r.GetClusterId() != "" && r.GetClusterId() != who.ClusterID:
		return refuse(metav1.Kind_KIND_DENIED, "this is cluster %s, but the node is configured for cluster %s (ClusterID)", who.ClusterID, r.GetClusterId())
	case r.GetPrivateStore() || a.cfg.PrivateStore:
		return refuse(metav1.Kind_KIND_DENIED, "the storage directory is not declared as shared by all nodes: set storage.filesystem.shared on every node if "+
			"they mount the same directory, or use storage.s3")
	}
	if err := a.upgrade.by(node); err != nil {
		return err
	}
	if node.GetAddress() == "" {
		return refuse(metav1.Kind_KIND_INVALID, "node %s has no address", node.GetId())
	}
	if err := certifiedAs(ctx, node); err != nil {
		return err
	}
	return a.nameIsFree(ctx, node)
}

// nameIsFree refuses the name of a member that answers. A silent one's may be
// taken: that is how a node comes back whose disk was lost (pilot.superseded).
func (a *admission) nameIsFree(ctx context.Context, node *metav1.Node) error {
	ctx, cancel := context.WithTimeout(ctx, askHealth)
	defer cancel()
	for _, m := range a.roster.nodes() {
		if node.GetName() == "" || m.GetName() != node.GetName() || m.GetId() == node.GetId() || !a.raft.configured(m.GetId()) {
			continue
		}
		if _, err := a.health.of(ctx, m.GetId()); err == nil {
			return meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_NODE, "the name %q is in use by node %s at %s, which is running: give this node "+
				"another name (cluster.node)", node.GetName(), m.GetId(), m.GetAddress())
		}
	}
	return nil
}
