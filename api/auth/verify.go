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

// The results of a login, for Config.OnLogin.
const (
	loginOK     = "ok"
	loginFailed = "failed"
	loginBusy   = "busy"
	loginBraked = "braked"
)

const (
	// failedTTL is how long a failed login is remembered: a farm of machines with one old password must not
	// keep cores busy, nor use up the turns of those with the new one.
	failedTTL = 10 * time.Minute
	// bcryptReads is how many bytes of a password count.
	bcryptReads = 72
	// maxFormer bounds the ended lines that wait for a quorum.
	maxFormer = 100_000
)

// userSet is one reading of the file with what is remembered of logins against it: a new reading starts with nothing.
type userSet struct {
	hashes map[string][]byte
	// decoy is compared against for unknown users (AUTH-2): a hash of the highest cost in the file, whose outcome is ignored.
	decoy []byte
	ok    *memory[struct{}]
	// failed are true once a client was told so. The others are known only of names that exist, and must not show (AUTH-2).
	failed *memory[bool]
	flight singleflight.Group
	// hints have one byte of the credential of each user who has logged in. That rules out 255 of 256 guesses, and opens nothing.
	hints sync.Map
	// lines are fingerprints by user; former are those that went with this reading, or with earlier ones that the ledger
	// was not told of.
	lines  map[string]string
	former map[string]bool
	told   atomic.Bool
	// changed has, for users of this reading, when this process last saw their line come, in Unix nanoseconds. Nothing: before its start.
	changed map[string]int64
}

// newUserSet follows the reading before; nil: it is the first.
func newUserSet(hashes map[string][]byte, ttl time.Duration, before *userSet) *userSet {
	u := &userSet{hashes: hashes, ok: newMemory[struct{}](ttl, maxRemembered), failed: newMemory[bool](failedTTL, maxRemembered),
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
	if !before.told.Load() && len(before.former) < maxFormer {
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

// credential is what is remembered of a user and a password (AUTH-3).
type credential [sha256.Size]byte

func (p *passwords) credential(user, password string) credential {
	mac := hmac.New(sha256.New, p.key[:])
	var length [8]byte
	binary.BigEndian.PutUint64(length[:], uint64(len(user)))
	mac.Write(length[:])
	mac.Write([]byte(user))
	mac.Write([]byte(password))
	return credential(mac.Sum(nil))
}

// verify judges one login that comes from a network.
func (p *passwords) verify(r *http.Request, network string, set *userSet, user, password string) error {
	c := p.credential(user, password)
	if told, failed := set.failed.get(c); failed && told {
		return ErrWrongLogin
	}
	at, remembered := newAttempt(r, network, user, c, len(password) >= longPassword), set.ok.has(c)
	in, err := p.brakes.enter(at, remembered)
	// A client opens many connections at once: one computation serves all that bring the same.
	flight := string(append(c[:], byte(in)))
	compute := func() (any, error) { return nil, set.compute(p.judge, in, c, user, password) }
	switch {
	case err != nil:
	case remembered:
		set.ok.add(c, struct{}{})
	case in == laneCalm:
		_, err, _ = set.flight.Do(flight, compute)
	default:
		err = hold(r.Context(), p.judge.wait, set.flight.DoChan(flight, compute))
	}
	if err == nil {
		p.brakes.acquit(at)
	}
	return err
}

// hold lets a suspect login in as soon as it is found right. Any other gets one answer after one time, be its password wrong,
// its name unknown or the judge busy (AUTH-2). The computation ends by itself, within the judge's wait, one hash and its rest.
func hold(ctx context.Context, wait time.Duration, verdict <-chan singleflight.Result) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		select {
		case v := <-verdict:
			if v.Err == nil {
				return nil
			}
		case <-ctx.Done():
			return braked(time.Second, "too many logins, and this one is wrong or was not checked in time")
		}
	}
}

func (u *userSet) compute(j *judge, in lane, c credential, user, password string) error {
	hash, known := u.hashes[user]
	if in != laneCalm && (!known || u.failed.has(c) || u.ruledOut(c, user)) {
		return ErrWrongLogin // hold hides that nothing was computed, so these take nobody's place at the judge
	}
	if !known {
		hash = u.decoy
	}
	match, err := j.run(in, func() bool { return bcrypt.CompareHashAndPassword(hash, []byte(password)) == nil })
	if err != nil {
		return err
	}
	if match && known {
		u.ok.add(c, struct{}{})
		if len(password) < bcryptReads { // else other passwords are right too
			u.hints.Store(user, c[0])
		}
		return nil
	}
	u.failed.add(c, in == laneCalm)
	return ErrWrongLogin
}

func (u *userSet) ruledOut(c credential, user string) bool {
	hint, ok := u.hints.Load(user)
	return ok && hint != c[0]
}

// resultOf is what Config.OnLogin hears of an answer of verify.
func resultOf(err error) string {
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_UNAUTHENTICATED:
		return loginFailed
	case metav1.Kind_KIND_QUOTA:
		return loginBraked
	case metav1.Kind_KIND_UNAVAILABLE:
		return loginBusy
	}
	return loginOK
}
