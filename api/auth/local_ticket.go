package auth

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// codeCookie holds the ticket of a console login between the password and the code.
	codeCookie  = "pontoon-code"
	codePurpose = "login that awaits a code"
	codeTimeout = 5 * time.Minute
)

// ErrLoginExpired means that the second step of a login or enrollment is too late, or has no valid first step.
var ErrLoginExpired = unauthenticated("this step has expired: start again with your password")

// loginTicket records a verified password between two requests. The client holds it in encrypted form, so that any node can
// serve the second request. It ends with the user's generation.
type loginTicket struct {
	Subject    string
	Generation uint64
	Expires    time.Time
	// Secret and URL are those of an Enrollment.
	Secret, URL string
}

func newLoginTicket(l *login, lifetime time.Duration) loginTicket {
	return loginTicket{Subject: l.Subject, Generation: l.Issued, Expires: time.Now().Add(lifetime)}
}

func (a *Authenticator) sealTicket(purpose string, t loginTicket) (string, error) {
	cluster, err := a.clusterID() // several clusters may have the same secret
	if err != nil {
		return "", err
	}
	plain, err := json.Marshal(t)
	if err != nil {
		return "", fmt.Errorf("encode a %s: %w", purpose, err)
	}
	sealed, err := a.cfg.Sealer.Seal(purpose+cluster, plain)
	return base64.RawURLEncoding.EncodeToString(sealed), err
}

// openTicket returns a ticket and its login, which has passed checkFirstFactor.
func (a *Authenticator) openTicket(r *http.Request, purpose, text string) (l *login, t loginTicket, err error) {
	if err := a.checkSelfService(r); err != nil {
		return nil, t, err
	}
	cluster, err := a.clusterID()
	if err != nil {
		return nil, t, err
	}
	sealed, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil {
		return nil, t, ErrLoginExpired
	}
	plain, _, err := a.cfg.Sealer.Unseal(purpose+cluster, sealed)
	if err != nil || json.Unmarshal(plain, &t) != nil || !time.Now().Before(t.Expires) {
		return nil, t, ErrLoginExpired
	}
	l = &login{Identity: policy.Identity{Subject: t.Subject, Method: policy.MethodLocal, Issued: t.Generation}}
	err = a.checkFirstFactor(r, l)
	if meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED {
		return nil, t, ErrLoginExpired
	}
	return l, t, err
}

// askForCode continues a console login with a local password. If the user has a second factor, it sets the cookie for
// LogInWithCode and returns ErrCodeRequired.
func (a *Authenticator) askForCode(w http.ResponseWriter, r *http.Request, s site, l *login) error {
	if err := a.checkFirstFactor(r, l); err != nil || l.user.GetTotp() == nil {
		return err
	}
	ticket, err := a.sealTicket(codePurpose, newLoginTicket(l, codeTimeout))
	if err != nil {
		return err
	}
	s.set(w, codeCookie, ticket, codeTimeout)
	return ErrCodeRequired
}

// LogInWithCode finishes a login for which LogIn returned ErrCodeRequired. code is a TOTP code or a recovery code.
func (a *Authenticator) LogInWithCode(w http.ResponseWriter, r *http.Request, code string) error {
	s, err := a.loginSite(r)
	if err != nil {
		return err
	}
	l, _, err := a.openTicket(r, codePurpose, s.read(r, codeCookie))
	if err == nil {
		err = a.checkSecondFactor(r.Context(), l, code)
	}
	if err := a.finishLogin(w, r, s, l, err); err != nil {
		return err
	}
	s.remove(w, codeCookie)
	return nil
}
