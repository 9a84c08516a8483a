package auth

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// MaxSession is the maximum of Config.SessionLifetime.
const MaxSession = 30 * 24 * time.Hour

// sessionCookie holds the subject in base64, a dot, and 130 random bits. The metadata stores its SHA-256.
const sessionCookie = "pontoon-session"

// ErrSessionEnded is the value of Visitor.Ended for a session that has expired or does not exist.
var ErrSessionEnded = unauthenticated("the session has ended")

// Visitor is a client of the console: a user, policy.Anonymous, or policy.Passerby if authentication is disabled.
type Visitor struct {
	policy.Identity
	// Ended is the reason why an anonymous visitor's session cookie is no longer valid.
	Ended error
	// Local is nil unless the visitor is a local user.
	Local *LocalUser
}

// LocalUser describes the second factor of a local user.
type LocalUser struct {
	// TOTP is true if the user has a second factor, and TOTPRequired if the user may not remove it.
	TOTP, TOTPRequired bool
	// RecoveryCodes is the number of unused recovery codes.
	RecoveryCodes int
}

// LoggedIn reports whether the visitor has a session.
func (v Visitor) LoggedIn() bool { return v.Session != "" }

// Open reports whether authentication is disabled.
func (v Visitor) Open() bool { return v.Subject == policy.Passerby }

// MakesTokens reports whether the visitor may create personal tokens. A visitor who logged in with one may not.
func (v Visitor) MakesTokens() bool {
	return v.LoggedIn() && (v.Secret == "" || v.Method == ModeHtpasswd)
}

// Visitor authenticates a console request by its cookie alone. It returns KIND_UNAVAILABLE if the metadata is
// unavailable. The result may be based on outdated state, so reads and commands check the identity and its session again.
func (a *Authenticator) Visitor(r *http.Request) (Visitor, error) {
	if a.users == nil {
		return Visitor{Identity: noAuthIdentity()}, nil
	}
	anonymous := Visitor{Identity: policy.Identity{Subject: policy.Anonymous, Method: methodAnonymous}}
	c, ok := a.cookieOf(r)
	if !ok {
		return anonymous, nil
	}
	var l *login
	resume := func(v *meta.View) (err error) {
		l, err = a.resumeSession(v, r, c)
		return err
	}
	err := a.viewLocal(resume)
	if err != nil { // this node may not have applied the login yet
		err = a.cfg.Ledger.View(r.Context(), meta.Read{}, resume)
	}
	switch {
	case meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED:
		anonymous.Ended = err
		return anonymous, nil
	case err != nil:
		return anonymous, err
	}
	if a.cfg.OnIdentity != nil {
		a.cfg.OnIdentity(r.Context(), l.Identity)
	}
	if l.recorded {
		a.queueUse(l)
	}
	visitor := Visitor{Identity: l.Identity}
	if l.user != nil {
		visitor.Local = &LocalUser{TOTP: l.user.GetTotp() != nil, RecoveryCodes: len(l.user.GetTotp().GetRecoverySha256())}
		a.readLocal(func(access meta.Access) { visitor.Local.TOTPRequired = a.RequiresTOTP(access, l.Subject) })
	}
	return visitor, nil
}

// noAuthIdentity returns the console identity for a registry without authentication. It may view everything, and do what
// any client may do under /v2/.
func noAuthIdentity() policy.Identity {
	id := policy.Identity{Subject: policy.Passerby, Method: methodAnonymous}
	for _, verb := range []policy.Verb{policy.List, policy.Review, policy.Pull, policy.Push, policy.Delete} {
		id.Grants = append(id.Grants, policy.Access{Repository: policy.Everything, Verb: verb})
	}
	return id
}

// sessionRef is a parsed session cookie.
type sessionRef struct {
	subject string
	sum     [sha256.Size]byte
}

func (a *Authenticator) cookieOf(r *http.Request) (sessionRef, bool) {
	s, err := a.secureSite(r)
	if err != nil {
		return sessionRef{}, false
	}
	value := s.read(r, sessionCookie)
	encoded, _, _ := strings.Cut(value, ".")
	subject, err := base64.RawURLEncoding.DecodeString(encoded)
	return sessionRef{string(subject), sha256.Sum256([]byte(value))}, err == nil && policy.CheckSubject(string(subject)) == nil
}

// row returns the cookie's session. Expired and forged cookies get the same error (AUTH-2).
func (c sessionRef) row(v *meta.View) (*metav1.Session, error) {
	row, err := v.Access().Session(c.subject, meta.SecretID(c.sum))
	if err == nil && (subtle.ConstantTimeCompare(c.sum[:], row.GetSha256()) != 1 || time.Now().UnixNano() >= row.GetExpires()) {
		return nil, ErrSessionEnded
	}
	return row, err
}

// resumeSession checks the login that created a session as if it were made now (AUTH-14).
func (a *Authenticator) resumeSession(v *meta.View, r *http.Request, c sessionRef) (*login, error) {
	row, err := c.row(v)
	if err != nil {
		return nil, err
	}
	l := &login{Identity: policy.Identity{
		Subject: c.subject, Session: meta.SecretID(c.sum), TokensUntil: row.GetTokensUntil(),
		Method: row.GetMethod(), Source: row.GetSource(), Secret: row.GetSecret(), Issued: row.GetIssued(),
		Time: time.Now().UnixNano(), Address: a.cfg.ClientAddress(r),
	}}
	if l.Method == ModeHtpasswd {
		l.line = l.Secret
		// Compare the line here too. If nodes use different salts, only the node of the login can revoke the line, and it
		// may be down for the session's lifetime.
		set, name := a.users.snapshot(), strings.TrimPrefix(c.subject, policy.KindUser)
		if set.lines[name] != l.line && set.changed[name] > row.GetCreated().GetWallTime() {
			return nil, unauthenticated("the password of %s has changed", c.subject)
		}
	}
	return l, a.evaluate(v, r, l, nil)
}

// LogIn verifies a password or personal token, with the usual throttling, and sets the cookie of a new session. It
// returns the errors of Authorize without a challenge, KIND_PRECONDITION on plain HTTP other than loopback, and
// KIND_UNSUPPORTED until an upgrade is finalized. After ErrCodeRequired, the login continues with LogInWithCode, and after
// ErrEnrollmentRequired with BeginTOTP.
func (a *Authenticator) LogIn(w http.ResponseWriter, r *http.Request, user, password string) error {
	s, err := a.loginSite(r)
	if err != nil {
		return err
	}
	l, err := a.byForm(r, user, password)
	if err == nil && l.Method == policy.MethodLocal {
		err = a.askForCode(w, r, s, l)
	}
	return a.finishLogin(w, r, s, l, err)
}

// Entrance returns the error that LogIn would return regardless of the credentials. It lets the console avoid showing a
// login form that cannot work or would send a password unencrypted.
func (a *Authenticator) Entrance(r *http.Request) error {
	_, err := a.loginSite(r)
	return err
}

func (a *Authenticator) loginSite(r *http.Request) (site, error) {
	s, err := a.secureSite(r)
	if err != nil {
		return s, err
	}
	return s, a.viewLocal(func(v *meta.View) error { return v.Access().Sessions() })
}

var errNotPerson = unauthenticated(
	"the console is for people: expected a password or a personal token, not a robot's secret or an ID token")

// byForm authenticates a console login. It rejects robot secrets and ID tokens by their format, before any lookup.
func (a *Authenticator) byForm(r *http.Request, user, password string) (*login, error) {
	if len(user) > maxUser || len(password) > maxPassword {
		return unverifiedLogin(methodUnknown), unauthenticated("%v", errLongBasic)
	}
	if l := bySecret(user, password); (l != nil && l.Method == methodRobot) || looksLikeJWT(trimSecret(password)) {
		return unverifiedLogin(methodUnknown), errNotPerson
	}
	l, err := a.byCredentials(r, user, password)
	if err == nil && l.Method == methodRobot { // an imported secret has no format
		err = errNotPerson
	}
	return l, err
}

// finishLogin authorizes a login and opens its session. err is the result of verifying the credentials.
func (a *Authenticator) finishLogin(w http.ResponseWriter, r *http.Request, s site, l *login, err error) error {
	if err == nil {
		err = a.authorizeLogin(r, l, nil)
	}
	if err == nil {
		err = a.openSession(w, r, s, l)
	}
	a.reportLogin(r, l, err)
	if err != nil && a.cfg.OnRefusal != nil {
		a.cfg.OnRefusal(r.Context(), err)
	}
	return err
}

func (a *Authenticator) openSession(w http.ResponseWriter, r *http.Request, s site, l *login) error {
	if l.line != "" { // even without rules, because only the row can revoke a line on all nodes
		if err := a.recordLine(r.Context(), l, func(*meta.View) bool { return true }, true); err != nil {
			return err
		}
		if l.Secret == "" {
			return ErrWrongLogin // the line has just been revoked
		}
	}
	value := base64.RawURLEncoding.EncodeToString([]byte(l.Subject)) + "." + rand.Text()
	sum, expires := sha256.Sum256([]byte(value)), l.Time+int64(a.cfg.SessionLifetime)
	row := &metav1.Session{Sha256: sum[:], TokensUntil: l.TokensUntil, Expires: min(expires, cmp.Or(l.TokensUntil, expires))}
	command := &metav1.Command{Kind: &metav1.Command_OpenSession{OpenSession: &metav1.OpenSession{Session: row}}}
	if err := a.proposeAs(r.Context(), l.Identity, command); err != nil {
		return err
	}
	if err := a.endSession(r); err != nil { // end the browser's previous session
		a.cfg.Log.DebugContext(r.Context(), "a session that was replaced lasts until it expires", "error", err)
	}
	s.set(w, sessionCookie, value, 0)
	return nil
}

// ErrNotTold means that a logout removed the cookie but could not end the session, so a copy of the cookie may still
// work.
var ErrNotTold = errors.New("the logout could not be recorded in the cluster")

// LogOut removes the browser's cookie and ends its session on all nodes. After any error other than ErrNotTold, it has
// done neither.
func (a *Authenticator) LogOut(w http.ResponseWriter, r *http.Request) error {
	s, err := a.secureSite(r)
	if err != nil {
		return err
	}
	s.remove(w, sessionCookie)
	if err := a.endSession(r); err != nil {
		return fmt.Errorf("%w: %w", ErrNotTold, err)
	}
	return nil
}

// endSession ends the request's session. The command records the user's name but does not depend on the user's
// permissions, because the session must also end if its login is invalid now and may become valid again.
func (a *Authenticator) endSession(r *http.Request) error {
	c, ok := a.cookieOf(r)
	if !ok {
		return nil
	}
	actor := policy.Identity{Address: a.cfg.ClientAddress(r)}
	err := a.cfg.Ledger.View(r.Context(), meta.Read{}, func(v *meta.View) error {
		row, err := c.row(v)
		actor.Name, actor.Method = nameOf(c.subject, v.Access().Rules()), row.GetMethod()
		return err
	})
	switch {
	case meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED:
		return nil
	case err != nil:
		return err
	}
	end := &metav1.EndSession{Subject: c.subject, Id: meta.SecretID(c.sum)}
	return a.proposeAs(r.Context(), actor, &metav1.Command{Kind: &metav1.Command_EndSession{EndSession: end}})
}
