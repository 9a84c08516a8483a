package meta

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// RecoveryCodes is the number of recovery codes that a user gets.
	RecoveryCodes = 10

	// After freeCodeFailures wrong codes in a row, each wrong code blocks all codes for a delay that doubles.
	freeCodeFailures = 5
	firstCodeDelay   = 60 * second
	maxCodeDelay     = hour
	// maxCodeFailures wrong codes in a row block the second factor until the password is reset (NIST SP 800-63B).
	maxCodeFailures = 100
)

func noSecondFactor(subject string) error {
	return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_SECRET, "%s: has no second factor", subject)
}

func checkRecoveryCodes(totp *metav1.Totp) error {
	sums := totp.GetRecoverySha256()
	if len(sums) == 0 || len(sums) > RecoveryCodes || slices.ContainsFunc(sums, func(sum []byte) bool { return len(sum) != sha256.Size }) {
		return invalid(metav1.Noun_NOUN_SECRET, "recovery codes: expected the SHA-256 of 1 to %d codes", RecoveryCodes)
	}
	return nil
}

func (t localUsers) enrollTOTP(subject string, row *metav1.User, given *metav1.Totp, keepSession string) error {
	if err := cmp.Or(checkSealedCredential(given.GetSealed()), checkRecoveryCodes(given)); err != nil {
		return err
	}
	t.endLogins(subject, row, keepSession)
	row.Totp = &metav1.Totp{
		Sealed: given.GetSealed(), LastStep: max(given.GetLastStep(), 0), RecoverySha256: given.GetRecoverySha256(), Enrolled: t.tx.stamp(),
	}
	t.event(metav1.Action_ACTION_ENROLL_TOTP, subject)
	return nil
}

func (t localUsers) removeTOTP(subject string, row *metav1.User, keepSession string) {
	if row.GetTotp() == nil {
		return
	}
	t.endLogins(subject, row, keepSession)
	row.Totp = nil
	t.event(metav1.Action_ACTION_REMOVE_TOTP, subject)
}

// CheckCodeLimit returns KIND_QUOTA if a second factor accepts no code at a wall time, because too many were wrong.
func CheckCodeLimit(totp *metav1.Totp, at int64) error {
	return checkCodeLimit(totp, at, NewestVersion)
}

func checkCodeLimit(totp *metav1.Totp, at int64, version uint32) error {
	switch wait := totp.GetLockedUntil() - at; {
	case totp.GetFailures() >= maxCodeFailures:
		return Refuse(metav1.Kind_KIND_QUOTA, metav1.Noun_NOUN_SECRET, "too many wrong codes: ask an admin to reset your password")
	case wait > 2*maxCodeDelay && version >= version12: // the clock was ahead at the last failure
	case wait > 0:
		return Refuse(metav1.Kind_KIND_QUOTA, metav1.Noun_NOUN_SECRET, "too many wrong codes: try again in %d s", (wait+second-1)/second)
	}
	return nil
}

// useCode decides one attempt. A wrong code is a result and not an error, because a rejected command could not count it.
func (t localUsers) useCode(c *metav1.UseCode) (*metav1.Result, error) {
	subject := c.GetSubject()
	row, err := t.loadUnchanged(subject, c.GetGeneration())
	if err != nil {
		return nil, err
	}
	totp := row.GetTotp()
	if totp == nil {
		return nil, noSecondFactor(subject)
	}
	if err := checkCodeLimit(totp, t.tx.wall, t.tx.system.GetVersion()); err != nil {
		return nil, err
	}
	recovery := slices.IndexFunc(totp.GetRecoverySha256(), func(sum []byte) bool { return bytes.Equal(sum, c.GetRecoverySha256()) })
	switch {
	case recovery >= 0:
		totp.RecoverySha256 = slices.Delete(totp.RecoverySha256, recovery, recovery+1)
		t.event(metav1.Action_ACTION_USE_RECOVERY_CODE, subject)
	case c.GetStep() > totp.GetLastStep():
		totp.LastStep = c.GetStep()
	default:
		totp.Failures++
		totp.LockedUntil = codesLockedUntil(totp.GetFailures(), t.tx.wall)
		t.save(subject, row)
		return countResult(0, false), nil
	}
	totp.Failures, totp.LockedUntil = 0, 0
	t.save(subject, row)
	return countResult(1, false), nil
}

func codesLockedUntil(failures uint32, now int64) int64 {
	if failures < freeCodeFailures {
		return 0
	}
	delay := int64(firstCodeDelay)
	for range failures - freeCodeFailures {
		delay = min(2*delay, maxCodeDelay)
	}
	return now + delay
}
