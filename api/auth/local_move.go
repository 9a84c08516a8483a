package auth

import (
	"context"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// PrepareLocalMove checks the name that a move gives to a local user, and encrypts the credentials for it. user is the local user of
// the former name, or nil.
func (a *Authenticator) PrepareLocalMove(ctx context.Context, m *metav1.UserMove, user *metav1.User) (err error) {
	if err := a.CheckNewUser(ctx, strings.TrimPrefix(m.GetNewSubject(), policy.KindUser)); err != nil {
		return err
	}
	m.Local = true
	if m.Password, err = a.resealFor(m, meta.PasswordPurpose, user.GetPassword().GetSealed()); err != nil {
		return err
	}
	m.Totp, err = a.resealFor(m, meta.TOTPPurpose, user.GetTotp().GetSealed())
	return err
}

// resealFor encrypts a value, which may be empty, for the new name of a move (AUTH-18).
func (a *Authenticator) resealFor(m *metav1.UserMove, purpose func(string) string, old []byte) (*metav1.ResealedValue, error) {
	if len(old) == 0 {
		return &metav1.ResealedValue{}, nil
	}
	plain, _, err := a.cfg.Sealer.Unseal(purpose(m.GetSubject()), old)
	if err != nil {
		return nil, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_SECRET,
			"the %s cannot be decrypted: reset it, or add the former cluster secret", purpose(m.GetSubject()))
	}
	sealed, err := a.cfg.Sealer.Seal(purpose(m.GetNewSubject()), plain)
	return &metav1.ResealedValue{Old: old, Sealed: sealed}, err
}
