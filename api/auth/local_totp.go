package auth

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/pquerna/otp/hotp"
	"golang.org/x/text/unicode/norm"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Values of Config.RequireTOTP.
const (
	TOTPForNone   = "none"
	TOTPForAdmins = "admins"
	TOTPForAll    = "all"
)

const (
	// totpPeriod is the length of a time step, in seconds. The codes of the previous and the next step are accepted too.
	totpPeriod = 30
	// recoveryLength is in characters of base32. 120 random bits need no slow hash and no encryption.
	recoveryLength = 24
	recoveryGroup  = 6
	// maxCode limits a code as it was typed, in bytes.
	maxCode = 128
)

var (
	// ErrCodeRequired means that the password is correct, and that the user must also present a code.
	ErrCodeRequired = unauthenticated("enter the code from your authenticator app, or a recovery code")
	// ErrWrongCode rejects a TOTP code or a recovery code.
	ErrWrongCode = unauthenticated("the code is wrong or was already used")
	// ErrEnrollmentRequired rejects every login of a user who must have a second factor and has none.
	ErrEnrollmentRequired = unauthenticated("this user must set up a second factor first: " +
		"log in to the web console with the password, or run `pontoon account totp enroll HOST`")
)

// RequiresTOTP reports whether this node or the cluster requires a second factor of a local user. The admins of projects do not
// count as admins, because any of them could lock out another user by granting that role.
func (a *Authenticator) RequiresTOTP(access meta.Access, subject string) bool {
	level := access.TOTPLevel(a.cfg.RequireTOTP)
	if level == TOTPForAdmins {
		return access.Rules().For(policy.Identity{Subject: subject}, nil).Allows(policy.Administer, policy.Everything)
	}
	return level == TOTPForAll
}

// foldCode removes separators from a code, and converts lowercase letters and full-width digits.
func foldCode(code string) string {
	return strings.Map(func(r rune) rune {
		if r == '-' || unicode.IsSpace(r) {
			return -1
		}
		return unicode.ToUpper(r)
	}, norm.NFKC.String(code[:min(len(code), maxCode)]))
}

// matchStep returns the latest acceptable time step that has this code, or 0.
func matchStep(seed, code string) (matched int64) {
	now := time.Now().Unix() / totpPeriod
	for step := now - 1; step <= now+1; step++ {
		if hotp.Validate(foldCode(code), uint64(step), seed) {
			matched = step
		}
	}
	return matched
}

func hashRecoveryCode(code string) []byte {
	sum := sha256.Sum256([]byte(foldCode(code)))
	return sum[:]
}

func newRecoveryCodes() (codes []string, sums [][]byte) {
	for range meta.RecoveryCodes {
		var groups []string
		for range recoveryLength / recoveryGroup {
			groups = append(groups, strings.ToLower(rand.Text()[:recoveryGroup]))
		}
		code := strings.Join(groups, "-")
		codes, sums = append(codes, code), append(sums, hashRecoveryCode(code))
	}
	return codes, sums
}

// checkSecondFactor uses up a code of a login that passed checkFirstFactor. Right and wrong codes are committed alike, and
// only the command's result decides (AUTH-19).
func (a *Authenticator) checkSecondFactor(ctx context.Context, l *login, code string) error {
	factor := l.user.GetTotp()
	if factor == nil {
		return nil
	}
	if foldCode(code) == "" {
		return ErrCodeRequired
	}
	if err := meta.CheckCodeLimit(factor, l.Time); err != nil { // saves a log entry
		return err
	}
	use := &metav1.UseCode{Subject: l.Subject, Generation: l.Issued}
	switch seed, _, err := a.cfg.Sealer.Unseal(meta.TOTPPurpose(l.Subject), factor.GetSealed()); {
	case len(foldCode(code)) == recoveryLength:
		use.RecoverySha256 = hashRecoveryCode(code)
	case err != nil:
		return unauthenticated("the second factor cannot be decrypted with this cluster's secret: " +
			"use a recovery code, or ask an admin to remove the second factor")
	default:
		use.Step = matchStep(string(seed), code)
	}
	accepted, err := a.commitFor(ctx, l, &metav1.Command{Kind: &metav1.Command_UseCode{UseCode: use}})
	if err == nil && accepted != 1 {
		return ErrWrongCode
	}
	return err
}

// RemoveTOTP removes a user's second factor, unless it is required. It ends the user's logins, except the request's session.
func (a *Authenticator) RemoveTOTP(r *http.Request, p Proof) error {
	l, err := a.prove(r, p, func(l *login) error {
		return a.viewLocal(func(v *meta.View) error {
			if a.RequiresTOTP(v.Access(), l.Subject) {
				return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY,
					"this registry requires a second factor: you can replace it, but not remove it")
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	return a.changeCredentials(r, l, &metav1.ChangeCredentials{Change: &metav1.ChangeCredentials_RemoveTotp{RemoveTotp: true}})
}

// RenewRecoveryCodes replaces all of a user's recovery codes, and returns the new codes.
func (a *Authenticator) RenewRecoveryCodes(r *http.Request, p Proof) ([]string, error) {
	l, err := a.prove(r, p, nil)
	if err != nil {
		return nil, err
	}
	codes, sums := newRecoveryCodes()
	change := &metav1.ChangeCredentials_RecoveryCodes{RecoveryCodes: &metav1.Totp{RecoverySha256: sums}}
	if err := a.changeCredentials(r, l, &metav1.ChangeCredentials{Change: change}); err != nil {
		return nil, err
	}
	return codes, nil
}
