package remotes

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// Serve registers the gRPC service through which other nodes use this node's accounts. The service does not check that
// this node is the leader: if two nodes serve requests briefly, the only cost is a second login.
func (r *Remotes) Serve(s grpc.ServiceRegistrar) {
	clusterv1.RegisterAccountServiceServer(s, accountServer{accounts: r.accounts})
}

type accountServer struct {
	clusterv1.UnimplementedAccountServiceServer
	*accounts
}

func (s accountServer) ClaimToken(ctx context.Context, req *clusterv1.ClaimTokenRequest) (*clusterv1.ClaimTokenResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, pendingTimeout)
	defer cancel()
	t, waitErr := s.get(req.GetAccount()).Token(ctx, req.GetScope(), req.GetRefused())
	return &clusterv1.ClaimTokenResponse{Token: tokenMessage(t), Pending: waitErr != nil}, nil
}

func (s accountServer) OfferToken(ctx context.Context, req *clusterv1.OfferTokenRequest) (*clusterv1.OfferTokenResponse, error) {
	s.get(req.GetAccount()).Offer(ctx, req.GetScope(), tokenOf(req.GetToken()))
	return &clusterv1.OfferTokenResponse{}, nil
}

func (s accountServer) ReserveTurn(ctx context.Context, req *clusterv1.ReserveTurnRequest) (*clusterv1.ReserveTurnResponse, error) {
	turn := s.reserve(ctx, req.GetAccount(), remote.Cost{
		Request: req.GetRequest(), Pull: req.GetPull(), Bytes: req.GetBytes(), Patience: time.Duration(req.GetPatience()),
		Limits: remote.Limits{RequestsPerSecond: req.GetRequestsPerSecond(), BytesPerSecond: req.GetBytesPerSecond()},
	})
	return &clusterv1.ReserveTurnResponse{Wait: int64(turn.Wait), Refused: turn.Refused, Budget: budgetMessage(turn.Budget)}, nil
}

func (s accountServer) ReportBudget(ctx context.Context, req *clusterv1.ReportBudgetRequest) (*clusterv1.ReportBudgetResponse, error) {
	s.get(req.GetAccount()).Report(ctx, budgetOf(req.GetBudget()))
	return &clusterv1.ReportBudgetResponse{}, nil
}

func tokenMessage(t remote.Token) *clusterv1.RemoteToken {
	return &clusterv1.RemoteToken{Value: t.Value, Status: int32(t.Status), Problem: t.Problem, Life: int64(t.Life)}
}

func tokenOf(m *clusterv1.RemoteToken) remote.Token {
	return remote.Token{Value: m.GetValue(), Status: int(m.GetStatus()), Problem: m.GetProblem(), Life: time.Duration(m.GetLife())}
}

func budgetMessage(b remote.Budget) *clusterv1.RemoteBudget {
	left := func(t time.Time) int64 { return int64(max(time.Until(t), 0)) }
	return &clusterv1.RemoteBudget{
		Limit:     b.Limit,
		Remaining: b.Remaining,
		Window:    int64(b.Window),
		Until:     left(b.Until),
		Refill:    left(b.Refill),
	}
}

func budgetOf(m *clusterv1.RemoteBudget) remote.Budget {
	fromNow := func(d int64) (t time.Time) {
		if d > 0 {
			t = time.Now().Add(time.Duration(d))
		}
		return t
	}
	return remote.Budget{
		Limit:     m.GetLimit(),
		Remaining: m.GetRemaining(),
		Window:    time.Duration(m.GetWindow()),
		Until:     fromNow(m.GetUntil()),
		Refill:    fromNow(m.GetRefill()),
	}
}
