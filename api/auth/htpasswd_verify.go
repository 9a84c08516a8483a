package auth

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/pontoon-registry/pontoon/api/internal/passwords"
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
	// maxCachedLogins limits the cache of correct passwords.
	maxCachedLogins = 16384
	// maxFormer limits the removed lines that wait for a quorum to be revoked.
	maxFormer = 100_000
)

// userSet is one version of the htpasswd file with the login cache, which local users share. A new version
// starts with an empty cache.
type userSet struct {
	hashes map[string][]byte
	// names includes the users with an invalid hash, who cannot log in but have not been removed.
	names map[string]bool
	// schemes holds the distinct schemes of the hashes.
	schemes []string
	valid   *ttlCache[struct{}]
	// failed caches wrong passwords. The value is true if a client received ErrWrongLogin for the password. Entries with
	// the value false exist only for known names, so they must not affect responses (AUTH-2).
	failed *ttlCache[bool]
	flight singleflight.Group
	// hints holds one byte of the credential of each user who has logged in. It rules out 255 of 256 guesses and never
	// grants access.
	hints sync.Map
	// lines maps users to line fingerprints. former has the users of the lines removed by this version, or by earlier ones
	// and not yet revoked. revoked is true once they are.
	lines   map[string]string
	former  map[string]string
	revoked atomic.Bool
	// recorded is the log index of the state that recordUsers has last compared with lines.
	recorded atomic.Uint64
	// changed holds the time at which this process saw each user's line appear, in Unix nanoseconds. Lines from startup
	// have no entry.
	changed map[string]int64
}

// newUserSet returns the version that follows before, which is nil for the first.
func newUserSet(hashes map[string][]byte, ttl time.Duration, before *userSet) *userSet {
	u := &userSet{hashes: hashes, valid: newTTLCache[struct{}](ttl, maxCachedLogins), failed: newTTLCache[bool](failedTTL, maxCached),
		lines: map[string]string{}, former: map[string]string{}, changed: map[string]int64{}}
	for user, hash := range hashes {
		u.lines[user] = fingerprint(user, hash)
		if scheme := passwords.Hash(hash).Scheme(); !slices.Contains(u.schemes, scheme) {
			u.schemes = append(u.schemes, scheme)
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
			u.former[line] = user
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

// passwordCheck is a password login of a local user, a user of the htpasswd file, or an unknown name.
type passwordCheck struct {
	user, password string
	// version is part of the cache keys, so that cached results end when a local user's password changes.
	version string
	// hash returns the user's hash, or "" if no password is correct.
	hash func() passwords.Hash
	// otherSchemes returns the schemes that are in use outside the htpasswd file.
	otherSchemes func() []string
	// rehash, if not nil, is called for a correct password while the login holds its slot.
	rehash func()
	// quick is true for an imported secret, whose hash is cheap.
	quick bool
}

// verify throttles and checks one password login.
func (p *htpasswdFile) verify(r *http.Request, network string, set *userSet, check passwordCheck) error {
	c := p.credential(check.user, check.password)
	if check.version != "" {
		c = keyOf(check.version, string(c[:]))
	}
	if reported, failed := set.failed.get(c); failed && reported {
		return ErrWrongLogin
	}
	at := newAttempt(r, network, check.user, c, len(check.password) >= longPassword)
	in, correct, err := p.admit(r, set, at, c, check)
	// Clients open many connections at once, so identical credentials share one computation.
	flight := string(append(c[:], byte(in)))
	compute := func() (any, error) { return nil, p.compute(set, in, c, check) }
	switch {
	case err != nil:
	case correct:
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

func (p *htpasswdFile) compute(set *userSet, in lane, c credential, check passwordCheck) error {
	var hash passwords.Hash
	if !check.quick { // otherwise admit has found the secret wrong
		hash = check.hash()
	}
	hint := passwordHint{check.version, p.credential(check.user, passwords.Normalize(check.password))[0]}
	if in != laneNormal && (hash == "" || set.failed.has(c) || set.ruledOut(check.user, hint)) {
		return ErrWrongLogin // awaitSuspect hides that no hash was computed, so these need no slot
	}
	match, err := p.queue.run(in, func() bool {
		match := hash != "" && p.matches(hash, check.password)
		if match && check.rehash != nil && !hash.Truncates(check.password) {
			check.rehash()
		}
		if !match && in == laneNormal {
			p.compareDecoys(set, check, hash.Scheme())
		}
		return match
	})
	if err != nil {
		return err
	}
	if !match {
		set.failed.add(c, in == laneNormal)
		return ErrWrongLogin
	}
	set.valid.add(c, struct{}{})
	if !hash.Truncates(check.password) {
		set.hints.Store(check.user, hint)
	}
	return nil
}

// compareDecoys computes a hash of each scheme in use, except the scheme that was already computed. Every failed login
// therefore does the same work, whether or not the user exists (AUTH-2).
func (p *htpasswdFile) compareDecoys(set *userSet, check passwordCheck, computed string) {
	schemes := slices.Concat(set.schemes, check.otherSchemes())
	if check.quick {
		computed = passwords.HarborSecret
	}
	slices.Sort(schemes)
	for _, scheme := range slices.Compact(schemes) {
		if scheme != computed {
			p.matches(passwords.Decoy(scheme), check.password)
		}
	}
}

// passwordHint is one byte of the credential that was correct for a passwordCheck.version.
type passwordHint struct {
	version string
	first   byte
}

func (u *userSet) ruledOut(user string, guess passwordHint) bool {
	stored, _ := u.hints.Load(user)
	hint, ok := stored.(passwordHint)
	return ok && hint.version == guess.version && hint.first != guess.first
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
