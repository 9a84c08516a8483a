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

// No node remembers a browser that went to an issuer, so it may come back to any. Its cookie has the seed of state, nonce and
// verifier, which ties the answer to the browser that asked (AUTH-15).

const (
	// CallbackPath is followed by the name of a Provider: that is where it sends browsers back to. With an address for each, no
	// issuer can have another's code sent to itself (RFC 9700, section 4.4.2).
	CallbackPath = ConsolePath + "login/callback/"

	tripCookie = "pontoon-login"
	// tripTime is how long somebody may take at their issuer.
	tripTime = 15 * time.Minute
	// maxNext bounds the page to go on with, in bytes once it is escaped: browsers drop a cookie of more than 4096.
	maxNext = 3000
)

// CodeFlow logs browsers in at the Providers, by the authorization code flow with PKCE. It bounds the time of each call.
type CodeFlow interface {
	// Begin answers the URL to send a browser to.
	Begin(ctx context.Context, t Trip) (string, error)
	// Redeem trades the code that the browser came back with for an ID token, which it does not prove.
	Redeem(ctx context.Context, t Trip, code string) (string, error)
}

// Trip is one login of a browser at a Provider.
type Trip struct {
	// Provider is its name, and Redirect the URL that it sends the browser back to.
	Provider, Redirect     string
	State, Nonce, Verifier string
}

func (s site) trip(provider, seed string) Trip {
	derive := func(purpose string) string {
		sum := sha256.Sum256([]byte(purpose + " " + provider + " " + seed))
		return base64.RawURLEncoding.EncodeToString(sum[:])
	}
	return Trip{provider, s.JoinPath(CallbackPath, provider).String(), derive("state"), derive("nonce"), derive("verifier")}
}

// Doors are the ways in that a login page can offer. A personal token is taken in any case.
type Doors struct {
	// Password says that there is an htpasswd file or a directory.
	Password bool
	// Providers are the names of the issuers that know people.
	Providers []string
}

// Doors answers how this node lets people in.
func (a *Authenticator) Doors() Doors {
	d := Doors{Password: a.cfg.Path != "" || a.cfg.Elsewhere.Directory != nil}
	if a.cfg.Elsewhere.CodeFlow != nil {
		for _, p := range a.providers() {
			d.Providers = append(d.Providers, p.Name)
		}
	}
	return d
}

func (a *Authenticator) entranceBy(r *http.Request, provider string) (site, error) {
	s, err := a.entrance(r)
	if names := a.Doors().Providers; err == nil && !slices.Contains(names, provider) {
		return s, badRequest("provider: got %.40q, expected one of %q", provider, names)
	}
	return s, err
}

// Depart answers the URL at which the browser of r logs in at a provider, and sets the cookie that Return needs. next is handed
// back by Return. It refuses as KIND_UNAVAILABLE where the issuer does not answer.
func (a *Authenticator) Depart(w http.ResponseWriter, r *http.Request, provider, next string) (string, error) {
	s, err := a.entranceBy(r, provider)
	if err != nil {
		return "", err
	}
	seed := rand.Text()
	to, err := a.cfg.Elsewhere.CodeFlow.Begin(r.Context(), s.trip(provider, seed))
	if err != nil {
		return "", refusalOf(err)
	}
	if len(url.QueryEscape(next)) > maxNext {
		next = ""
	}
	s.set(w, tripCookie, url.Values{"seed": {seed}, "next": {next}}.Encode(), tripTime)
	return to, nil
}

// Return takes a browser that a provider has sent back, and sets the cookie of a new session. It refuses as LogIn does. Also then,
// next is what the browser says it was given by Depart: check it before sending anybody there.
func (a *Authenticator) Return(w http.ResponseWriter, r *http.Request, provider string) (next string, _ error) {
	s, err := a.entranceBy(r, provider)
	if err != nil {
		return "", err
	}
	kept, _ := url.ParseQuery(s.read(r, tripCookie)) // what cannot be read has no seed
	trip := s.trip(provider, kept.Get("seed"))
	if kept.Get("seed") == "" || !same(r.URL.Query().Get("state"), trip.State) { // the cookie stays: any link may lead here
		return "", unauthenticated("this login was started in another browser or at another address, was replaced by a newer one, or took more than %.0f minutes: log in again", tripTime.Minutes())
	}
	s.remove(w, tripCookie)
	l, err := a.byCode(r, trip)
	a.counted(resultOf(err))
	return kept.Get("next"), a.enter(w, r, s, l, err)
}

func same(a, b string) bool {
	return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1
}

// byCode finds out whom an issuer has sent back, and tells the ledger what it says of them now.
func (a *Authenticator) byCode(r *http.Request, trip Trip) (*login, error) {
	token, err := a.redeem(r, trip)
	if err != nil {
		return claimed(policy.MethodOIDC), err
	}
	subject, account := policy.KindUser+token.Person.Name, accountOf(token.Issuer, *token.Person)
	l := &login{Identity: policy.Identity{
		Name: subject, Subject: subject, Method: policy.MethodOIDC, Source: token.Issuer, TokensUntil: time.Now().Add(token.Lifetime).UnixNano(),
	}}
	if err := cmp.Or(a.acceptable(token.Person.Name, account), a.follow(account, token.FormerIDs)); err != nil {
		return l, err
	}
	l.person = account.GetId()
	voucher := policy.Identity{Name: l.Name, Method: l.Method, Address: a.cfg.ClientAddress(r)} // the node's act, under their name
	return l, a.proposeAs(r.Context(), voucher, &metav1.Command{Kind: &metav1.Command_NoteAccount{NoteAccount: &metav1.NoteAccount{Subject: subject, Account: account}}})
}

// redeem answers the proven ID token of a person, which was made for this trip.
func (a *Authenticator) redeem(r *http.Request, trip Trip) (*IDToken, error) {
	answer := r.URL.Query()
	if answer.Get("code") == "" {
		return nil, unauthenticated("%s refused the login: %.40q %.300q", trip.Provider, answer.Get("error"), answer.Get("error_description"))
	}
	raw, err := a.cfg.Elsewhere.CodeFlow.Redeem(r.Context(), trip, answer.Get("code"))
	if err != nil {
		return nil, refusalOf(err)
	}
	token, err := a.cfg.Elsewhere.Issuers.Verify(r.Context(), raw)
	if err != nil {
		return nil, refusalOf(err)
	}
	if nonce := token.Claims["nonce"]; token.Person == nil || token.Issuer != trip.Provider || len(nonce) != 1 || !same(nonce[0], trip.Nonce) {
		return nil, unauthenticated("the ID token belongs to another login: its issuer, audience or nonce differs")
	}
	return token, nil
}
