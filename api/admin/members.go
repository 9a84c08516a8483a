package admin

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Membership changes the members of the cluster, and works on any node. The parameter by identifies the caller. Its
// errors are *meta.Error values that say what to do.
type Membership interface {
	// Remove removes another node and returns its ID. With dryRun it only checks whether that is possible.
	Remove(ctx context.Context, node string, force, dryRun bool, by *metav1.Envelope) (id string, err error)
	// Leave drains this node, removes it from the cluster and stops it. It returns once the node is no longer a member.
	Leave(ctx context.Context, force, dryRun bool, by *metav1.Envelope) (id string, err error)
	// Transfer transfers the leadership and returns the new leader.
	Transfer(ctx context.Context, node string, by *metav1.Envelope) (leader string, err error)
	// Finalize raises the cluster's command version, and returns the old and the new version.
	Finalize(ctx context.Context, by *metav1.Envelope) (before, version uint32, err error)
}

// memberService implements MemberService.
type memberService struct {
	members    Members
	membership Membership
	ledger     meta.Ledger
	users      meta.CurrentUsers
}

func (m *memberService) ListMembers(ctx context.Context, _ *adminv1.ListMembersRequest) (*adminv1.ListMembersResponse, error) {
	s, err := m.members.Status(ctx)
	if err != nil {
		return nil, err
	}
	return &adminv1.ListMembersResponse{Cluster: s.GetCluster(), Members: s.GetMembers()}, nil
}

func (m *memberService) RemoveMember(ctx context.Context, req *adminv1.RemoveMemberRequest) (*adminv1.RemoveMemberResponse, error) {
	if err := checkNode(req.GetNode()); err != nil {
		return nil, err
	}
	id, err := m.membership.Remove(ctx, req.GetNode(), req.GetForce(), req.GetDryRun(), envelope(ctx))
	return &adminv1.RemoveMemberResponse{Id: id}, err
}

func (m *memberService) LeaveCluster(ctx context.Context, req *adminv1.LeaveClusterRequest) (*adminv1.LeaveClusterResponse, error) {
	id, err := m.membership.Leave(ctx, req.GetForce(), req.GetDryRun(), envelope(ctx))
	return &adminv1.LeaveClusterResponse{Id: id}, err
}

func (m *memberService) TransferLeadership(
	ctx context.Context, req *adminv1.TransferLeadershipRequest,
) (*adminv1.TransferLeadershipResponse, error) {
	if req.GetNode() != "" {
		if err := checkNode(req.GetNode()); err != nil {
			return nil, err
		}
	}
	leader, err := m.membership.Transfer(ctx, req.GetNode(), envelope(ctx))
	return &adminv1.TransferLeadershipResponse{Leader: leader}, err
}

func (m *memberService) FinalizeUpgrade(
	ctx context.Context, req *adminv1.FinalizeUpgradeRequest,
) (*adminv1.FinalizeUpgradeResponse, error) {
	if req.GetDryRun() {
		return m.checkUpgrade(ctx)
	}
	before, version, err := m.membership.Finalize(ctx, envelope(ctx))
	return &adminv1.FinalizeUpgradeResponse{Before: before, Version: version}, err
}

func (m *memberService) checkUpgrade(ctx context.Context) (*adminv1.FinalizeUpgradeResponse, error) {
	out := &adminv1.FinalizeUpgradeResponse{}
	return out, m.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		findings, err := v.CheckUpgradeWith(time.Now().UnixNano(), m.users.For(ctx))
		for _, f := range findings {
			out.Warnings = append(out.Warnings, f.String())
		}
		return err
	})
}

// checkNode validates the length of a node's ID or name.
func checkNode(s string) error {
	if s == "" || len(s) > maxNameLength {
		return invalidField(metav1.Noun_NOUN_NODE, "node",
			"got %d bytes, expected 1 to %d: an id or a name, as `pontoon cluster members` lists them", len(s), maxNameLength)
	}
	return nil
}
