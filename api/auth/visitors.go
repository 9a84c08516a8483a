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

// MaxSession bounds Config.SessionLifetime.
const MaxSession = 30 * 24 * time.Hour

// sessionCookie holds the subject in base64, a dot, and 130 random bits. The ledger has its SHA-256.
const sessionCookie = "pontoon-session"

// ErrSessionEnded is Visitor.Ended where there is no more to say: its time is over, or it has no row.
var ErrSessionEnded = unauthenticated("the session has ended")

// Visitor is who looks at the console: a user, policy.Anonymous, or in a registry without logins policy.Passerby.
type Visitor struct {
	policy.Identity
	// Ended says why the cookie that an anonymous visitor brought no longer counts.
	Ended error
}

// LoggedIn says whether the visitor has a session.
func (v Visitor) LoggedIn() bool { return v.Session != "" }

// Open says that the registry has no logins.
func (v Visitor) Open() bool { return v.Subject == policy.Passerby }

// MakesTokens says whether the visitor may make personal tokens: who came by one may not.
func (v Visitor) MakesTokens() bool {
	return v.LoggedIn() && (v.Secret == "" || v.Method == ModeHtpasswd)
}

// Visitor answers who sends a request of the console, by its cookie alone. It refuses as KIND_UNAVAILABLE where the ledger does not
// answer. Its yes may be that of an old state: the View that reads and Apply judge the identity again, with its session.
func (a *Authenticator) Visitor(r *http.Request) (Visitor, error) {
	if a.users == nil {
		return Visitor{Identity: passerby()}, nil
	}
	nobody := Visitor{Identity: policy.Identity{Subject: policy.Anonymous, Method: methodAnonymous}}
	c, ok := a.cookieOf(r)
	if !ok {
		return nobody, nil
	}
	var l *login
	resume := func(v *meta.View) (err error) {
		l, err = a.resume(v, r, c)
		return err
	}
	err := a.local(resume)
	if err != nil { // this node may not have heard of the login yet
		err = a.cfg.Ledger.View(r.Context(), meta.Read{}, resume)
	}
	switch {
	case meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED:
		nobody.Ended = err
		return nobody, nil
	case err != nil:
		return nobody, err
	}
	if a.cfg.OnIdentity != nil {
		a.cfg.OnIdentity(r.Context(), l.Identity)
	}
	if l.recorded {
		a.used(l)
	}
	return Visitor{Identity: l.Identity}, nil
}

// passerby may look at everything, and do what anybody may at /v2/ of a registry without logins.
func passerby() policy.Identity {
	id := policy.Identity{Subject: policy.Passerby, Method: methodAnonymous}
	for _, verb := range []policy.Verb{policy.List, policy.Review, policy.Pull, policy.Push, policy.Delete} {
		id.Grants = append(id.Grants, policy.Access{Repository: policy.Everything, Verb: verb})
	}
	return id
}

// claim is what a session's cookie says.
type claim struct {
	subject string
	sum     [sha256.Size]byte
}

func (a *Authenticator) cookieOf(r *http.Request) (claim, bool) {
	s, err := a.siteOf(r)
	if err != nil {
		return claim{}, false
	}
	value := s.read(r, sessionCookie)
	encoded, _, _ := strings.Cut(value, ".")
	subject, err := base64.RawURLEncoding.DecodeString(encoded)
	return claim{string(subject), sha256.Sum256([]byte(value))}, err == nil && policy.CheckSubject(string(subject)) == nil
}

// row answers the session of a cookie. Its refusal is the same for one that was made up (AUTH-2).
func (c claim) row(v *meta.View) (*metav1.Session, error) {
	row, err := v.Access().Session(c.subject, meta.SecretID(c.sum))
	if err == nil && (subtle.ConstantTimeCompare(c.sum[:], row.GetSha256()) != 1 || time.Now().UnixNano() >= row.GetExpires()) {
		return nil, ErrSessionEnded
	}
	return row, err
}

// resume judges the login that a session came from, as if it were made now (AUTH-14).
func (a *Authenticator) resume(v *meta.View, r *http.Request, c claim) (*login, error) {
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
		// With other salts only the node of the login can revoke the line, and that may be down for as long as a session lasts.
		if set, name := a.users.set(), strings.TrimPrefix(c.subject, policy.KindUser); set.lines[name] != l.line && set.changed[name] > row.GetCreated().GetWallTime() {
			return nil, unauthenticated("the password of %s has changed", c.subject)
		}
	}
	return l, a.judge(v, r, l, nil)
}

// LogIn takes a user's password or personal token, through the brakes of all logins, and sets the cookie of a new session. It refuses
// as Authorize does, without a challenge; as KIND_PRECONDITION on plain HTTP beyond loopback; and as KIND_UNSUPPORTED before
// an upgrade is finalized.
func (a *Authenticator) LogIn(w http.ResponseWriter, r *http.Request, user, password string) error {
	s, err := a.entrance(r)
	if err != nil {
		return err
	}
	l, err := a.byForm(r, user, password)
	return a.enter(w, r, s, l, err)
}

// Entrance refuses as LogIn would whoever came, so that no form asks for a password in vain, or in the clear.
func (a *Authenticator) Entrance(r *http.Request) error {
	_, err := a.entrance(r)
	return err
}

func (a *Authenticator) entrance(r *http.Request) (site, error) {
	s, err := a.siteOf(r)
	if err != nil {
		return s, err
	}
	return s, a.local(func(v *meta.View) error { return v.Access().Sessions() })
}

// byForm refuses a machine's credentials by their shape, before anybody is asked.
func (a *Authenticator) byForm(r *http.Request, user, password string) (*login, error) {
	if len(user) > maxUser || len(password) > maxPassword {
		return claimed(methodUnknown), unauthenticated("%v", errLongBasic)
	}
	if l := bySecret(user, password); l != nil && l.Method == methodRobot || likeJWT(bare(password)) {
		return claimed(methodUnknown), unauthenticated("the console is for people: expected a password or a personal token, not a robot's secret or an ID token")
	}
	return a.byCredentials(r, user, password)
}

// enter finishes a login whose proof has answered err.
func (a *Authenticator) enter(w http.ResponseWriter, r *http.Request, s site, l *login, err error) error {
	if err == nil {
		err = a.admit(r, l, nil)
	}
	if err == nil {
		err = a.openSession(w, r, s, l)
	}
	a.report(r, l, err)
	if err != nil && a.cfg.OnRefusal != nil {
		a.cfg.OnRefusal(r.Context(), err)
	}
	return err
}

func (a *Authenticator) openSession(w http.ResponseWriter, r *http.Request, s site, l *login) error {
	if l.line != "" { // with or without rules: only its row ends a line on all nodes
		if err := a.recordLine(r.Context(), l, func(*meta.View) bool { return true }, true); err != nil {
			return err
		}
		if l.Secret == "" {
			return ErrWrongLogin // the line was revoked this very moment
		}
	}
	value := base64.RawURLEncoding.EncodeToString([]byte(l.Subject)) + "." + rand.Text()
	sum, expires := sha256.Sum256([]byte(value)), l.Time+int64(a.cfg.SessionLifetime)
	row := &metav1.Session{Sha256: sum[:], TokensUntil: l.TokensUntil, Expires: min(expires, cmp.Or(l.TokensUntil, expires))}
	if err := a.proposeAs(r.Context(), l.Identity, &metav1.Command{Kind: &metav1.Command_OpenSession{OpenSession: &metav1.OpenSession{Session: row}}}); err != nil {
		return err
	}
	if err := a.endSession(r); err != nil { // the one that this browser had
		a.cfg.Log.DebugContext(r.Context(), "a session that was replaced lasts until it expires", "error", err)
	}
	s.set(w, sessionCookie, value, 0)
	return nil
}

// ErrNotTold is in the chain of a logout that holds in this browser alone: a copy of the cookie may still count.
var ErrNotTold = errors.New("the logout could not be recorded in the cluster")

// LogOut removes the browser's cookie, and ends its session on every node. After any error but ErrNotTold it has done neither.
func (a *Authenticator) LogOut(w http.ResponseWriter, r *http.Request) error {
	s, err := a.siteOf(r)
	if err != nil {
		return err
	}
	s.remove(w, sessionCookie)
	if err := a.endSession(r); err != nil {
		return fmt.Errorf("%w: %w", ErrNotTold, err)
	}
	return nil
}

// endSession is the node's act under the user's name: a login that does not count just now may count again.
func (a *Authenticator) endSession(r *http.Request) error {
	c, ok := a.cookieOf(r)
	if !ok {
		return nil
	}
	voucher := policy.Identity{Address: a.cfg.ClientAddress(r)}
	err := a.cfg.Ledger.View(r.Context(), meta.Read{}, func(v *meta.View) error {
		row, err := c.row(v)
		voucher.Name, voucher.Method = nameOf(c.subject, v.Access().Rules()), row.GetMethod()
		return err
	})
	switch {
	case meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED:
		return nil
	case err != nil:
		return err
	}
	return a.proposeAs(r.Context(), voucher, &metav1.Command{Kind: &metav1.Command_EndSession{EndSession: &metav1.EndSession{Subject: c.subject, Id: meta.SecretID(c.sum)}}})
}
