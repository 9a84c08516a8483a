package meta

import (
	"bytes"
	"cmp"
	"crypto/sha256"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxSealedCredential limits an encrypted password hash or TOTP seed, in bytes.
const maxSealedCredential = 1024

func checkSealedCredential(sealed []byte) error {
	if len(sealed) == 0 || len(sealed) > maxSealedCredential {
		return invalid(metav1.Noun_NOUN_SECRET, "credential: expected an encrypted value of 1 to %d bytes", maxSealedCredential)
	}
	return nil
}

func checkPasswordHash(p *metav1.Password) error {
	return cmp.Or(checkName(metav1.Noun_NOUN_SECRET, "password scheme", p.GetScheme()), checkSealedCredential(p.GetSealed()))
}

// endLogins ends a user's sessions other than keep, the registry tokens of the password, and the tokens of `pontoon login`.
// The caller saves the row.
func (t localUsers) endLogins(subject string, row *metav1.User, keep string) {
	row.Generation = max(row.GetGeneration()+1, t.tx.index) // the commands of one log entry share the index
	for _, s := range sessions(t).list(subject) {
		if s.id != keep {
			sessions(t).drop(s)
		} else if s.GetMethod() == policy.MethodLocal {
			s.Issued = row.GetGeneration()
			t.tx.put(sessionKey(nil, subject, s.id), s.Session)
		}
	}
	for _, s := range accounts(t).secretsOf(subject) {
		if s.GetTraded() || s.Password() {
			accounts(t).revoke(s)
		}
	}
}

// revokeLogins ends the logins of a local user and deletes the user's link. It does nothing for other subjects.
func (t localUsers) revokeLogins(subject string) {
	if row, err := t.load(subject); err == nil {
		t.endLogins(subject, row, "")
		t.dropLink(subject)
		t.save(subject, row)
	}
}

func (t localUsers) dropLink(subject string) { t.tx.del(nameKey(nil, rangePasswordLink, subject)) }

// revokeLink deletes a user's unused link. The user then needs a reset.
func (t localUsers) revokeLink(subject string) (*metav1.Result, error) {
	if t.tx.access().PasswordLink(subject) == nil {
		return nil, conflict(metav1.Noun_NOUN_SECRET, "%s: has no unused link: it may have been used at the same time", subject)
	}
	t.dropLink(subject)
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_REVOKE_SECRET, Subject: subject, Secret: "link"})
	return countResult(1, false), nil
}

func (t localUsers) setPassword(subject string, row *metav1.User, p *metav1.Password, keepSession string) error {
	if err := checkPasswordHash(p); err != nil {
		return err
	}
	t.endLogins(subject, row, keepSession)
	t.tx.noteRevocation(row.GetPassword() != nil)
	t.dropLink(subject)
	row.Password = &metav1.Password{Scheme: p.GetScheme(), Sealed: p.GetSealed(), Generation: row.GetGeneration(), Changed: t.tx.stamp()}
	return nil
}

// reset replaces a user's password with a link or with another password. It keeps the second factor, but forgets wrong
// codes, because they were sent with the former password.
func (t localUsers) reset(subject string, row *metav1.User, link *metav1.PasswordLink, p *metav1.Password) error {
	if totp := row.GetTotp(); totp != nil {
		totp.Failures, totp.LockedUntil = 0, 0
	}
	if t.tx.system.GetVersion() >= version12 {
		row.Issued = t.tx.stamp()
	}
	if link == nil && p != nil {
		return t.setPassword(subject, row, p, "")
	}
	if p != nil || len(link.GetSha256()) != sha256.Size {
		return invalid(metav1.Noun_NOUN_SECRET, "%s: expected either a password or the SHA-256 of a link", subject)
	}
	t.endLogins(subject, row, "")
	row.Password = nil
	t.tx.put(nameKey(nil, rangePasswordLink, subject), &metav1.PasswordLink{Sha256: link.GetSha256(), Expires: link.GetExpires()})
	return nil
}

// CheckLink returns KIND_UNAUTHENTICATED unless sum is the hash of a link that the user can use at a wall time.
func (a Access) CheckLink(subject string, sum []byte, at int64) error {
	link := a.PasswordLink(subject)
	if link == nil || !bytes.Equal(link.GetSha256(), sum) || at >= link.GetExpires() || a.IsDisabled(subject) {
		return cmp.Or(a.r.err, unauthenticated("the link is invalid, has expired or was already used"))
	}
	return a.r.err
}

func (t localUsers) redeemLink(c *metav1.RedeemLink) (*metav1.Result, error) {
	subject := c.GetSubject()
	row, err := t.load(subject)
	if err := cmp.Or(t.tx.access().CheckLink(subject, c.GetLinkSha256(), t.tx.wall), err); err != nil {
		return nil, err
	}
	if err := t.setPassword(subject, row, c.GetPassword(), ""); err != nil {
		return nil, err
	}
	t.save(subject, row)
	t.event(metav1.Action_ACTION_SET_PASSWORD, subject)
	return nil, nil
}

// loadUnchanged is like load, but requires the generation at which the proposer verified the user's password.
func (t localUsers) loadUnchanged(subject string, generation uint64) (*metav1.User, error) {
	row, err := t.load(subject)
	if err != nil || row.GetGeneration() != generation {
		return nil, credentialsChanged(subject)
	}
	return row, nil
}

// changeCredentials returns the user's new generation as the result's count.
func (t localUsers) changeCredentials(c *metav1.ChangeCredentials) (*metav1.Result, error) {
	subject := c.GetSubject()
	row, err := t.loadUnchanged(subject, c.GetGeneration())
	switch {
	case err != nil:
	case c.GetPassword() != nil:
		err = t.setPassword(subject, row, c.GetPassword(), c.GetKeepSession())
		t.event(metav1.Action_ACTION_SET_PASSWORD, subject)
	case c.GetTotp() != nil:
		err = t.enrollTOTP(subject, row, c.GetTotp(), c.GetKeepSession())
	case row.GetTotp() == nil:
		err = noSecondFactor(subject)
	case c.GetRemoveTotp():
		t.removeTOTP(subject, row, c.GetKeepSession())
	default:
		row.Totp.RecoverySha256 = c.GetRecoveryCodes().GetRecoverySha256()
		err = checkRecoveryCodes(row.GetTotp())
		t.event(metav1.Action_ACTION_RENEW_RECOVERY_CODES, subject)
	}
	if err != nil {
		return nil, err
	}
	t.save(subject, row)
	return countResult(int64(row.GetGeneration()), false), nil
}

func (t localUsers) reseal(c *metav1.ResealUsers) (*metav1.Result, error) {
	if err := checkLength("values", len(c.GetValues())); err != nil {
		return nil, err
	}
	var replaced int64
	for _, v := range c.GetValues() {
		if credentials(t).reseal(v) {
			replaced++
			continue
		}
		row, err := t.load(v.GetSubject())
		switch {
		case err != nil || len(v.GetOld()) == 0:
			continue
		case bytes.Equal(v.GetOld(), row.GetPassword().GetSealed()):
			row.Password.Sealed, row.Password.Scheme = v.GetSealed(), cmp.Or(v.GetScheme(), row.GetPassword().GetScheme())
			err = checkPasswordHash(row.GetPassword())
		case bytes.Equal(v.GetOld(), row.GetTotp().GetSealed()):
			row.Totp.Sealed = v.GetSealed()
			err = checkSealedCredential(v.GetSealed())
		default:
			continue
		}
		if err != nil {
			return nil, err
		}
		t.save(v.GetSubject(), row)
		replaced++
	}
	return countResult(replaced, false), nil
}
