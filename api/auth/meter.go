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

// maxMetered bounds the keys of a meter.
const maxMetered = 16384

// meter is a token bucket for each key, kept as the time at which the bucket is full again. A full table therefore drops who
// owes least, and a spray of new keys pushes out only its own kind. Its user holds a lock from wait to charge.
type meter struct {
	every time.Duration
	burst int
	debts *memory[struct{}]
}

func newMeter(burst int, every time.Duration) meter {
	return meter{every, burst, newMemory[struct{}](0, maxMetered)}
}

// wait answers how long it is until key has a turn; 0: it has one.
func (m meter) wait(key credential) time.Duration {
	return max(0, m.debts.left(key)-time.Duration(m.burst-1)*m.every)
}

// charge takes turns, or gives them back. Nobody owes more than two bursts, so a brake ends soon after its cause.
func (m meter) charge(key credential, turns int) {
	m.debts.keep(key, struct{}{}, min(m.debts.left(key)+time.Duration(turns)*m.every, 2*time.Duration(m.burst)*m.every))
}

// keyOf makes a key of a fixed size. Only the second part may be the client's choice.
func keyOf(first, second string) credential { return sha256.Sum256([]byte(first + "\x00" + second)) }

// network is what counts as one address: of IPv6 a /64, since every host has a whole one. All unknown addresses are one.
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

// brakedError is a refusal of KIND_QUOTA that ends by itself.
type brakedError struct {
	refusal *meta.Error
	seconds int
}

// braked names the time in its words too, since no client shows the header.
func braked(wait time.Duration, why string) error {
	seconds := int((wait + time.Second - 1) / time.Second)
	return &brakedError{meta.Refuse(metav1.Kind_KIND_QUOTA, metav1.Noun_NOUN_UNSPECIFIED, "%s: try again in %d s", why, seconds), seconds}
}

func (e *brakedError) Error() string { return e.refusal.Error() }
func (e *brakedError) Unwrap() error { return e.refusal }

// RetryAfter answers the value of the header Retry-After.
func (e *brakedError) RetryAfter() string { return strconv.Itoa(e.seconds) }
