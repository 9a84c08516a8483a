package auth

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/api/internal/passwords"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// MinPassword and MaxPassword limit the length of a new password, in Unicode code points. NIST SP 800-63B requires this
// minimum for a password that may be the only factor.
const (
	MinPassword = 15
	MaxPassword = 256
)

const (
	// LinkPath is the console page at which a user chooses a password. The token is the URL's fragment, which browsers do
	// not send to proxies.
	LinkPath = ConsolePath + "password"

	defaultLinkLifetime = 72 * time.Hour
	maxLinkLifetime     = 30 * 24 * time.Hour
)

var (
	// ErrPasswordLength rejects a new password that is too short or too long.
	ErrPasswordLength = badRequest("the password must have %d to %d characters: try several unrelated words", MinPassword, MaxPassword)
	// ErrPasswordGuessable rejects a new password that is on the blocklist.
	ErrPasswordGuessable = badRequest("the password is easy to guess, because it consists of common passwords, sequences, " +
		"repetitions, or the name of the user or registry: try several unrelated words")
	// ErrInvalidLink is the error for every link that does not work, whether or not its user exists (AUTH-2).
	ErrInvalidLink = unauthenticated("the link is invalid, has expired or was already used: ask an admin for a new link")
)

// checkNewPassword applies the password rules. context holds the names that a password must not be derived from.
func checkNewPassword(password string, context ...string) error {
	if len(password) > maxPassword {
		return ErrPasswordLength
	}
	switch length := utf8.RuneCountInString(passwords.Normalize(password)); {
	case !utf8.ValidString(password) || strings.ContainsFunc(password, unicode.IsControl):
		return badRequest("the password must be one line of UTF-8 text without control characters")
	case length < MinPassword || length > MaxPassword:
		return ErrPasswordLength
	case bySecret("", password) != nil || looksLikeJWT(trimSecret(password)): // logins never try these as passwords
		return badRequest("the password has the format of a token: choose another password")
	}
	guessable, err := passwords.Guessable(password, context...)
	if err == nil && guessable {
		return ErrPasswordGuessable
	}
	return err
}

// HashPassword applies the password rules, and returns a hash for the setting bootstrap.passwordhash.
func HashPassword(name, password string) (string, error) {
	if err := checkNewPassword(password, name); err != nil {
		return "", err
	}
	return string(passwords.New(password)), nil
}

// NewPassword applies the password rules, and returns the encrypted hash for a local user.
func (a *Authenticator) NewPassword(name, password string) (*metav1.Password, error) {
	if !a.supportsLocal() {
		return nil, errNoLocalUsers
	}
	if err := a.checkPasswordOf(policy.KindUser+name, password); err != nil {
		return nil, err
	}
	return a.hashAndSeal(policy.KindUser+name, password)
}

func (a *Authenticator) checkPasswordOf(subject, password string) error {
	var user *metav1.User
	a.readLocal(func(access meta.Access) { user = access.User(subject) })
	_, host, _ := strings.Cut(a.cfg.Host, "://")
	return checkNewPassword(password, strings.TrimPrefix(subject, policy.KindUser), user.GetFullName(), user.GetEmail(), host, a.cfg.Realm)
}

// hashAndSeal hashes a new password within the limit on concurrent hashes, at a lower priority than logins (AUTH-4).
func (a *Authenticator) hashAndSeal(subject, password string) (*metav1.Password, error) {
	var hash passwords.Hash
	_, err := a.users.queue.run(laneAddress, func() bool {
		hash = passwords.New(password)
		return true
	})
	if err != nil {
		return nil, err
	}
	return SealHash(a.cfg.Sealer, subject, string(hash))
}

// ChangePassword sets a local user's password. It ends the user's logins on all nodes, except the request's session.
func (a *Authenticator) ChangePassword(r *http.Request, p Proof, password string) error {
	l, err := a.prove(r, p, func(l *login) error { return a.checkPasswordOf(l.Subject, password) })
	if err == nil {
		err = a.authorizeLogin(r, l, nil)
	}
	if err != nil {
		return err
	}
	hash, err := a.hashAndSeal(l.Subject, password)
	if err != nil {
		return err
	}
	return a.changeCredentials(r, l, &metav1.ChangeCredentials{Change: &metav1.ChangeCredentials_Password{Password: hash}})
}

// NewLink returns a link with which a user chooses a password, and the row that the caller must store. The URL is relative
// unless Config.Host is set. The default lifetime is 72 hours.
func (a *Authenticator) NewLink(name string, lifetime time.Duration) (url string, link *metav1.PasswordLink, err error) {
	if !a.supportsLocal() {
		return "", nil, errNoLocalUsers
	}
	lifetime = cmp.Or(lifetime, defaultLinkLifetime)
	if lifetime < time.Minute || lifetime > maxLinkLifetime {
		return "", nil, badRequest("%w", field.Errorf("lifetime", "got %v, expected 1 minute to 30 days", lifetime))
	}
	token := base64.RawURLEncoding.EncodeToString([]byte(name)) + "." + rand.Text()
	sum := sha256.Sum256([]byte(token))
	link = &metav1.PasswordLink{Sha256: sum[:], Expires: time.Now().Add(lifetime).UnixNano()}
	return strings.TrimRight(a.cfg.Host, "/") + LinkPath + "#" + token, link, nil
}

// LinkUser returns the user of a link's token, or ErrInvalidLink. The link stays valid.
func (a *Authenticator) LinkUser(r *http.Request, token string) (name string, err error) {
	if err := a.checkSelfService(r); err != nil {
		return "", err
	}
	encoded, _, _ := strings.Cut(token, ".")
	decoded, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || !validUser(string(decoded)) {
		return "", a.rejectLink(r, ErrInvalidLink)
	}
	sum := sha256.Sum256([]byte(token))
	err = a.cfg.Ledger.View(r.Context(), meta.Read{}, func(v *meta.View) error {
		return v.Access().CheckLink(policy.KindUser+string(decoded), sum[:], time.Now().UnixNano())
	})
	if err != nil {
		return "", a.rejectLink(r, err)
	}
	return string(decoded), nil
}

// rejectLink reports a rejected link as a failed login, and returns ErrInvalidLink. It returns other errors unchanged.
func (a *Authenticator) rejectLink(r *http.Request, err error) error {
	if meta.KindOf(err) != metav1.Kind_KIND_UNAUTHENTICATED {
		return err
	}
	a.reportLogin(r, unverifiedLogin(methodLink), err)
	return ErrInvalidLink
}

// RedeemLink sets the password of a link's user, and uses up the link. It logs nobody in (AUTH-19).
func (a *Authenticator) RedeemLink(r *http.Request, token, password string) (name string, err error) {
	if name, err = a.LinkUser(r, token); err != nil {
		return "", err
	}
	sum := sha256.Sum256([]byte(token))
	redeem := &metav1.RedeemLink{Subject: policy.KindUser + name, LinkSha256: sum[:]}
	if redeem.Password, err = a.NewPassword(name, password); err != nil {
		return name, err
	}
	actor := policy.Identity{Name: redeem.GetSubject(), Method: methodLink, Address: a.cfg.ClientAddress(r)}
	err = a.proposeAs(r.Context(), actor, &metav1.Command{Kind: &metav1.Command_RedeemLink{RedeemLink: redeem}})
	return name, a.rejectLink(r, err)
}
