package remotes

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

const (
	// leaderTimeout limits a call to the leader. After a failed call, the node does not call that leader for
	// leaderRetryDelay (REMOTES-4).
	leaderTimeout, leaderRetryDelay = time.Second, 2 * time.Second
	// The leader holds a request for up to pendingTimeout while another node logs in. The caller asks up to pendingRounds
	// times.
	pendingTimeout, pendingRounds = 400 * time.Millisecond, 30
	// accountTTL is how long an unused account is kept. It is longer than any pause that a registry may request.
	accountTTL = 2 * time.Hour
)

// accounts holds this node's tokens and rate limit budgets. On the leader they are authoritative. On other nodes they
// cache the leader's responses, for later requests, for when the leader is unreachable, and for when this node becomes
// the leader.
type accounts struct {
	leader          func() grpc.ClientConnInterface
	logins, refused atomic.Uint64

	mu  sync.Mutex // guards the fields below
	all map[string]*account
	// failed is the leader that last failed to respond, at failedAt.
	failed   grpc.ClientConnInterface
	failedAt time.Time
}

type account struct {
	remote.Account
	used time.Time
}

func (a *accounts) get(name string) *remote.Account {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.all[name] == nil {
		maps.DeleteFunc(a.all, func(_ string, old *account) bool { return time.Since(old.used) > accountTTL })
		a.all[name] = &account{}
	}
	a.all[name].used = time.Now()
	return &a.all[name].Account
}

// reserve charges c against the budget of an account, and then against the configured limits. Each set of limits has its
// own queue, so that raising a limit takes effect at once, although running jobs keep the old limit.
func (a *accounts) reserve(ctx context.Context, name string, c remote.Cost) remote.Turn {
	turn := a.get(name).Reserve(ctx, remote.Cost{Request: c.Request, Pull: c.Pull})
	if !turn.Refused && c.Limits != (remote.Limits{}) {
		paced := a.get(fmt.Sprint(name, " ", c.Limits)).Reserve(ctx, c)
		turn.Wait, turn.Refused = paced.Wait, paced.Refused
	}
	return turn
}

// callLeader calls the leader. It returns nil if this node must decide on its own.
func callLeader[Req, Res any](
	ctx context.Context,
	a *accounts,
	call func(clusterv1.AccountServiceClient, context.Context, *Req, ...grpc.CallOption) (*Res, error),
	req *Req,
) *Res {
	leader := a.leader()
	a.mu.Lock()
	skipLeader := leader == nil || (leader == a.failed && time.Since(a.failedAt) < leaderRetryDelay)
	a.mu.Unlock()
	if skipLeader {
		return nil
	}
	callCtx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	res, err := call(clusterv1.NewAccountServiceClient(leader), callCtx, req)
	if err == nil {
		return res
	}
	if ctx.Err() == nil { // the node's health checks report an unreachable leader
		a.mu.Lock()
		defer a.mu.Unlock()
		a.failed, a.failedAt = leader, time.Now()
	}
	return nil
}

// sharedAccount implements remote.Shared for an account that all nodes share through the leader (REMOTES-3).
type sharedAccount struct {
	*accounts
	// name is the account that holds the tokens, and budget the account that holds the rate limit budget.
	name, budget string
}

// Token lets only one caller on this node ask the leader, which in turn lets only one node log in.
func (s sharedAccount) Token(ctx context.Context, scope, refused string) (remote.Token, error) {
	local := s.get(s.name)
	t, err := local.Token(ctx, scope, refused)
	if err != nil || t.Life > 0 {
		return t, err
	}
	for range pendingRounds {
		claim := &clusterv1.ClaimTokenRequest{Account: s.name, Scope: scope, Refused: refused}
		res := callLeader(ctx, s.accounts, clusterv1.AccountServiceClient.ClaimToken, claim)
		t = tokenOf(res.GetToken())
		if !res.GetPending() {
			break
		}
	}
	if t.Life > 0 {
		local.Offer(ctx, scope, t)
	}
	return t, nil // if ctx is done, the caller's login fails at once, and its Offer unblocks the next caller
}

func (s sharedAccount) Offer(ctx context.Context, scope string, t remote.Token) {
	if t.Life > 0 {
		s.logins.Add(1)
	}
	s.get(s.name).Offer(ctx, scope, t)
	offer := &clusterv1.OfferTokenRequest{Account: s.name, Scope: scope, Token: tokenMessage(t)}
	callLeader(ctx, s.accounts, clusterv1.AccountServiceClient.OfferToken, offer)
}

func (s sharedAccount) Reserve(ctx context.Context, c remote.Cost) (turn remote.Turn) {
	res := callLeader(ctx, s.accounts, clusterv1.AccountServiceClient.ReserveTurn, &clusterv1.ReserveTurnRequest{
		Account: s.budget, Request: c.Request, Pull: c.Pull, Bytes: c.Bytes,
		RequestsPerSecond: c.Limits.RequestsPerSecond, BytesPerSecond: c.Limits.BytesPerSecond, Patience: int64(c.Patience),
	})
	if res == nil {
		turn = s.reserve(ctx, s.budget, c)
	} else {
		turn = remote.Turn{Wait: time.Duration(res.GetWait()), Refused: res.GetRefused(), Budget: budgetOf(res.GetBudget())}
		s.get(s.budget).Report(ctx, turn.Budget)
	}
	if turn.Refused {
		s.refused.Add(1)
	}
	return turn
}

func (s sharedAccount) Report(ctx context.Context, b remote.Budget) {
	s.get(s.budget).Report(ctx, b)
	report := &clusterv1.ReportBudgetRequest{Account: s.budget, Budget: budgetMessage(b)}
	callLeader(ctx, s.accounts, clusterv1.AccountServiceClient.ReportBudget, report)
}
