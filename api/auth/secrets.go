package auth

import (
	"crypto/subtle"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// trimSecret removes the byte order mark and whitespace that files, PowerShell and CI variables add to a secret or token.
func trimSecret(s string) string { return strings.TrimSpace(strings.TrimPrefix(s, "\ufeff")) }

// bySecret parses a robot secret or personal token, and returns nil if the password is neither. The secret encodes the
// subject's kind, so the user is the bare name. A name with its kind prefix also works, although Basic splits the
// credentials at that colon.
func bySecret(user, password string) *login {
	joined := user + ":" + trimSecret(password)
	cut := strings.LastIndexByte(joined, ':')
	kind, sum, ok := policy.ParseSecret(joined[cut+1:])
	if !ok {
		return nil
	}
	l := &login{secretHash: sum[:], Identity: policy.Identity{
		Subject: kind + strings.TrimPrefix(joined[:cut], kind), Method: methodPersonal, Secret: meta.SecretID(sum),
	}}
	if kind == policy.KindRobot {
		l.Method = methodRobot
	}
	return l
}

// checkSecret verifies a secret against its row. It returns an error if the secret has expired, and sets a warning if it
// expires soon.
func (l *login) checkSecret() error {
	if l.secretHash != nil {
		if subtle.ConstantTimeCompare(l.secretHash, l.row.GetSha256()) != 1 {
			return ErrWrongLogin
		}
		l.Issued = l.row.GetCreated().GetIndex()
		l.Source, l.Trust = l.row.GetSource(), l.row.GetTrust()
		if l.Trust != "" {
			l.Method = methodWorkload
		} else if l.row.GetTraded() && l.Source != "" {
			l.Method = policy.MethodOIDC
		}
	}
	l.Warning = ""
	expires := l.row.GetExpires()
	if expires == 0 || expires-l.Time > policy.ExpiresSoon || l.row.GetRevoked() != nil {
		return nil
	}
	expiry := time.Unix(0, expires).UTC().Format(time.RFC3339)
	if l.Time >= expires {
		return unauthenticated("secret %s of %s expired on %s", l.Secret, l.Subject, expiry)
	}
	if !l.row.GetTraded() { // exchanged secrets are short-lived by design
		l.Warning = fmt.Sprintf("secret %s of %s expires on %s", l.Secret, l.Subject, expiry)
	}
	return nil
}
