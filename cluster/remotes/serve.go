package remotes

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// Serve lets other nodes use this one's accounts. It does not ask whether it leads: two that are asked for a moment cost a
// second login, and nothing else.
func (r *Remotes) Serve(s grpc.ServiceRegistrar) {
	clusterv1.RegisterAccountServiceServer(s, server{accounts: r.accounts})
}

type server struct {
	clusterv1.UnimplementedAccountServiceServer
	*accounts
}

func (s server) ClaimToken(ctx context.Context, req *clusterv1.ClaimTokenRequest) (*clusterv1.ClaimTokenResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, pendingTime)
	defer cancel()
	t, waited := s.of(req.GetAccount()).Token(ctx, req.GetScope(), req.GetRefused())
	return &clusterv1.ClaimTokenResponse{Token: tokenMessage(t), Pending: waited != nil}, nil
}

func (s server) OfferToken(ctx context.Context, req *clusterv1.OfferTokenRequest) (*clusterv1.OfferTokenResponse, error) {
	s.of(req.GetAccount()).Offer(ctx, req.GetScope(), tokenOf(req.GetToken()))
	return &clusterv1.OfferTokenResponse{}, nil
}

func (s server) ReserveTurn(ctx context.Context, req *clusterv1.ReserveTurnRequest) (*clusterv1.ReserveTurnResponse, error) {
	turn := s.of(req.GetAccount()).Reserve(ctx, remote.Cost{
		Request: req.GetRequest(), Pull: req.GetPull(), Bytes: req.GetBytes(), Patience: time.Duration(req.GetPatience()),
		Limits: remote.Limits{RequestsPerSecond: req.GetRequestsPerSecond(), BytesPerSecond: req.GetBytesPerSecond()},
	})
	return &clusterv1.ReserveTurnResponse{Wait: int64(turn.Wait), Refused: turn.Refused, Budget: budgetMessage(turn.Budget)}, nil
}

func (s server) ReportBudget(ctx context.Context, req *clusterv1.ReportBudgetRequest) (*clusterv1.ReportBudgetResponse, error) {
	s.of(req.GetAccount()).Report(ctx, budgetOf(req.GetBudget()))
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
	return &clusterv1.RemoteBudget{Limit: b.Limit, Remaining: b.Remaining, Window: int64(b.Window), Until: left(b.Until), Refill: left(b.Refill)}
}

func budgetOf(m *clusterv1.RemoteBudget) remote.Budget {
	in := func(d int64) (t time.Time) {
		if d > 0 {
			t = time.Now().Add(time.Duration(d))
		}
		return t
	}
	return remote.Budget{Limit: m.GetLimit(), Remaining: m.GetRemaining(), Window: time.Duration(m.GetWindow()), Until: in(m.GetUntil()), Refill: in(m.GetRefill())}
}
