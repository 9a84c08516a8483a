package agentapi

import (
	"context"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/tracker"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

// The limits of a renewal. An agent relays about half as many layers at most.
const maxRenewLayers, maxRenewBytes = 2048, 320 << 10

// authorizeHolder returns the layer of an announcement, if the caller reports a complete copy and has recently had a ticket for it.
func (a *API) authorizeHolder(ctx context.Context, req *agentv1.AnnounceRequest) (grant.Layer, bool) {
	g, err := a.cfg.Signer.Keys().VerifyHolder(req.GetTicket(), time.Now(), tracker.HolderLifetime)
	if err != nil || g.GetAgent().GetId() != Caller(ctx).GetId() {
		return grant.Layer{}, false
	}
	layer, p := grant.Layer{Digest: g.GetDigest(), Size: g.GetSize()}, req.GetProgress()
	incomplete := slices.ContainsFunc(p.GetStripes(), func(s *agentv1.Stripe) bool { return s.GetNext() < layer.Chunks() })
	return layer, len(p.GetStripes()) == grant.Stripes && !incomplete && !p.GetLeaving() && !p.GetUncached()
}

// addHolder records the caller's complete copy of a layer.
func (a *API) addHolder(ctx context.Context, layer grant.Layer) error {
	complete := &agentv1.Progress{Stripes: []*agentv1.Stripe{{Next: layer.Chunks()}, {Next: layer.Chunks()}}}
	_, err := a.trackers.track(ctx, &agentv1.TrackRequest{Agent: Caller(ctx), Digest: layer.Digest, Size: layer.Size, Progress: complete})
	if err != nil {
		return connect.NewError(connect.CodeUnavailable, err)
	}
	return nil
}

// holderService implements agentv1connect.HolderServiceHandler.
type holderService struct{ *API }

// Renew calls each tracker once, with all its layers. The layers of a failed tracker are renewed at the next node.
func (s holderService) Renew(ctx context.Context, req *agentv1.RenewRequest) (*agentv1.RenewResponse, error) {
	pending := req.GetLayers()
	if len(pending) > maxRenewLayers {
		return nil, connect.NewError(connect.CodeInvalidArgument,
			fmt.Errorf("got %d layers, expected at most %d", len(pending), maxRenewLayers))
	}
	out := &agentv1.RenewResponse{}
	self, others := s.cfg.Nodes(ctx)
	for range len(others) + 1 {
		groups := s.trackers.groupByTracker(self, others, pending)
		pending = nil
		for node, layers := range groups {
			res, err := s.trackers.renewAt(ctx, node, &agentv1.RenewRequest{Agent: Caller(ctx), Layers: layers, Leaving: req.GetLeaving()})
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			if err != nil && status.Code(err) != codes.Unimplemented { // an older tracker works without renewals
				s.trackers.recordFailure(ctx, node, err)
				pending = append(pending, layers...)
			}
			out.Unknown = append(out.Unknown, res.GetUnknown()...)
		}
	}
	return out, nil
}

// groupByTracker returns the layers by the ID of the node that tracks them. The key of this node is "".
func (t *trackers) groupByTracker(self string, others []string, layers []*agentv1.HeldLayer) map[string][]*agentv1.HeldLayer {
	groups := map[string][]*agentv1.HeldLayer{}
	for _, layer := range layers {
		node := ""
		if nodes := t.preferredNodes(self, others, layer.GetDigest()); len(nodes) > 0 {
			node = nodes[0]
		}
		groups[node] = append(groups[node], layer)
	}
	return groups
}

func (t *trackers) renewAt(ctx context.Context, node string, req *agentv1.RenewRequest) (*agentv1.RenewResponse, error) {
	if node == "" {
		return t.Renew(ctx, req)
	}
	conn, err := t.dial(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	return agentv1.NewHolderServiceClient(conn).Renew(ctx, req)
}

// Renew implements agentv1.HolderServiceServer.
func (t *trackers) Renew(_ context.Context, req *agentv1.RenewRequest) (*agentv1.RenewResponse, error) {
	return t.local.Renew(req), nil
}
