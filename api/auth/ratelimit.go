package auth

import (
	"cmp"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// MaxRequests is the maximum of Config.RequestsPerMinute and Config.RequestBurst.
const MaxRequests = 1_000_000

// requestLimits holds the request rate limits. Addresses have their own table, because they are easy to obtain.
type requestLimits struct {
	mu                  sync.Mutex // guards both tables
	subjects, addresses tokenBuckets
}

// Limiter returns a function that counts one request of an identity, or nil if there is no limit. Beyond
// Config.RequestsPerMinute, the function returns the same kind of error as a throttled login. Anonymous clients are
// counted by address. Each returned function has its own counters.
func (a *Authenticator) Limiter() func(*http.Request, policy.Identity) error {
	rate := a.cfg.RequestsPerMinute
	if rate == 0 {
		return nil
	}
	burst, every := cmp.Or(a.cfg.RequestBurst, rate), time.Minute/time.Duration(rate)
	limits := &requestLimits{subjects: newTokenBuckets(burst, every), addresses: newTokenBuckets(burst, every)}
	return func(r *http.Request, id policy.Identity) error {
		buckets, name, key := limits.subjects, id.Subject, keyOf("", id.Subject)
		if id.Subject == "" || id.Subject == policy.Anonymous || id.Subject == policy.KindForeign+policy.Anonymous {
			buckets, name, key = limits.addresses, "an address without a login", keyOf(a.network(r), "")
		}
		limits.mu.Lock()
		defer limits.mu.Unlock()
		if wait := buckets.wait(key); wait > 0 {
			return throttled(wait, fmt.Sprintf("%s may send %d requests a minute (access.requests.perminute)", name, rate))
		}
		buckets.charge(key, 1)
		return nil
	}
}
