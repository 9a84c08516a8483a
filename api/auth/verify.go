package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"runtime"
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
)

const (
	// failedTTL is how long a failed login is remembered: a farm of machines with one old password must not
	// keep all cores busy.
	failedTTL = 5 * time.Second
	// maxWaiting bounds the logins that wait for each core.
	maxWaiting = 64
	// maxFormer bounds the ended lines that wait for a quorum.
	maxFormer = 100_000
)

// userSet is one reading of the file with what is remembered of logins against it: a new reading starts with nothing.
type userSet struct {
	hashes map[string][]byte
	// decoy is compared against for unknown users (U2): a hash of the highest cost in the file, whose outcome is ignored.
	decoy  []byte
	ok     *memory[struct{}]
	failed *memory[struct{}]
	flight singleflight.Group
	// lines are fingerprints by user; former are those that went with this reading, or with earlier ones that the ledger
	// was not told of.
	lines  map[string]string
	former map[string]bool
	told   atomic.Bool
}

// newUserSet follows the reading before; nil: it is the first.
func newUserSet(hashes map[string][]byte, ttl time.Duration, before *userSet) *userSet {
	u := &userSet{hashes: hashes, ok: newMemory[struct{}](ttl), failed: newMemory[struct{}](failedTTL),
		lines: map[string]string{}, former: map[string]bool{}}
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
	return u
}

// credential is what is remembered of a user and a password (U3).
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

// verify judges one login. The error is a refusal of KIND_UNAVAILABLE.
func (p *passwords) verify(set *userSet, user, password string) (result string, err error) {
	c := p.credential(user, password)
	switch {
	case set.ok.has(c):
		return loginOK, nil
	case set.failed.has(c):
		return loginFailed, nil
	}
	// A client opens many connections at once: one computation serves all that bring the same.
	v, err, _ := set.flight.Do(string(c[:]), func() (any, error) {
		return set.compute(p.judge, c, user, password)
	})
	if err != nil {
		return loginBusy, err
	}
	return v.(string), nil //nolint:forcetypeassert // compute answers a string
}

func (u *userSet) compute(j *judge, c credential, user, password string) (string, error) {
	hash, known := u.hashes[user]
	if !known {
		hash = u.decoy
	}
	match, err := j.compare(hash, password)
	switch {
	case err != nil:
		return "", err
	case match && known:
		u.ok.add(c, struct{}{})
		return loginOK, nil
	}
	u.failed.add(c, struct{}{})
	return loginFailed, nil
}

// judge computes bcrypt on a bounded number of cores (U4).
type judge struct {
	cores   chan struct{}
	waiting chan struct{}
	wait    time.Duration
}

func newJudge(wait time.Duration) *judge {
	n := runtime.GOMAXPROCS(0)
	return &judge{cores: make(chan struct{}, n), waiting: make(chan struct{}, n*maxWaiting), wait: wait}
}

func (j *judge) compare(hash []byte, password string) (bool, error) {
	select {
	case j.waiting <- struct{}{}:
		defer func() { <-j.waiting }()
	default:
		return false, busy()
	}
	timer := time.NewTimer(j.wait)
	defer timer.Stop()
	select {
	case j.cores <- struct{}{}:
		defer func() { <-j.cores }()
	case <-timer.C:
		return false, busy()
	}
	return bcrypt.CompareHashAndPassword(hash, []byte(password)) == nil, nil
}

func busy() error {
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_UNSPECIFIED, "too many logins at once, try again")
}
