package auth

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// LoginPath is the endpoint at which an ID token is exchanged for a secret. Each token can be exchanged only once.
//
//	GET     responds with Providers
//	POST    takes a form with id_token, and optionally username (the robot), expires_in (seconds), description and
//	        access_token (for the issuer's userinfo endpoint); responds with a Session. A local user sends username,
//	        password and code instead of the tokens
//	DELETE  revokes the secret that is sent as Basic credentials
const LoginPath = "/auth/login"

// Providers is the response to a GET of LoginPath.
type Providers struct {
	Providers []Provider `json:"providers"`
	// Local is true if any local user can log in with a password.
	Local bool `json:"local,omitempty"`
}

// Session holds the credentials for docker login that an ID token was exchanged for: a robot secret or a personal token.
type Session struct {
	Username  string    `json:"username"`
	Password  string    `json:"password"`
	Subject   string    `json:"subject"`
	ExpiresAt time.Time `json:"expires_at"`
}

// maxExpiry caps an expiry in Unix seconds, so that it fits an int64 in nanoseconds.
const maxExpiry = 1 << 33

func (a *Authenticator) serveLogin(r *http.Request) (any, error) {
	switch r.Method {
	case http.MethodGet:
		return Providers{append([]Provider{}, a.providers()...), len(a.localSchemes()) > 0 && !a.localDisabled()}, nil
	case http.MethodDelete:
		return struct{}{}, a.revokeExchangedSecret(r)
	case http.MethodPost:
		return a.handleExchange(r)
	}
	return nil, meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_UNSPECIFIED, "method: expected GET, POST or DELETE")
}

func (a *Authenticator) handleExchange(r *http.Request) (s *Session, err error) {
	if r.ParseForm() != nil || (r.PostForm.Get("id_token") == "" && !r.PostForm.Has("password")) {
		return nil, badRequest("expected a form of at most %d bytes with id_token or password, "+
			"of the type application/x-www-form-urlencoded", maxForm)
	}
	token, description := trimSecret(r.PostForm.Get("id_token")), r.PostForm.Get("description")
	seconds, err := strconv.ParseUint(cmp.Or(r.PostForm.Get("expires_in"), "0"), 10, 32)
	if err != nil || policy.CheckDescription(description) != nil {
		return nil, badRequest("expected seconds as expires_in, and one short line as description")
	}
	if r.PostForm.Get("id_token") == "" {
		return a.exchangePassword(r, time.Duration(seconds)*time.Second, description)
	}
	l, err := a.byIDToken(r, r.PostForm.Get("username"), token, r.PostForm.Get("access_token"))
	if err == nil && a.cfg.Standby {
		s, err = a.standbySession(r, l, token)
	} else if err == nil {
		lifetime := min(cmp.Or(time.Duration(seconds)*time.Second, l.idToken.Lifetime), l.idToken.Lifetime)
		s, err = a.exchangeToken(r, l, &metav1.TradeToken{
			TokenSha256: hashClaims(token), TokenExpires: min(l.idToken.Expires.Unix(), maxExpiry) * int64(time.Second),
			Secret: &metav1.Secret{Description: description, Expires: time.Now().Add(lifetime).UnixNano()},
		})
	}
	a.reportLogin(r, l, err)
	return s, err
}

// standbySession returns a workload's own ID token as its password, because a standby cannot store a secret.
func (a *Authenticator) standbySession(r *http.Request, l *login, token string) (*Session, error) {
	if l.idToken.Person != nil {
		return nil, meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_FREEZE, "this read-only standby site cannot issue personal "+
			"tokens: log in at the primary site, whose tokens work here too, or try again after the failover")
	}
	if err := a.authorizeLogin(r, l, nil); err != nil {
		return nil, err
	}
	_, name, _ := strings.Cut(l.Subject, ":")
	return &Session{name, token, l.Subject, time.Unix(min(l.idToken.Expires.Unix(), maxExpiry), 0).UTC()}, nil
}

// hashClaims returns the hash by which a second exchange of a verified token is detected. It covers only the decoded
// payload, because the signature and the base64 encoding are malleable.
func hashClaims(token string) []byte {
	_, rest, _ := strings.Cut(token, ".")
	payload, _, _ := strings.Cut(rest, ".")
	raw, _ := base64.RawURLEncoding.DecodeString(strings.TrimRight(payload, "="))
	sum := sha256.Sum256(raw)
	return sum[:]
}

// exchangeToken resolves the subject of a verified ID token and issues a secret for it.
func (a *Authenticator) exchangeToken(r *http.Request, l *login, c *metav1.TradeToken) (_ *Session, err error) {
	token := l.idToken
	if token.Person != nil {
		l.Subject, l.Method, c.Account = policy.KindUser+token.Person.Name, policy.MethodOIDC, accountOf(token.Issuer, *token.Person)
		l.Name, err = l.Subject, cmp.Or(a.checkAccount(token.Person.Name, c.GetAccount()), a.keepFormerID(c.GetAccount(), token.FormerIDs))
	} else {
		err = a.authorizeLogin(r, l, nil)
		c.Secret.Trust, c.Secret.Description = l.Trust, fmt.Sprintf("%.250s", token.Issuer+" "+strconv.QuoteToASCII(token.subject()))
	}
	var random [32]byte
	_, _ = rand.Read(random[:]) // never fails
	secret, sum := policy.NewSecret(l.Subject, random)
	c.Subject, c.Secret.Sha256 = l.Subject, sum[:]
	if err == nil {
		// The actor has no Subject: the node issues the secret on its own authority, and events show the user's name.
		actor := policy.Identity{Name: l.Name, Method: l.Method, Address: a.cfg.ClientAddress(r)}
		err = a.proposeAs(r.Context(), actor, &metav1.Command{Kind: &metav1.Command_TradeToken{TradeToken: c}})
	}
	if token.Person != nil {
		a.countLogin(resultOf(err))
		if err == nil && a.cfg.OnIdentity != nil {
			a.cfg.OnIdentity(r.Context(), l.Identity)
		}
	}
	if err != nil {
		return nil, err
	}
	_, name, _ := strings.Cut(l.Subject, ":")
	return &Session{name, secret, l.Subject, time.Unix(0, c.GetSecret().GetExpires()).UTC().Truncate(time.Second)}, nil
}

// revokeExchangedSecret revokes the presented secret, but only if it came from an exchange. A job that logs out must not
// revoke a secret that others share.
func (a *Authenticator) revokeExchangedSecret(r *http.Request) error {
	user, password, _ := basicCredentials(r.Header.Values("Authorization")) // malformed credentials yield no secret
	l := bySecret(user, password)
	if l != nil {
		err := a.authorizeLogin(r, l, nil)
		a.reportLogin(r, l, err)
		if err != nil {
			return err
		}
	}
	if l == nil || !l.row.GetTraded() {
		return badRequest("expected Basic authentication with a secret that was exchanged for an ID token")
	}
	revoke := &metav1.RevokeSecret{Subject: l.Subject, Id: l.Secret}
	return a.proposeAs(r.Context(), l.Identity, &metav1.Command{Kind: &metav1.Command_RevokeSecret{RevokeSecret: revoke}})
}
