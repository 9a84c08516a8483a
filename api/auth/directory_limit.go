package auth

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"slices"
	"time"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// LDAP servers lock an account after a few failed binds, so the nodes stop sending binds before that (AUTH-16). The count
// works like Active Directory's: it resets after a successful bind, or when no bind has failed for
// Elsewhere.FailureWindow. It belongs to the LDAP entry, so all names and spellings of a person share it. A bind is
// counted before it is sent, and an entry has one bind in progress at a time.

const (
	// acceptedTTL is how long a node recognizes a password that the directory accepted.
	acceptedTTL = 24 * time.Hour
	// pendingTime is how long other logins wait for a bind whose node may have crashed. pendingPoll is how often they check.
	pendingTime = 10 * time.Second
	pendingPoll = 25 * time.Millisecond
	// maxRepeats is how often one wrong password is sent, so that a client with an outdated password leaves attempts for the new one.
	maxRepeats = 2
)

// bindRequest is one password login at the LDAP directory.
type bindRequest struct {
	username, password, network string
	credential                  credential
}

// limitedLogin is Directory.Login within the limit of failed binds. The error is a *meta.Error if the limit prevented the bind.
func (a *Authenticator) limitedLogin(ctx context.Context, req bindRequest) (Person, error) {
	d, server := &a.directory, a.cfg.Elsewhere.Directory
	if a.cfg.Elsewhere.MaxFailures == 0 {
		return server.Login(ctx, req.username, req.password)
	}
	id, known := d.accepted.get(req.credential)
	if !known {
		found, err := server.Lookup(ctx, req.username)
		if err != nil {
			return Person{}, a.countAbsent(ctx, req, err)
		}
		id = found.ID
	}
	var p Person
	login := func() (err error) {
		if p, err = server.Login(ctx, req.username, req.password); err == nil {
			d.accepted.add(req.credential, p.ID)
		} else if !errors.Is(err, ErrUnavailable) {
			d.accepted.remove(req.credential)
		}
		return err
	}
	count := &failureCount{a: a, entry: sha256.Sum256([]byte(id)), local: d.unshared, shared: true}
	if !known || count.mayHaveFailures() {
		err := a.countBind(ctx, count, req, known, login)
		return p, err
	}
	// The usual login repeats an accepted password, and needs neither a write nor a quorum.
	err := login()
	if err != nil && !errors.Is(err, ErrUnavailable) {
		_ = a.countBind(ctx, count, req, known, func() error { return err }) // the login has failed either way
	}
	return p, err
}

// countAbsent throttles a name without an LDAP entry like any other, so that responses do not reveal which names exist
// (AUTH-2). The count stays on this node, because arbitrary names must not cause writes.
func (a *Authenticator) countAbsent(ctx context.Context, req bindRequest, lookupErr error) error {
	if errors.Is(lookupErr, ErrUnavailable) {
		return lookupErr
	}
	count := &failureCount{a: a, entry: keyOf("", foldName(req.username)), local: a.directory.absent}
	return a.countBind(ctx, count, req, false, func() error { return lookupErr })
}

// countBind counts a failure, calls bind, and resets the count if bind succeeds. A bind with an unknown outcome stays counted.
func (a *Authenticator) countBind(ctx context.Context, count *failureCount, req bindRequest, known bool, bind func() error) error {
	row, err := a.reserveBind(ctx, count, &metav1.FailedBind{Network: req.network, Hint: a.passwordHint(count.entry, req.password)}, known)
	if err != nil {
		return err
	}
	var next *metav1.FailedBinds
	if err = bind(); err != nil {
		next = &metav1.FailedBinds{Binds: row.GetBinds(), Expires: time.Now().Add(a.cfg.Elsewhere.FailureWindow).UnixNano()}
	}
	count.swap(ctx, row, next) // if this fails, the bind stays counted until the window ends
	return err
}

// reserveBind adds a pending bind to the count and returns the new row. It waits at most Config.Wait for other pending binds.
func (a *Authenticator) reserveBind(
	ctx context.Context, count *failureCount, bind *metav1.FailedBind, known bool,
) (*metav1.FailedBinds, error) {
	for deadline := time.Now().Add(a.cfg.Wait); ; time.Sleep(pendingPoll) {
		seen, now := count.load(ctx), time.Now()
		if wasShared := count.shared; now.UnixNano() >= seen.GetPendingUntil() {
			var failed []*metav1.FailedBind
			if now.UnixNano() < seen.GetExpires() {
				failed = seen.GetBinds()
			}
			if !mayBind(failed, bind, known, a.cfg.Elsewhere.MaxFailures) {
				return nil, throttled(time.Unix(0, seen.GetExpires()).Sub(now),
					"too many failed logins for this name, and another could lock its directory account")
			}
			pending := now.Add(pendingTime)
			next := &metav1.FailedBinds{
				Binds:        append(slices.Clone(failed), bind),
				PendingUntil: pending.UnixNano(),
				Expires:      pending.Add(a.cfg.Elsewhere.FailureWindow).UnixNano(),
			}
			if count.swap(ctx, seen, next) {
				return next, nil
			}
			if count.shared != wasShared { // the metadata timed out, which must not use up the wait
				continue
			}
		}
		if time.Now().After(deadline) {
			return nil, busyError()
		}
	}
}

// mayBind reports whether a bind may follow the failed ones. known is true if the directory has accepted this password
// before. Two rules keep guesses from locking out the account's owner: the last attempt is reserved for an address
// without a failure, and a known password has one extra attempt.
func mayBind(failed []*metav1.FailedBind, bind *metav1.FailedBind, known bool, limit int) bool {
	if known {
		return len(failed) <= limit
	}
	repeats := 0
	for _, f := range failed {
		if f.GetHint() == bind.GetHint() {
			repeats++
		}
	}
	if slices.ContainsFunc(failed, func(f *metav1.FailedBind) bool { return f.GetNetwork() == bind.GetNetwork() }) {
		limit--
	}
	return len(failed) < limit && repeats < maxRepeats
}

// passwordHint returns eight bits of a hash that is keyed by the cluster secret, and therefore equal on all nodes.
func (a *Authenticator) passwordHint(entry credential, password string) uint32 {
	key := a.users.key[:]
	if keys := a.cfg.Keys(); len(keys) > 0 {
		key = keys[0].Key
	}
	mac := hmac.New(sha256.New, key)
	mac.Write(slices.Concat([]byte("failed bind\x00"), entry[:], []byte(password)))
	return uint32(mac.Sum(nil)[0])
}
