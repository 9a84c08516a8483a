package auth

import (
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ChallengeError is a refusal with what the client needs in order to log in.
type ChallengeError struct {
	refusal    *meta.Error
	challenges []string
}

func (e *ChallengeError) Error() string { return e.refusal.Error() }

// Unwrap answers the *meta.Error of KIND_UNAUTHENTICATED.
func (e *ChallengeError) Unwrap() error { return e.refusal }

// Challenge answers the values of WWW-Authenticate (RFC 9110, section 11.6.1), one for each header line.
func (e *ChallengeError) Challenge() []string { return e.challenges }

// required begins each refusal of KIND_UNAUTHENTICATED.
const required = "authentication required: "

// Reason is the text of a refusal for somebody who is logging in already, and needs not be told to.
func Reason(err error) string { return strings.TrimPrefix(err.Error(), required) }

func unauthenticated(format string, args ...any) error {
	return meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_UNSPECIFIED, required+format, args...)
}

// ErrWrongLogin is the refusal of a wrong password or secret, and of a name that does not exist (AUTH-2).
var ErrWrongLogin = unauthenticated("user or password is wrong")

// Challenge makes a *ChallengeError of a refusal of KIND_UNAUTHENTICATED, whoever found it, and answers any other error as
// it is. With rules it offers Bearer alone: beside Basic, most clients would not pull anonymously.
func (a *Authenticator) Challenge(r *http.Request, err error, asked ...policy.Access) error {
	var refusal *meta.Error
	if !errors.As(err, &refusal) || refusal.Kind != metav1.Kind_KIND_UNAUTHENTICATED {
		return err
	}
	realm, audience := a.realm(r), service
	if server := a.cfg.Elsewhere.TokenServer; server != nil {
		realm, audience = server.Challenge(r)
	} else if realm == "" || !a.hasRules() {
		return &ChallengeError{refusal, []string{a.challenge}}
	}
	challenge := "Bearer realm=" + quoted(realm) + ",service=" + quoted(audience)
	if len(asked) > 0 {
		challenge += ",scope=" + quoted(formatScopes(a.needed(r, asked)))
	}
	// Without an error containerd would send the same token again.
	if _, brought := bearerToken(r.Header); brought && refusal.Noun == metav1.Noun_NOUN_POLICY {
		challenge += `,error="insufficient_scope"`
	} else if brought {
		challenge += `,error="invalid_token"`
	}
	return &ChallengeError{refusal, []string{challenge}}
}

func (a *Authenticator) hasRules() (has bool) {
	if a.cfg.Ledger != nil {
		_ = a.local(func(v *meta.View) error { // without a state Basic is offered, which is always accepted
			has = !v.Access().Rules().OnlyInitial()
			return nil
		})
	}
	return has
}

// needed are the scopes that a client should ask for: a push also looks what is there, and a mount reads its source.
func (a *Authenticator) needed(r *http.Request, asked []policy.Access) (scopes []policy.Access) {
	for _, access := range asked {
		if access.Verb == policy.Push {
			scopes = append(scopes, policy.Access{Repository: access.Repository, Verb: policy.Pull})
		}
		scopes = append(scopes, access)
	}
	query, anywhere := r.URL.Query(), a.cfg.Elsewhere.TokenServer == nil // no other server knows mountScope
	if from := query.Get("from"); query.Has("mount") && (from == "" && anywhere || meta.ParseRepository(from) == nil) && from != asked[0].Repository {
		scopes = append(scopes, policy.Access{Repository: from, Verb: policy.Pull})
	}
	return scopes
}

// realm is the absolute URL of the token endpoint; empty where none is known that keeps passwords off the network (AUTH-7).
func (a *Authenticator) realm(r *http.Request) string {
	u := &url.URL{Scheme: "https", Host: r.Host, Path: TokenPath}
	if host, err := url.Parse(a.cfg.Host); err == nil && host.Host != "" {
		u.Scheme, u.Host = host.Scheme, host.Host
	} else if r.TLS == nil {
		if Forwarded(r.Header) {
			return ""
		}
		u.Scheme = "http"
	}
	address, _ := netip.ParseAddr(u.Hostname())
	if u.Host == "" || u.Scheme != "https" && u.Hostname() != "localhost" && !address.IsLoopback() {
		return ""
	}
	return u.String()
}

// Forwarded says whether an HTTP proxy has passed a request on. Its peer and its Host are then not the client's.
func Forwarded(h http.Header) bool {
	return h["X-Forwarded-For"] != nil || h["X-Forwarded-Proto"] != nil || h["X-Real-Ip"] != nil || h["Forwarded"] != nil
}

// basicChallenge is RFC 7617, section 2.
func basicChallenge(realm string) string { return "Basic realm=" + quoted(realm) }

// quoted makes a quoted-string (RFC 9110, section 5.6.4).
func quoted(s string) string {
	return `"` + strings.ReplaceAll(strings.ReplaceAll(s, `\`, `\\`), `"`, `\"`) + `"`
}
