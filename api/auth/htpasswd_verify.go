package auth

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/bcrypt"
	"golang.org/x/sync/singleflight"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Login results for Config.OnLogin.
const (
	loginOK        = "ok"
	loginFailed    = "failed"
	loginBusy      = "busy"
	loginThrottled = "braked"
)

const (
	// failedTTL is how long a failed login is cached, so that many machines with an old password neither occupy cores nor
	// use up the attempts of those with the new one.
	failedTTL = 10 * time.Minute
	// bcryptMaxLen is the number of password bytes that bcrypt uses.
	bcryptMaxLen = 72
	// maxFormer limits the removed lines that wait for a quorum to be revoked.
	maxFormer = 100_000
)

// userSet is one version of the htpasswd file with its login cache. A new version starts with an empty cache.
type userSet struct {
	hashes map[string][]byte
	// decoy is the hash with the highest cost. Unknown users are compared against it to equalize timing, and always fail
	// (AUTH-2).
	decoy []byte
	valid *ttlCache[struct{}]
	// failed caches wrong passwords. The value is true if a client received ErrWrongLogin for the password. Entries with
	// the value false exist only for known names, so they must not affect responses (AUTH-2).
	failed *ttlCache[bool]
	flight singleflight.Group
	// hints holds one byte of the credential of each user who has logged in. It rules out 255 of 256 guesses and never
	// grants access.
	hints sync.Map
	// lines maps users to line fingerprints. former holds the lines removed by this version, or by earlier ones and not
	// yet revoked. revoked is true once they are.
	lines   map[string]string
	former  map[string]bool
	revoked atomic.Bool
	// changed holds the time at which this process saw each user's line appear, in Unix nanoseconds. Lines from startup
	// have no entry.
	changed map[string]int64
}

// newUserSet returns the version that follows before, which is nil for the first.
func newUserSet(hashes map[string][]byte, ttl time.Duration, before *userSet) *userSet {
	u := &userSet{hashes: hashes, valid: newTTLCache[struct{}](ttl, maxCached), failed: newTTLCache[bool](failedTTL, maxCached),
		lines: map[string]string{}, former: map[string]bool{}, changed: map[string]int64{}}
	highest := 0
	for user, hash := range hashes {
		u.lines[user] = fingerprint(user, hash)
		if cost, _ := bcrypt.Cost(hash); cost > highest {
			u.decoy, highest = hash, cost
		}
	}
	if before == nil {
		return u
	}
	if !before.revoked.Load() && len(before.former) < maxFormer {
		maps.Copy(u.former, before.former)
	}
	for user, line := range before.lines {
		if u.lines[user] != line {
			u.former[line] = true
		}
	}
	for user, line := range u.lines {
		if before.lines[user] != line {
			u.changed[user] = time.Now().UnixNano()
		} else if at, ok := before.changed[user]; ok {
			u.changed[user] = at
		}
	}
	return u
}

// credential is a keyed hash of a user name and password (AUTH-3). The type also serves as the key of other caches.
type credential [sha256.Size]byte

func (p *htpasswdFile) credential(user, password string) credential {
	mac := hmac.New(sha256.New, p.key[:])
	var length [8]byte
	binary.BigEndian.PutUint64(length[:], uint64(len(user)))
	mac.Write(length[:])
	mac.Write([]byte(user))
	mac.Write([]byte(password))
	return credential(mac.Sum(nil))
}

// verify throttles and checks one password login.
func (p *htpasswdFile) verify(r *http.Request, network string, set *userSet, user, password string) error {
	c := p.credential(user, password)
	if reported, failed := set.failed.get(c); failed && reported {
		return ErrWrongLogin
	}
	at, cached := newAttempt(r, network, user, c, len(password) >= longPassword), set.valid.has(c)
	in, err := p.throttle.admit(at, cached)
	// Clients open many connections at once, so identical credentials share one computation.
	flight := string(append(c[:], byte(in)))
	compute := func() (any, error) { return nil, set.compute(p.queue, in, c, user, password) }
	switch {
	case err != nil:
	case cached:
		set.valid.add(c, struct{}{})
	case in == laneNormal:
		_, err, _ = set.flight.Do(flight, compute)
	default:
		err = awaitSuspect(r.Context(), p.queue.wait, set.flight.DoChan(flight, compute))
	}
	if err == nil {
		p.throttle.refund(at)
	}
	return err
}

// awaitSuspect returns as soon as a suspicious login succeeds. Every failure gets the same error after the same delay,
// whether the password is wrong, the name unknown or the queue busy (AUTH-2). The computation ends by itself, within the
// queue's wait, one hash and its cooldown.
func awaitSuspect(ctx context.Context, wait time.Duration, result <-chan singleflight.Result) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		select {
		case v := <-result:
			if v.Err == nil {
				return nil
			}
		case <-ctx.Done():
			return throttled(time.Second, "too many logins, and this one is wrong or was not checked in time")
		}
	}
}

func (u *userSet) compute(queue *verifyQueue, in lane, c credential, user, password string) error {
	hash, known := u.hashes[user]
	if in != laneNormal && (!known || u.failed.has(c) || u.ruledOut(c, user)) {
		return ErrWrongLogin // awaitSuspect hides that no hash was computed, so these need no slot
	}
	if !known {
		hash = u.decoy
	}
	match, err := queue.run(in, func() bool { return bcrypt.CompareHashAndPassword(hash, []byte(password)) == nil })
	if err != nil {
		return err
	}
	if match && known {
		u.valid.add(c, struct{}{})
		if len(password) < bcryptMaxLen { // otherwise bcrypt also accepts other passwords
			u.hints.Store(user, c[0])
		}
		return nil
	}
	u.failed.add(c, in == laneNormal)
	return ErrWrongLogin
}

func (u *userSet) ruledOut(c credential, user string) bool {
	hint, ok := u.hints.Load(user)
	return ok && hint != c[0]
}

// resultOf maps a login's error to the result for Config.OnLogin.
func resultOf(err error) string {
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_UNAUTHENTICATED:
		return loginFailed
	case metav1.Kind_KIND_QUOTA:
		return loginThrottled
	case metav1.Kind_KIND_UNAVAILABLE:
		return loginBusy
	}
	return loginOK
}
