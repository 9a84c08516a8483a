package auth

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Elsewhere configures the external identity providers. Each provider may be nil, and must be safe for concurrent use.
//
// Their errors are shown to unauthenticated clients, so they must not contain credentials or addresses. An error that
// wraps ErrUnavailable means that the provider could not decide. Any other error rejects the login.
type Elsewhere struct {
	Issuers     Issuers
	Directory   Directory
	TokenServer TokenServer
	// CodeFlow is used only together with Issuers.
	CodeFlow CodeFlow
	// Recheck is how often the Directory's accounts are looked up again (auth.ldap.recheck). The default is 10 minutes.
	Recheck time.Duration
	// MaxFailures is how many binds of one directory entry may fail in a row, across the cluster (auth.ldap.maxfailures).
	// 0 means no limit.
	MaxFailures int
	// FailureWindow is how long after the last failed bind the count resets (auth.ldap.failurewindow). Required with MaxFailures.
	FailureWindow time.Duration
}

var (
	// ErrUnavailable means that an OIDC issuer or the LDAP directory gave no trustworthy response.
	ErrUnavailable = errors.New("is unavailable")
	// ErrAbsent means that the LDAP directory is verifiably working, and that it has no such user or the user may not log
	// in.
	ErrAbsent = errors.New("is not in the directory")
	// ErrLocked wraps ErrAbsent. It means that the directory has the entry, and marks it as locked, disabled or expired.
	ErrLocked = fmt.Errorf("%w, except as a locked or expired account", ErrAbsent)
)

// NotAdmittedError means that a person's ID token is valid, but that people.allow of its issuer does not admit the person.
type NotAdmittedError struct {
	// Issuer is the name of the entry in auth.oidc.
	Issuer string
	// IDs holds Person.ID, and its values under the issuer's former URLs.
	IDs     []string
	Message string
}

func (e *NotAdmittedError) Error() string { return e.Message }

// Person is a user as described by an OIDC issuer or the LDAP directory.
type Person struct {
	// Name is the provider's spelling, not the one typed. ID survives renames and is never reused, unless it starts with
	// ByDN.
	Name, ID string
	Groups   []string
}

// ByDN is the ID prefix for an LDAP entry that has no unique ID other than its DN.
const ByDN = meta.DNPrefix

// Directory is an LDAP server. Implementations limit the duration of each call.
type Directory interface {
	// Login verifies a password.
	Login(ctx context.Context, username, password string) (Person, error)
	// Lookup finds a Person by name. Only ErrAbsent means that the person does not exist; other errors are inconclusive.
	Lookup(ctx context.Context, name string) (Person, error)
}

// lookupID is like Directory.Lookup, but finds a Person by ID. The Directory needs the optional method LookupID.
func (e Elsewhere) lookupID(ctx context.Context, id string) (Person, error) {
	d, ok := e.Directory.(interface {
		LookupID(ctx context.Context, id string) (Person, error)
	})
	if !ok {
		return Person{}, fmt.Errorf("the search by ID %w", ErrUnavailable)
	}
	return d.LookupID(ctx, id)
}

// Issuers is the set of OIDC issuers in auth.oidc.
type Issuers interface {
	// Verify checks the signature, issuer, audience and validity period of an ID token. It limits its own wait for keys.
	Verify(ctx context.Context, token string) (*IDToken, error)
	// CheckTrust rejects a trust mapping whose issuer is not configured for workloads, or that an outsider's token could
	// match. It performs no I/O. The claim values are patterns, as for policy.MatchesClaims.
	CheckTrust(issuer string, claims map[string][]string) error
	// Providers returns the issuers that people can log in with. The caller must not modify the result.
	Providers() []Provider
}

// Userinfo is optionally implemented by Issuers and a CodeFlow that can read a person's claims from the issuer's userinfo
// endpoint.
type Userinfo interface {
	// RedeemTokens is like CodeFlow.Redeem, and also returns the access token.
	RedeemTokens(ctx context.Context, t Trip, code string) (idToken, accessToken string, err error)
	// VerifyLogin is like Issuers.Verify, and uses accessToken, unless it is empty, to read claims that idToken lacks.
	VerifyLogin(ctx context.Context, idToken, accessToken string) (*IDToken, error)
}

func (e Elsewhere) redeem(ctx context.Context, t Trip, code string) (idToken, accessToken string, err error) {
	if u, ok := e.CodeFlow.(Userinfo); ok {
		return u.RedeemTokens(ctx, t, code)
	}
	idToken, err = e.CodeFlow.Redeem(ctx, t, code)
	return idToken, "", err
}

func (e Elsewhere) verify(ctx context.Context, idToken, accessToken string) (*IDToken, error) {
	if u, ok := e.Issuers.(Userinfo); ok && accessToken != "" {
		return u.VerifyLogin(ctx, idToken, accessToken)
	}
	return e.Issuers.Verify(ctx, idToken)
}

// IDToken is the content of a verified ID token.
type IDToken struct {
	// Issuer is the name of the entry in auth.oidc.
	Issuer  string
	Expires time.Time
	// Claims holds the claims as text, with one value for each element of a list. Nested names are joined by a slash.
	Claims map[string][]string
	// Person is nil for a workload.
	Person *Person
	// FormerIDs holds the values that Person.ID had under the issuer's former URLs.
	FormerIDs []string
	// Lifetime is the maximum lifetime of a secret that the token is exchanged for.
	Lifetime time.Duration
}

// Provider holds what a client needs to obtain a person's ID token. It is public information.
type Provider struct {
	Name     string `json:"name"`
	Issuer   string `json:"issuer"`
	ClientID string `json:"client_id"`
	// ClientSecret is set for issuers that require a secret even from public clients.
	ClientSecret string   `json:"client_secret,omitempty"`
	Scopes       []string `json:"scopes"`
	// Claims lists the claims that the registry expects. If the ID token lacks one, the client also sends its access token.
	Claims []string `json:"claims,omitempty"`
	// GroupPrefix is put before the names of the issuer's groups.
	GroupPrefix string `json:"-"`
	// SuffixesNames is true if user names have the form VALUE@Name, and false if they are e-mail addresses.
	SuffixesNames bool `json:"-"`
}

// TokenServer is the external token server configured in auth.token.
type TokenServer interface {
	// Verify verifies everything about a token except its expiry. It is called for every request.
	Verify(token string) (*ForeignToken, error)
	// Challenge returns where the client of r should fetch a token.
	Challenge(r *http.Request) (realm, service string)
	// Repositories returns the repository patterns for which its tokens are valid. The caller must not modify the result.
	Repositories() []string
}

// ForeignToken is the content of a verified token from a TokenServer. It must not be modified.
type ForeignToken struct {
	// Subject is empty for an anonymous client.
	Subject string
	Expires time.Time
	// Access is the token's "access" claim.
	Access []Resource
}

// Resource is one entry of a token's "access" claim.
type Resource struct {
	Type    string   `json:"type"`
	Name    string   `json:"name"`
	Actions []string `json:"actions"`
}

// providerError converts an identity provider's error to KIND_UNAVAILABLE or KIND_UNAUTHENTICATED.
func providerError(err error) error {
	if errors.Is(err, ErrUnavailable) {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_UNSPECIFIED, "%v", err)
	}
	return unauthenticated("%v", err)
}
