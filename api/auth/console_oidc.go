package auth

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Nodes keep no state during an OIDC login, so the browser may return to any node. A cookie holds the seed for the state,
// nonce and PKCE verifier, which ties the callback to the browser that started the login (AUTH-15).

const (
	// CallbackPath is the prefix of each Provider's redirect URI, which ends with its name. Separate URIs prevent mix-up
	// attacks, in which one issuer obtains another's code (RFC 9700, section 4.4.2).
	CallbackPath = ConsolePath + "login/callback/"

	loginCookie = "pontoon-login"
	// loginTimeout is how long a user may take to log in at the issuer.
	loginTimeout = 15 * time.Minute
	// maxNext limits the escaped URL to continue with, in bytes. Browsers drop cookies larger than 4096 bytes.
	maxNext = 3000
)

// CodeFlow implements the authorization code flow with PKCE for the Providers. Implementations limit the duration of each
// call.
type CodeFlow interface {
	// Begin returns the authorization URL to which the browser is redirected.
	Begin(ctx context.Context, t Trip) (string, error)
	// Redeem exchanges the callback's code for an ID token. It does not verify the token.
	Redeem(ctx context.Context, t Trip, code string) (string, error)
}

// Trip holds the parameters of one browser login at a Provider.
type Trip struct {
	// Provider is the provider's name, and Redirect is the callback URL.
	Provider, Redirect     string
	State, Nonce, Verifier string
}

func (s site) newTrip(provider, seed string) Trip {
	derive := func(purpose string) string {
		sum := sha256.Sum256([]byte(purpose + " " + provider + " " + seed))
		return base64.RawURLEncoding.EncodeToString(sum[:])
	}
	return Trip{provider, s.JoinPath(CallbackPath, provider).String(), derive("state"), derive("nonce"), derive("verifier")}
}

// Doors lists the login methods that the login page can offer. Personal tokens are always accepted.
type Doors struct {
	// Password is true if there is a local user with a password, an htpasswd file or an LDAP directory.
	Password bool
	// Providers holds the names of the OIDC issuers for people.
	Providers []string
}

// Doors returns this node's login methods.
func (a *Authenticator) Doors() Doors {
	d := Doors{Password: a.cfg.Path != "" || a.cfg.Elsewhere.Directory != nil || len(a.localSchemes()) > 0}
	if a.cfg.Elsewhere.CodeFlow != nil {
		for _, p := range a.providers() {
			d.Providers = append(d.Providers, p.Name)
		}
	}
	return d
}

func (a *Authenticator) providerLoginSite(r *http.Request, provider string) (site, error) {
	s, err := a.loginSite(r)
	if names := a.Doors().Providers; err == nil && !slices.Contains(names, provider) {
		return s, badRequest("provider: got %.40q, expected one of %q", provider, names)
	}
	return s, err
}

// Depart starts an OIDC login. It returns the provider's authorization URL and sets the cookie that Return needs. Return
// hands back next. The error is KIND_UNAVAILABLE if the issuer does not respond.
func (a *Authenticator) Depart(w http.ResponseWriter, r *http.Request, provider, next string) (string, error) {
	s, err := a.providerLoginSite(r, provider)
	if err != nil {
		return "", err
	}
	seed := rand.Text()
	authURL, err := a.cfg.Elsewhere.CodeFlow.Begin(r.Context(), s.newTrip(provider, seed))
	if err != nil {
		return "", providerError(err)
	}
	if len(url.QueryEscape(next)) > maxNext {
		next = ""
	}
	s.set(w, loginCookie, url.Values{"seed": {seed}, "next": {next}}.Encode(), loginTimeout)
	return authURL, nil
}

// Return handles a provider's callback and sets the cookie of a new session. It returns the same errors as LogIn. next is
// the value given to Depart, and may be set even on error. It comes from the browser, so validate it before redirecting.
func (a *Authenticator) Return(w http.ResponseWriter, r *http.Request, provider string) (next string, _ error) {
	s, err := a.providerLoginSite(r, provider)
	if err != nil {
		return "", err
	}
	cookie, _ := url.ParseQuery(s.read(r, loginCookie)) // a malformed cookie has no seed
	trip := s.newTrip(provider, cookie.Get("seed"))
	if cookie.Get("seed") == "" || !constantTimeEqual(r.URL.Query().Get("state"), trip.State) {
		// Keep the cookie, because any link can lead here.
		return "", unauthenticated("this login was started in another browser or at another address, "+
			"was replaced by a newer one, or took more than %.0f minutes: log in again", loginTimeout.Minutes())
	}
	s.remove(w, loginCookie)
	l, err := a.byCode(r, trip)
	a.countLogin(resultOf(err))
	return cookie.Get("next"), a.finishLogin(w, r, s, l, err)
}

func constantTimeEqual(a, b string) bool {
	return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1
}

// byCode authenticates a callback and records the account's current attributes.
func (a *Authenticator) byCode(r *http.Request, trip Trip) (*login, error) {
	token, err := a.redeem(r, trip)
	if err != nil {
		return unverifiedLogin(policy.MethodOIDC), err
	}
	subject, account := policy.KindUser+token.Person.Name, accountOf(token.Issuer, *token.Person)
	l := &login{Identity: policy.Identity{
		Name:        subject,
		Subject:     subject,
		Method:      policy.MethodOIDC,
		Source:      token.Issuer,
		TokensUntil: time.Now().Add(token.Lifetime).UnixNano(),
	}}
	if err := cmp.Or(a.checkAccount(token.Person.Name, account), a.keepFormerID(account, token.FormerIDs)); err != nil {
		return l, err
	}
	l.personID = account.GetId()
	actor := policy.Identity{Name: l.Name, Method: l.Method, Address: a.cfg.ClientAddress(r)} // the node acts, under the user's name
	note := &metav1.NoteAccount{Subject: subject, Account: account}
	return l, a.proposeAs(r.Context(), actor, noting(note))
}

// redeem returns the verified ID token of a person, and checks that it was issued for this login.
func (a *Authenticator) redeem(r *http.Request, trip Trip) (*IDToken, error) {
	query := r.URL.Query()
	if query.Get("code") == "" {
		return nil, unauthenticated("%s denied the login: %.40q %.300q", trip.Provider, query.Get("error"), query.Get("error_description"))
	}
	raw, accessToken, err := a.cfg.Elsewhere.redeem(r.Context(), trip, query.Get("code"))
	if err != nil {
		return nil, providerError(err)
	}
	token, err := a.cfg.Elsewhere.verify(r.Context(), raw, accessToken)
	if err != nil {
		a.suspendIfNotAdmitted(r.Context(), err)
		return nil, providerError(err)
	}
	nonce := token.Claims["nonce"]
	if token.Person == nil || token.Issuer != trip.Provider || len(nonce) != 1 || !constantTimeEqual(nonce[0], trip.Nonce) {
		return nil, unauthenticated("the ID token belongs to another login: its issuer, audience or nonce differs")
	}
	return token, nil
}
