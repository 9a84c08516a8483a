package admin

import (
	"context"
	"slices"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Agents lists and preheats the agents of peer-to-peer distribution.
type Agents interface {
	List(ctx context.Context, req *adminv1.ListAgentsRequest) (*adminv1.ListAgentsResponse, error)
	// Preheat applies the permissions and policies of a pull by caller, and passes the progress to send.
	Preheat(ctx context.Context, caller policy.Identity, req *adminv1.PreheatRequest, send func(*adminv1.PreheatResponse) error) error
}

// agentService implements AgentService.
type agentService struct {
	ledger meta.Ledger
	// agents is nil if agents are disabled.
	agents     Agents
	preheaters []string
}

func (s agentService) ListAgents(ctx context.Context, req *adminv1.ListAgentsRequest) (*adminv1.ListAgentsResponse, error) {
	if s.agents == nil {
		return &adminv1.ListAgentsResponse{}, nil
	}
	size, err := pageSize(req.GetPageSize())
	if err != nil {
		return nil, err
	}
	return s.agents.List(ctx, &adminv1.ListAgentsRequest{Hosts: req.GetHosts(), PageSize: int32(size), PageToken: req.GetPageToken()})
}

func (s agentService) Preheat(
	ctx context.Context, req *adminv1.PreheatRequest, stream *connect.ServerStream[adminv1.PreheatResponse],
) error {
	if err := meta.ParseRepository(req.GetRepository()); err != nil {
		return err
	}
	id, _ := identityOf(ctx)
	err := viewAsCaller(ctx, s.ledger, req.GetRepository(), func(v callerView) error {
		if v.rights.Allows(policy.Administer, policy.Everything) || slices.Contains(s.preheaters, id.Subject) {
			return nil
		}
		return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY,
			"%s may not preheat hosts: that requires a registry admin, or an account in the setting agents.preheat", id.Subject)
	})
	if err != nil {
		return err
	}
	if req.GetDigest() != "" {
		_, err = meta.ParseDigest(req.GetDigest())
	} else {
		err = meta.ParseTag(req.GetTag())
	}
	switch {
	case err != nil:
		return err
	case s.agents == nil:
		return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_UNSPECIFIED,
			"agents are disabled on this node: set agents.enabled on all nodes")
	}
	resolved := req.GetDigest()
	defer func() { req.Digest = resolved }() // for the audit record, which the interceptor writes from the request
	return s.agents.Preheat(ctx, id, req, func(res *adminv1.PreheatResponse) error {
		if res.GetDigest() != "" {
			resolved = res.GetDigest()
		}
		return stream.Send(res)
	})
}
