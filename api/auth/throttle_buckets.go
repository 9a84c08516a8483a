package auth

import (
	"crypto/sha256"
	"net/http"
	"net/netip"
	"strconv"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxBuckets limits the keys of a tokenBuckets.
const maxBuckets = 16384

// tokenBuckets keeps a token bucket for each key, stored as the time at which the bucket is full again. A full table
// therefore evicts the least used buckets, and a flood of new keys displaces only other new keys. Callers must hold a
// lock across wait and charge.
type tokenBuckets struct {
	interval time.Duration
	burst    int
	debts    *ttlCache[struct{}]
}

func newTokenBuckets(burst int, every time.Duration) tokenBuckets {
	return tokenBuckets{every, burst, newTTLCache[struct{}](0, maxBuckets)}
}

// wait returns the time until key has a token, or 0 if it has one now.
func (b tokenBuckets) wait(key credential) time.Duration {
	return max(0, b.debts.remaining(key)-time.Duration(b.burst-1)*b.interval)
}

// charge takes n tokens, or returns them if n is negative. The debt is capped at two bursts, so throttling ends soon
// after its cause.
func (b tokenBuckets) charge(key credential, n int) {
	b.debts.addWithTTL(key, struct{}{}, min(b.debts.remaining(key)+time.Duration(n)*b.interval, 2*time.Duration(b.burst)*b.interval))
}

// keyOf hashes two strings into a fixed-size key. Only the second may be controlled by the client.
func keyOf(first, second string) credential { return sha256.Sum256([]byte(first + "\x00" + second)) }

// network returns the client's address for rate limiting. An IPv6 address is reduced to its /64, since one host has a
// whole /64. All unknown addresses share one value.
func (a *Authenticator) network(r *http.Request) string {
	var address netip.Addr
	if a.cfg.ClientAddress != nil {
		address = a.cfg.ClientAddress(r).Unmap()
	}
	if address.Is6() {
		return netip.PrefixFrom(address, 64).Masked().String()
	}
	return address.String()
}

// throttledError is a KIND_QUOTA error with a retry delay.
type throttledError struct {
	err     *meta.Error
	seconds int
}

// throttled returns a throttledError. The message includes the delay, because no client displays Retry-After.
func throttled(wait time.Duration, reason string) error {
	seconds := int((wait + time.Second - 1) / time.Second)
	err := meta.Refuse(metav1.Kind_KIND_QUOTA, metav1.Noun_NOUN_UNSPECIFIED, "%s: try again in %d s", reason, seconds)
	return &throttledError{err, seconds}
}

func (e *throttledError) Error() string { return e.err.Error() }
func (e *throttledError) Unwrap() error { return e.err }

// RetryAfter returns the value of the Retry-After header.
func (e *throttledError) RetryAfter() string { return strconv.Itoa(e.seconds) }
