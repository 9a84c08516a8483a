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

// service answers other nodes. The transport has checked who calls, and, but
// for Describe, Pledge and Join, that both belong to the same cluster.
type service struct {
	clusterv1.UnimplementedNodeServiceServer
	cfg *Config
	// began is when the process did.
	began      time.Time
	dir        *directory
	raft       *handle
	applied    func() uint64
	state      *meta.State
	space      *disk.Space
	leaders    *ledger.Leaders
	peers      *peers
	entry      *ownEntry
	health     *health
	ledger     *ledger.Ledger
	term       *leaderTerm
	upgrade    *upgrade
	handover   *handover
	admission  *admission
	removal    *removal
	membership *membership
	reports    *trustReports
}

// Propose commits what another node forwards, or refuses: never a second hop.
func (s *service) Propose(ctx context.Context, r *clusterv1.ProposeRequest) (*clusterv1.ProposeResponse, error) {
	outcomes, last, err := s.ledger.Take(ctx, r.GetCommands())
	if err != nil {
		return nil, refusal.ToStatus(err)
	}
	return &clusterv1.ProposeResponse{Outcomes: outcomes, Term: s.term.of(last)}, nil
}

// ReadIndex answers as the leader.
func (s *service) ReadIndex(context.Context, *clusterv1.ReadIndexRequest) (*clusterv1.ReadIndexResponse, error) {
	at, err := s.term.readIndex()
	if err != nil {
		return nil, refusal.ToStatus(err)
	}
	return &clusterv1.ReadIndexResponse{Term: at.Term, Index: at.Index, Voters: at.Voters, IndexTerm: at.IndexTerm}, nil
}

// Term samples the current term: persisted before any vote in it is granted.
func (s *service) Term(context.Context, *clusterv1.TermRequest) (*clusterv1.TermResponse, error) {
	r := s.raft.now()
	return &clusterv1.TermResponse{Term: r.CurrentTerm(), Applied: s.applied(), LastLog: r.LastIndex(), LowOnSpace: s.space.Low() != nil}, nil
}

// Hashes answers what this node has noted of its state (META-9).
func (s *service) Hashes(_ context.Context, r *clusterv1.HashesRequest) (*clusterv1.HashesResponse, error) {
	response := &clusterv1.HashesResponse{}
	for _, index := range r.GetIndexes()[:min(len(r.GetIndexes()), notesAsked)] {
		if sum, err := s.state.HashAt(index); err == nil {
			response.Notes = append(response.Notes, &clusterv1.HashNote{Index: index, Sha256: sum})
		}
	}
	return response, nil
}

// Describe says who this node is.
func (s *service) Describe(context.Context, *clusterv1.DescribeRequest) (*clusterv1.DescribeResponse, error) {
	who := s.dir.who()
	leader, _ := s.leaders.Now()
	at, _ := s.peers.resolve(leader)
	return &clusterv1.DescribeResponse{
		Node: s.entry.row(), ClusterId: who.ClusterID, Incarnation: who.Incarnation, LeaderId: leader, LeaderAddress: at,
		Pledge: who.Pledge.proto(), PrivateStore: s.cfg.PrivateStore, Uptime: int64(time.Since(s.began)),
	}, nil
}

// Pledge answers whether this node's durable word is what the founder needs.
// It gives none: the node pledges by what it sees itself (decide).
func (s *service) Pledge(ctx context.Context, r *clusterv1.PledgeRequest) (*clusterv1.PledgeResponse, error) {
	who := s.dir.who()
	caller, _ := transport.PeerID(ctx)
	asked := pledgeOf(r.GetPledge())
	agreed := who.ClusterID == "" && asked != nil && asked.Founder == caller && asked.equal(who.Pledge)
	return &clusterv1.PledgeResponse{Agreed: agreed, Pledge: who.Pledge.proto()}, nil
}

// Join admits the caller as a node without a vote.
func (s *service) Join(ctx context.Context, r *clusterv1.JoinRequest) (*clusterv1.JoinResponse, error) {
	response, err := s.admission.admit(ctx, r)
	if err != nil {
		return nil, refusal.ToStatus(err)
	}
	return response, nil
}

// Health answers what the leader judges this node by.
func (s *service) Health(context.Context, *clusterv1.HealthRequest) (*clusterv1.HealthResponse, error) {
	return s.health.own(), nil
}

// Membership answers as the leader whether the caller is one of us.
func (s *service) Membership(ctx context.Context, _ *clusterv1.MembershipRequest) (*clusterv1.MembershipResponse, error) {
	caller, _ := transport.PeerID(ctx)
	return s.membership.answer(ctx, caller), nil
}

// Remove removes a member, as the leader.
func (s *service) Remove(ctx context.Context, r *clusterv1.RemoveRequest) (*clusterv1.RemoveResponse, error) {
	id, err := s.removal.here(ctx, r.GetNode(), r.GetForce(), r.GetDryRun(), r.GetEnvelope())
	return &clusterv1.RemoveResponse{Id: id}, refusal.ToStatus(err)
}

// Transfer hands over leadership, as the leader.
func (s *service) Transfer(ctx context.Context, r *clusterv1.TransferRequest) (*clusterv1.TransferResponse, error) {
	leader, err := s.handover.transfer(ctx, r.GetNode(), r.GetEnvelope())
	return &clusterv1.TransferResponse{LeaderId: leader}, refusal.ToStatus(err)
}

// Finalize raises the cluster's version, as the leader.
func (s *service) Finalize(ctx context.Context, r *clusterv1.FinalizeRequest) (*clusterv1.FinalizeResponse, error) {
	answer, err := s.upgrade.here(ctx, r.GetEnvelope())
	return answer, refusal.ToStatus(err)
}
