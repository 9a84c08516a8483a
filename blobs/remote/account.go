package remote

import (
	"context"
	"maps"
	"sync"
	"time"
)

const (
	// maxTokenBytes bounds the tokens of one Account, with their scopes.
	maxTokenBytes, tokenOverhead = 4 << 20, 128
	// loginTime is how long others wait for a login before the next one tries.
	loginTime = 10 * time.Second
)

// Shared is what the clients of one account at one registry have in common (REMOTE-7). Account is that within a process.
// Its methods are called concurrently, and bound their own waits.
type Shared interface {
	// Token answers the token for a scope, unless that is the refused one. One without Life tells the caller to log in and to
	// Offer what came of it, and others wait for that. The only error is ctx's.
	Token(ctx context.Context, scope, refused string) (Token, error)
	// Offer ends a login. A token without Life says that nothing came of it.
	Offer(ctx context.Context, scope string, t Token)
	// Reserve books a cost.
	Reserve(ctx context.Context, c Cost) Turn
	// Report tells what an answer has said.
	Report(ctx context.Context, b Budget)
}

// Token is what came of a login: a Value, or the Status and the words of the token server's refusal.
type Token struct {
	Value   string
	Status  int
	Problem string
	// Life is how long it counts from now.
	Life time.Duration
}

// Cost is a request, or bytes of a blob.
type Cost struct {
	// Pull marks a request that Budget.Remaining counts.
	Request, Pull bool
	Bytes         int64
	Limits        Limits
	// Patience is the longest that a request would wait.
	Patience time.Duration
}

// Turn says how long to wait. If Refused, nothing was booked, and nothing may be sent.
type Turn struct {
	Wait    time.Duration
	Refused bool
	Budget  Budget
}

// Budget is what a registry has said of its limits.
type Budget struct {
	// Of Limit pulls in each Window, Remaining are left, as Docker Hub tells. A Limit of 0: nothing was said.
	Limit, Remaining int64
	Window           time.Duration
	// Nothing is asked before Until, and no manifest is fetched before Refill.
	Until, Refill time.Time
}

// with adds what was heard later.
func (b Budget) with(later Budget) Budget {
	if later.Limit > 0 {
		b.Limit, b.Remaining, b.Window, b.Refill = later.Limit, later.Remaining, later.Window, later.Refill
	}
	if later.Until.After(b.Until) {
		b.Until = later.Until
	}
	return b
}

// Account is a Shared in memory. The zero value is ready.
type Account struct {
	mu     sync.Mutex // guards all below
	tokens map[string]*held
	size   int
	budget Budget
	// requests and bytes are when all that was booked of each is paid for.
	requests, bytes time.Time
}

// held is a token, or with done a login under way. Either counts until its end.
type held struct {
	Token
	end  time.Time
	done chan struct{}
}

func (h *held) weight(scope string) int {
	return tokenOverhead + len(scope) + len(h.Value) + len(h.Problem)
}

// Token implements Shared.
func (a *Account) Token(ctx context.Context, scope, refused string) (Token, error) {
	for range 3 { // behind so many logins that came to nothing, a caller tries its own
		t, done := a.claim(scope, refused)
		if done == nil {
			return t, nil
		}
		select {
		case <-done:
		case <-time.After(t.Life):
		case <-ctx.Done():
			return Token{}, ctx.Err()
		}
	}
	t, done := a.claim(scope, refused)
	if done != nil {
		return Token{}, nil
	}
	return t, nil
}

// claim answers a token, or a login to wait for and for how long, or neither: then the login is the caller's.
func (a *Account) claim(scope, refused string) (Token, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if h := a.tokens[scope]; h != nil && h.end.After(now) && (refused == "" || h.Value != refused) {
		t := h.Token
		t.Life = h.end.Sub(now)
		return t, h.done
	}
	a.keep(scope, &held{end: now.Add(loginTime), done: make(chan struct{})})
	return Token{}, nil
}

// Offer implements Shared.
func (a *Account) Offer(_ context.Context, scope string, t Token) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if h := a.tokens[scope]; t.Life > 0 || h != nil && h.done != nil {
		a.keep(scope, &held{Token: t, end: time.Now().Add(t.Life)})
	}
}

func (a *Account) keep(scope string, h *held) {
	if old := a.tokens[scope]; old != nil {
		if a.size -= old.weight(scope); old.done != nil {
			close(old.done)
		}
	}
	if a.tokens == nil {
		a.tokens = map[string]*held{}
	}
	a.tokens[scope] = h
	if a.size += h.weight(scope); a.size <= maxTokenBytes {
		return
	}
	// What has ended goes, and of the rest any, down to half: a token that is missed costs a login.
	now := time.Now()
	maps.DeleteFunc(a.tokens, func(s string, other *held) bool {
		gone := other != h && (!other.end.After(now) || other.done == nil && a.size > maxTokenBytes/2)
		if gone {
			a.size -= other.weight(s)
		}
		return gone
	})
}

// Reserve implements Shared.
func (a *Account) Reserve(_ context.Context, c Cost) Turn {
	a.mu.Lock()
	defer a.mu.Unlock()
	now, turn := time.Now(), Turn{Budget: a.budget}
	switch {
	case c.Request && a.budget.Until.After(now):
		turn.Wait, turn.Refused = a.budget.Until.Sub(now), true
	case c.Pull && a.budget.Refill.After(now):
		turn.Wait, turn.Refused = a.budget.Refill.Sub(now), true
	case c.Request && c.Limits.RequestsPerSecond > 0:
		turn.Wait = max(a.requests.Sub(now), 0)
		if turn.Refused = turn.Wait > c.Patience; !turn.Refused {
			a.requests = now.Add(turn.Wait + seconds(1/c.Limits.RequestsPerSecond))
		}
	case c.Bytes > 0 && c.Limits.BytesPerSecond > 0:
		turn.Wait = max(a.bytes.Sub(now), 0)
		a.bytes = now.Add(turn.Wait + seconds(float64(c.Bytes)/float64(c.Limits.BytesPerSecond)))
	}
	return turn
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// Report implements Shared.
func (a *Account) Report(_ context.Context, b Budget) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.budget = a.budget.with(b)
}
