package auth

import (
	"cmp"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// MaxRequests bounds Config.RequestsPerMinute and Config.RequestBurst.
const MaxRequests = 1_000_000

// requests are the turns of identities. Addresses, which are cheap to come by, have a table of their own.
type requests struct {
	mu                  sync.Mutex // guards both
	subjects, addresses meter
}

// Limiter answers a function that counts one request of an identity, and refuses it beyond Config.RequestsPerMinute as the
// brakes refuse a login. Who has not logged in counts by address. It is nil without a limit. Each has turns of its own.
func (a *Authenticator) Limiter() func(*http.Request, policy.Identity) error {
	rate := a.cfg.RequestsPerMinute
	if rate == 0 {
		return nil
	}
	burst, every := cmp.Or(a.cfg.RequestBurst, rate), time.Minute/time.Duration(rate)
	turns := &requests{subjects: newMeter(burst, every), addresses: newMeter(burst, every)}
	return func(r *http.Request, id policy.Identity) error {
		m, who, key := turns.subjects, id.Subject, keyOf("", id.Subject)
		if id.Subject == "" || id.Subject == policy.Anonymous || id.Subject == policy.KindForeign+policy.Anonymous {
			m, who, key = turns.addresses, "an address without a login", keyOf(a.network(r), "")
		}
		turns.mu.Lock()
		defer turns.mu.Unlock()
		if wait := m.wait(key); wait > 0 {
			return braked(wait, fmt.Sprintf("%s may send %d requests a minute (access.requests.perminute)", who, rate))
		}
		m.charge(key, 1)
		return nil
	}
}
