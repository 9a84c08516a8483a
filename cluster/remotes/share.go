package remotes

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

const (
	// askTime bounds a call to the leader. After one that failed, it is not asked for aloneTime (REMOTES-4).
	askTime, aloneTime = time.Second, 2 * time.Second
	// The leader lets a node wait so long for the login of another, and the node asks so many times.
	pendingTime, pendingRounds = 400 * time.Millisecond, 30
	// unusedTime is after how long an account is forgotten: longer than any pause that a registry may ask for.
	unusedTime = 2 * time.Hour
)

// accounts are this node's. While it leads they are the cluster's; otherwise they keep what the leader has told, for the next
// request, for when the leader cannot be asked, and for when this node leads.
type accounts struct {
	leader          func() grpc.ClientConnInterface
	logins, refused atomic.Uint64

	mu  sync.Mutex // guards all below
	all map[string]*account
	// failed is the leader that did not answer, at failedAt.
	failed   grpc.ClientConnInterface
	failedAt time.Time
}

type account struct {
	remote.Account
	used time.Time
}

func (a *accounts) of(name string) *remote.Account {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.all[name] == nil {
		maps.DeleteFunc(a.all, func(_ string, old *account) bool { return time.Since(old.used) > unusedTime })
		a.all[name] = &account{}
	}
	a.all[name].used = time.Now()
	return &a.all[name].Account
}

// ask makes a call to the leader. It answers nil if this node must decide by itself.
func ask[Req, Res any](ctx context.Context, a *accounts, call func(clusterv1.AccountServiceClient, context.Context, *Req, ...grpc.CallOption) (*Res, error), req *Req) *Res {
	leader := a.leader()
	a.mu.Lock()
	alone := leader == nil || leader == a.failed && time.Since(a.failedAt) < aloneTime
	a.mu.Unlock()
	if alone {
		return nil
	}
	bounded, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	res, err := call(clusterv1.NewAccountServiceClient(leader), bounded, req)
	if err == nil {
		return res
	}
	if ctx.Err() == nil { // the node's own checks tell of a leader that does not answer
		a.mu.Lock()
		defer a.mu.Unlock()
		a.failed, a.failedAt = leader, time.Now()
	}
	return nil
}

// shared is one account of the cluster, as a remote.Shared (REMOTES-3).
type shared struct {
	*accounts
	name string
}

// Token lets one caller of this node ask the leader, which lets one node log in.
func (s shared) Token(ctx context.Context, scope, refused string) (remote.Token, error) {
	own := s.of(s.name)
	t, err := own.Token(ctx, scope, refused)
	if err != nil || t.Life > 0 {
		return t, err
	}
	for range pendingRounds {
		res := ask(ctx, s.accounts, clusterv1.AccountServiceClient.ClaimToken, &clusterv1.ClaimTokenRequest{Account: s.name, Scope: scope, Refused: refused})
		if t = tokenOf(res.GetToken()); !res.GetPending() {
			break
		}
	}
	if t.Life > 0 {
		own.Offer(ctx, scope, t)
	}
	return t, nil // if ctx has ended, the caller's login fails at once, and its Offer lets the next one try
}

func (s shared) Offer(ctx context.Context, scope string, t remote.Token) {
	if t.Life > 0 {
		s.logins.Add(1)
	}
	s.of(s.name).Offer(ctx, scope, t)
	ask(ctx, s.accounts, clusterv1.AccountServiceClient.OfferToken, &clusterv1.OfferTokenRequest{Account: s.name, Scope: scope, Token: tokenMessage(t)})
}

func (s shared) Reserve(ctx context.Context, c remote.Cost) (turn remote.Turn) {
	res := ask(ctx, s.accounts, clusterv1.AccountServiceClient.ReserveTurn, &clusterv1.ReserveTurnRequest{
		Account: s.name, Request: c.Request, Pull: c.Pull, Bytes: c.Bytes,
		RequestsPerSecond: c.Limits.RequestsPerSecond, BytesPerSecond: c.Limits.BytesPerSecond, Patience: int64(c.Patience),
	})
	if own := s.of(s.name); res == nil {
		turn = own.Reserve(ctx, c)
	} else {
		turn = remote.Turn{Wait: time.Duration(res.GetWait()), Refused: res.GetRefused(), Budget: budgetOf(res.GetBudget())}
		own.Report(ctx, turn.Budget)
	}
	if turn.Refused {
		s.refused.Add(1)
	}
	return turn
}

func (s shared) Report(ctx context.Context, b remote.Budget) {
	s.of(s.name).Report(ctx, b)
	ask(ctx, s.accounts, clusterv1.AccountServiceClient.ReportBudget, &clusterv1.ReportBudgetRequest{Account: s.name, Budget: budgetMessage(b)})
}
