package remote

import (
	"context"
	"maps"
	"sync"
	"time"
)

const (
	// maxTokenBytes limits the memory for an Account's tokens and scopes. tokenOverhead is added for each token.
	maxTokenBytes, tokenOverhead = 4 << 20, 128
	// loginTimeout is how long other callers wait for a login before one of them tries.
	loginTimeout = 10 * time.Second
)

// Shared holds the tokens and rate limit state that all clients of one account at one registry share (REMOTE-7). Account
// implements it within a process. Implementations must be safe for concurrent use and must not block indefinitely.
type Shared interface {
	// Token returns the cached token for scope, an opaque key, unless its Value equals refused, a token that the registry has just
	// rejected. If the result has no Life, the caller must log in and pass the outcome to Offer, while other callers
	// wait. The only possible error is that of ctx.
	Token(ctx context.Context, scope, refused string) (Token, error)
	// Offer completes a login. A token with no Life means that the login produced no result.
	Offer(ctx context.Context, scope string, t Token)
	// Reserve charges c against the rate limits and returns how long to wait.
	Reserve(ctx context.Context, c Cost) Turn
	// Report records the rate limit information from a response.
	Report(ctx context.Context, b Budget)
}

// Token is the outcome of a login: either a Value, or the Status and message (Problem) of the token server's error.
type Token struct {
	Value   string
	Status  int
	Problem string
	// Life is how much longer the outcome is valid.
	Life time.Duration
}

// Cost is a charge against the rate limits: one request, or a number of blob bytes.
type Cost struct {
	// Request marks a request. Pull marks one that also counts against Budget.Remaining.
	Request, Pull bool
	Bytes         int64
	Limits        Limits
	// Patience is the longest time that a request may be asked to wait.
	Patience time.Duration
}

// Turn is the result of Reserve. The caller waits for Wait. If Refused is set, nothing was charged and the request must
// not be sent.
type Turn struct {
	Wait    time.Duration
	Refused bool
	Budget  Budget
}

// Budget is the rate limit state that a registry has reported.
type Budget struct {
	// Remaining of the Limit pulls per Window are left, as reported by Docker Hub. Limit is 0 if no limit was reported.
	Limit, Remaining int64
	Window           time.Duration
	// No request is sent before Until, and no manifest is fetched before Refill.
	Until, Refill time.Time
}

// merge returns b updated with a later report.
func (b Budget) merge(later Budget) Budget {
	if later.Limit > 0 {
		b.Limit, b.Remaining, b.Window, b.Refill = later.Limit, later.Remaining, later.Window, later.Refill
	}
	if later.Until.After(b.Until) {
		b.Until = later.Until
	}
	return b
}

// Account is an in-memory implementation of Shared. The zero value is ready to use.
type Account struct {
	mu     sync.Mutex // guards the fields below
	tokens map[string]*cachedToken
	size   int
	budget Budget
	// nextRequest and nextBytes are the earliest times at which the rate limits allow another request or more bytes.
	nextRequest, nextBytes time.Time
}

// cachedToken is a token or, if done is non-nil, a login in progress. Either is valid until expires.
type cachedToken struct {
	Token
	expires time.Time
	done    chan struct{}
}

func (t *cachedToken) size(scope string) int {
	return tokenOverhead + len(scope) + len(t.Value) + len(t.Problem)
}

// Token implements Shared.
func (a *Account) Token(ctx context.Context, scope, refused string) (Token, error) {
	for range 3 { // after three fruitless waits, the caller logs in itself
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

// claim returns a cached token, or a channel and a timeout (in Life) for a login in progress. If it returns neither, the
// caller must log in.
func (a *Account) claim(scope, refused string) (Token, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if cached := a.tokens[scope]; cached != nil && cached.expires.After(now) && (refused == "" || cached.Value != refused) {
		t := cached.Token
		t.Life = cached.expires.Sub(now)
		return t, cached.done
	}
	a.storeToken(scope, &cachedToken{expires: now.Add(loginTimeout), done: make(chan struct{})})
	return Token{}, nil
}

// Offer implements Shared.
func (a *Account) Offer(_ context.Context, scope string, t Token) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if cached := a.tokens[scope]; t.Life > 0 || (cached != nil && cached.done != nil) {
		a.storeToken(scope, &cachedToken{Token: t, expires: time.Now().Add(t.Life)})
	}
}

func (a *Account) storeToken(scope string, cached *cachedToken) {
	if old := a.tokens[scope]; old != nil {
		a.size -= old.size(scope)
		if old.done != nil {
			close(old.done)
		}
	}
	if a.tokens == nil {
		a.tokens = map[string]*cachedToken{}
	}
	a.tokens[scope] = cached
	a.size += cached.size(scope)
	if a.size <= maxTokenBytes {
		return
	}
	// Evict expired tokens, and arbitrary others down to half the limit. An evicted token costs only a login.
	now := time.Now()
	maps.DeleteFunc(a.tokens, func(s string, other *cachedToken) bool {
		evict := other != cached && (!other.expires.After(now) || (other.done == nil && a.size > maxTokenBytes/2))
		if evict {
			a.size -= other.size(s)
		}
		return evict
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
		turn.Wait = max(a.nextRequest.Sub(now), 0)
		turn.Refused = turn.Wait > c.Patience
		if !turn.Refused {
			a.nextRequest = now.Add(turn.Wait + seconds(1/c.Limits.RequestsPerSecond))
		}
	case c.Bytes > 0 && c.Limits.BytesPerSecond > 0:
		turn.Wait = max(a.nextBytes.Sub(now), 0)
		a.nextBytes = now.Add(turn.Wait + seconds(float64(c.Bytes)/float64(c.Limits.BytesPerSecond)))
	}
	return turn
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// Report implements Shared.
func (a *Account) Report(_ context.Context, b Budget) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.budget = a.budget.merge(b)
}
