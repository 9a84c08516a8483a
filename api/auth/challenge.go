package auth

import (
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ChallengeError is an authentication error with the challenge that tells the client how to log in.
type ChallengeError struct {
	err        *meta.Error
	challenges []string
}

func (e *ChallengeError) Error() string { return e.err.Error() }

// Unwrap returns the *meta.Error of KIND_UNAUTHENTICATED.
func (e *ChallengeError) Unwrap() error { return e.err }

// Challenge returns the WWW-Authenticate values, one for each header line (RFC 9110, section 11.6.1).
func (e *ChallengeError) Challenge() []string { return e.challenges }

// unauthenticatedPrefix starts the message of every KIND_UNAUTHENTICATED error.
const unauthenticatedPrefix = "authentication required: "

// Reason returns the error's text without the prefix "authentication required", for a user who is already logging in.
func Reason(err error) string {
	if name, reason := field.Split(err); name == "" && reason != err.Error() {
		return reason
	}
	// The rejection of a command has no details if it comes from an earlier release, or has a released command version.
	return strings.TrimPrefix(err.Error(), unauthenticatedPrefix)
}

func unauthenticated(format string, args ...any) error {
	reason := field.Prefixf("", unauthenticatedPrefix, format, args...)
	return meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_UNSPECIFIED, "%w", reason)
}

// ErrWrongLogin is the error for a wrong password or secret. An unknown user gets the same error (AUTH-2).
var ErrWrongLogin = unauthenticated("user or password is wrong")

// Challenge wraps any KIND_UNAUTHENTICATED error in a *ChallengeError, and returns other errors unchanged. If there are
// access rules, it offers only Bearer, because most clients do not pull anonymously when Basic is also offered.
// A client that sent a token is also offered Bearer, because it would not change its scheme.
func (a *Authenticator) Challenge(r *http.Request, err error, required ...policy.Access) error {
	var metaErr *meta.Error
	if !errors.As(err, &metaErr) || metaErr.Kind != metav1.Kind_KIND_UNAUTHENTICATED {
		return err
	}
	_, hasToken := bearerToken(r.Header)
	renewsToken := hasToken && a.cfg.Ledger != nil
	realm, audience := a.realm(r), service
	if server := a.cfg.Elsewhere.TokenServer; server != nil {
		realm, audience = server.Challenge(r)
	} else if realm == "" || (!renewsToken && !a.hasRules()) {
		return &ChallengeError{metaErr, []string{a.challenge}}
	}
	challenge := "Bearer realm=" + quoted(realm) + ",service=" + quoted(audience)
	if len(required) > 0 {
		challenge += ",scope=" + quoted(formatScopes(a.neededScopes(r, required)))
	}
	// Without an error parameter, containerd would resend the same token.
	if hasToken && metaErr.Noun == metav1.Noun_NOUN_POLICY {
		challenge += `,error="insufficient_scope"`
	} else if hasToken {
		challenge += `,error="invalid_token"`
	}
	return &ChallengeError{metaErr, []string{challenge}}
}

func (a *Authenticator) hasRules() (has bool) {
	if a.cfg.Ledger != nil {
		_ = a.viewLocal(func(v *meta.View) error { // on error, offer Basic, which is always accepted
			has = !v.Access().Rules().OnlyInitial()
			return nil
		})
	}
	return has
}

// neededScopes returns the scopes that a client should request. A push also checks for existing content, and a mount
// reads its source.
func (a *Authenticator) neededScopes(r *http.Request, required []policy.Access) (scopes []policy.Access) {
	for _, access := range required {
		if access.Verb == policy.Push {
			scopes = append(scopes, policy.Access{Repository: access.Repository, Verb: policy.Pull})
		}
		scopes = append(scopes, access)
	}
	query, supportsMountScope := r.URL.Query(), a.cfg.Elsewhere.TokenServer == nil // external token servers do not support mountScope
	from := query.Get("from")
	mounts := query.Has("mount") && ((from == "" && supportsMountScope) || meta.ParseRepository(from) == nil)
	if mounts && from != required[0].Repository {
		scopes = append(scopes, policy.Access{Repository: from, Verb: policy.Pull})
	}
	return scopes
}

// realm returns the token endpoint's absolute URL, or "" if no URL is known that protects passwords in transit (AUTH-7).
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
	if u.Host == "" || (u.Scheme != "https" && u.Hostname() != "localhost" && !address.IsLoopback()) {
		return ""
	}
	return u.String()
}

// Forwarded reports whether a request came through an HTTP proxy. If so, its peer address and Host may not be the
// client's.
func Forwarded(h http.Header) bool {
	return h["X-Forwarded-For"] != nil || h["X-Forwarded-Proto"] != nil || h["X-Real-Ip"] != nil || h["Forwarded"] != nil
}

// basicChallenge formats a Basic challenge (RFC 7617, section 2).
func basicChallenge(realm string) string { return "Basic realm=" + quoted(realm) }

// quoted formats s as a quoted-string (RFC 9110, section 5.6.4).
func quoted(s string) string {
	return `"` + strings.ReplaceAll(strings.ReplaceAll(s, `\`, `\\`), `"`, `\"`) + `"`
}
