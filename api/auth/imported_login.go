package auth

import (
	"cmp"
	"crypto/sha256"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/api/internal/passwords"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// All of a company's robots may log in at once, after the switch from Harbor or a restart. Their hashes take a hundredth of the
// time of a password's, so they have their own queue, which is longer (AUTH-22).
const (
	// maxQuickWaiting limits the logins that wait in one lane of that queue.
	maxQuickWaiting = 8192
	// quickWaitFactor is their maximum wait, as a multiple of Config.Wait.
	quickWaitFactor = 20
)

func newQuickQueue(cores int, wait time.Duration) *verifyQueue {
	q := newVerifyQueue(max(1, cores/2), quickWaitFactor*wait)
	q.cheapMatches = true
	for in := range numLanes {
		q.waiting[in] = make(chan struct{}, maxQuickWaiting)
	}
	return q
}

// byImportedSecret verifies an imported robot secret or CLI secret. From then on, the login is that of an ordinary secret.
func (a *Authenticator) byImportedSecret(r *http.Request, c *metav1.Credential, check passwordCheck) (*login, error) {
	l := &login{Identity: policy.Identity{Subject: c.GetSubject(), Method: methodPersonal}}
	if c.GetName().GetKind() == meta.CredentialRobot {
		l.Method = methodRobot
	}
	check.quick = true
	check.hash = func() passwords.Hash { return a.importedHash(c) }
	if err := a.users.verify(r, a.network(r), a.users.snapshot(), check); err != nil {
		return l, err
	}
	l.secretHash, l.Secret = c.GetFingerprint(), meta.SecretID([sha256.Size]byte(c.GetFingerprint()))
	return l, nil
}

// storedSchemes returns the schemes of the local users' passwords and of imported secrets.
func (a *Authenticator) storedSchemes() (schemes []string) {
	a.readLocal(func(access meta.Access) {
		schemes = access.PasswordSchemes()
		if access.HasCredentials() {
			schemes = append(schemes, passwords.HarborSecret)
		}
	})
	return schemes
}

// importedHash decrypts the hash of an imported secret. It returns "" if that fails, which the health report shows.
func (a *Authenticator) importedHash(c *metav1.Credential) passwords.Hash {
	if c.GetHash() == nil {
		return ""
	}
	plain, _, err := a.cfg.Sealer.Unseal(meta.CredentialPurpose(c), c.GetHash().GetSealed())
	if err != nil {
		return ""
	}
	return passwords.Hash(plain)
}

// admit throttles a login, and reports whether its password is already known to be correct. It compares an imported secret
// itself. A wrong secret then takes the path of a wrong password, so that both fail after the same time (AUTH-2).
func (p *htpasswdFile) admit(r *http.Request, set *userSet, at *attempt, c credential, check passwordCheck) (in lane, ok bool, err error) {
	ok = set.valid.has(c)
	at.pairOnly = check.quick && !set.failed.has(c)
	in, err = p.throttle.admit(at, ok)
	if err != nil || ok || !at.pairOnly {
		return in, ok, err
	}
	ok, busy := p.quick.run(in, func() bool {
		switch {
		case r.Context().Err() != nil:
			err = busyError()
		case set.failed.has(c):
		case set.valid.has(c), p.matches(check.hash(), check.password):
			set.valid.add(c, struct{}{})
			return true
		default:
			set.failed.add(c, false)
			in = p.throttle.chargeFailure(at, in)
		}
		return false
	})
	return in, ok, cmp.Or(busy, err)
}
