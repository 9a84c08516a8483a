package cluster

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// service implements the node-to-node RPCs. The transport has authenticated the caller and, except for Describe, Pledge
// and Join, verified that it belongs to the same cluster.
type service struct {
	clusterv1.UnimplementedNodeServiceServer
	cfg *Config
	// began is when the process started.
	began        time.Time
	dir          *directory
	raft         *raftHandle
	applied      func() uint64
	state        *meta.State
	space        *disk.Space
	leaders      *ledger.Leaders
	peers        *peers
	registration *registration
	health       *memberHealth
	ledger       *ledger.Ledger
	term         *leaderTerm
	upgrade      *upgrade
	transfer     *leadershipTransfer
	handover     *handover
	admission    *admission
	removal      *removal
	membership   *membership
	reports      *trustReports
}

// Propose commits forwarded commands if this node is the leader. It never forwards them again.
func (s *service) Propose(ctx context.Context, r *clusterv1.ProposeRequest) (*clusterv1.ProposeResponse, error) {
	outcomes, last, err := s.ledger.TakeRequest(ctx, r)
	if err != nil {
		return nil, refusal.ToStatus(err)
	}
	return &clusterv1.ProposeResponse{Outcomes: outcomes, Term: s.term.entryTerm(last)}, nil
}

// ReadIndex returns the leader's read index.
func (s *service) ReadIndex(ctx context.Context, _ *clusterv1.ReadIndexRequest) (*clusterv1.ReadIndexResponse, error) {
	caller, _ := transport.PeerID(ctx)
	s.handover.callers.LoadOrStore(caller, true)
	at, err := s.term.readIndex()
	if err != nil {
		return nil, refusal.ToStatus(err)
	}
	return &clusterv1.ReadIndexResponse{Term: at.Term, Index: at.Index, Voters: at.Voters, IndexTerm: at.IndexTerm}, nil
}

// Term returns the current term. Raft persists a term before it grants a vote in it.
func (s *service) Term(context.Context, *clusterv1.TermRequest) (*clusterv1.TermResponse, error) {
	r := s.raft.current()
	return &clusterv1.TermResponse{
		Term:       r.CurrentTerm(),
		Applied:    s.applied(),
		LastLog:    r.LastIndex(),
		LowOnSpace: s.space.Low() != nil,
		Leaving:    s.health.isLeaving(),
	}, nil
}

// Hashes returns the state hashes that this node has recorded at the requested indexes (META-9).
func (s *service) Hashes(_ context.Context, r *clusterv1.HashesRequest) (*clusterv1.HashesResponse, error) {
	response := &clusterv1.HashesResponse{}
	for _, index := range r.GetIndexes()[:min(len(r.GetIndexes()), maxHashIndexes)] {
		if sum, err := s.state.HashAt(index); err == nil {
			response.Notes = append(response.Notes, &clusterv1.HashNote{Index: index, Sha256: sum})
		}
	}
	return response, nil
}

// Describe returns this node's identity, cluster and pledge.
func (s *service) Describe(context.Context, *clusterv1.DescribeRequest) (*clusterv1.DescribeResponse, error) {
	ident := s.dir.currentIdentity()
	leader, _ := s.leaders.Now()
	at, _ := s.peers.resolve(leader)
	return &clusterv1.DescribeResponse{
		Node: s.registration.row(), ClusterId: ident.ClusterID, Incarnation: ident.Incarnation, LeaderId: leader, LeaderAddress: at,
		Pledge: ident.Pledge.proto(), PrivateStore: s.cfg.PrivateStore, Uptime: int64(time.Since(s.began)),
		Guest: s.registration.roster.isGuest(ident.Incarnation),
	}, nil
}

// Pledge reports whether this node has durably made the pledge that the calling founder expects. It does not change the
// pledge, which the node chooses from its own observations (see choosePledge).
func (s *service) Pledge(ctx context.Context, r *clusterv1.PledgeRequest) (*clusterv1.PledgeResponse, error) {
	ident := s.dir.currentIdentity()
	caller, _ := transport.PeerID(ctx)
	requested := pledgeOf(r.GetPledge())
	agreed := ident.ClusterID == "" && requested != nil && requested.Founder == caller && requested.equal(ident.Pledge)
	return &clusterv1.PledgeResponse{Agreed: agreed, Pledge: ident.Pledge.proto()}, nil
}

// Join adds the caller as a non-voter.
func (s *service) Join(ctx context.Context, r *clusterv1.JoinRequest) (*clusterv1.JoinResponse, error) {
	response, err := s.admission.admit(ctx, r)
	if err != nil {
		return nil, refusal.ToStatus(err)
	}
	return response, nil
}

// Health returns the statistics from which the leader evaluates this node's health.
func (s *service) Health(_ context.Context, r *clusterv1.HealthRequest) (*clusterv1.HealthResponse, error) {
	if r.GetAbsences() != nil {
		s.health.absences.replace(r.GetAbsences())
	}
	return s.health.local(), nil
}

// Membership tells the caller whether it was removed. Only the leader reports a removal.
func (s *service) Membership(ctx context.Context, _ *clusterv1.MembershipRequest) (*clusterv1.MembershipResponse, error) {
	caller, _ := transport.PeerID(ctx)
	return s.membership.checkRemoved(ctx, caller), nil
}

// Remove removes a member. This node must be the leader.
func (s *service) Remove(ctx context.Context, r *clusterv1.RemoveRequest) (*clusterv1.RemoveResponse, error) {
	id, err := s.removal.removeOnLeader(ctx, r)
	return &clusterv1.RemoveResponse{Id: id}, refusal.ToStatus(err)
}

// Transfer transfers leadership. This node must be the leader.
func (s *service) Transfer(ctx context.Context, r *clusterv1.TransferRequest) (*clusterv1.TransferResponse, error) {
	leader, err := s.transfer.transferOnLeader(ctx, r.GetNode(), r.GetEnvelope())
	return &clusterv1.TransferResponse{LeaderId: leader}, refusal.ToStatus(err)
}

// Finalize raises the cluster's command version. This node must be the leader.
func (s *service) Finalize(ctx context.Context, r *clusterv1.FinalizeRequest) (*clusterv1.FinalizeResponse, error) {
	resp, err := s.upgrade.finalizeOnLeader(ctx, r.GetEnvelope())
	return resp, refusal.ToStatus(err)
}
