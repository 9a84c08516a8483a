package auth

import (
	"crypto/subtle"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// bare is a secret or token without the BOM and the line's end that files, PowerShell and variables of CI bring.
func bare(s string) string { return strings.TrimSpace(strings.TrimPrefix(s, "\ufeff")) }

// bySecret reads a robot's secret or a personal token; nil: the password is neither. The secret says which, so the user is
// the bare name. One with its kind is understood too, although Basic takes that colon for the end of the name.
func bySecret(user, password string) *login {
	both := user + ":" + bare(password)
	cut := strings.LastIndexByte(both, ':')
	kind, sum, ok := policy.ParseSecret(both[cut+1:])
	if !ok {
		return nil
	}
	l := &login{sum: sum[:], Identity: policy.Identity{
		Subject: kind + strings.TrimPrefix(both[:cut], kind), Method: methodPersonal, Secret: meta.SecretID(sum),
	}}
	if kind == policy.KindRobot {
		l.Method = methodRobot
	}
	return l
}

// confirmSecret proves a random secret against its row, and puts its expiry into words.
func (l *login) confirmSecret() error {
	if l.sum != nil {
		if subtle.ConstantTimeCompare(l.sum, l.row.GetSha256()) != 1 {
			return ErrWrongLogin
		}
		l.Issued = l.row.GetCreated().GetIndex()
		l.Source, l.Trust = l.row.GetSource(), l.row.GetTrust()
		if l.Trust != "" {
			l.Method = methodWorkload
		} else if l.row.GetTraded() {
			l.Method = policy.MethodOIDC
		}
	}
	l.Warning = ""
	expires := l.row.GetExpires()
	if expires == 0 || expires-l.Time > policy.ExpiresSoon || l.row.GetRevoked() != nil {
		return nil
	}
	when := time.Unix(0, expires).UTC().Format(time.RFC3339)
	if l.Time >= expires {
		return unauthenticated("secret %s of %s expired on %s", l.Secret, l.Subject, when)
	}
	if !l.row.GetTraded() { // those are short by design
		l.Warning = fmt.Sprintf("secret %s of %s expires on %s", l.Secret, l.Subject, when)
	}
	return nil
}
