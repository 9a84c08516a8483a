package auth

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Elsewhere are those whom this node believes who somebody is. Each may be nil, and must be safe for concurrent use.
//
// Their errors are shown to strangers, so they repeat no credential and name no address. One that wraps ErrUnavailable
// is no verdict; any other refuses the login.
type Elsewhere struct {
	Issuers     Issuers
	Directory   Directory
	TokenServer TokenServer
	// CodeFlow counts only with Issuers.
	CodeFlow CodeFlow
	// Recheck is how often the accounts of the Directory are looked up again (auth.ldap.recheck). Default 10 min.
	Recheck time.Duration
	// MaxFailures is how many binds of one directory entry may fail in a row, across the cluster (auth.ldap.maxfailures). 0: no limit.
	MaxFailures int
	// FailureWindow is how long after the last failed bind the count resets (auth.ldap.failurewindow). Required with MaxFailures.
	FailureWindow time.Duration
}

var (
	// ErrUnavailable says that an issuer or the directory gave no answer that can be believed.
	ErrUnavailable = errors.New("is unavailable")
	// ErrAbsent says that a directory which demonstrably works has nobody of a name who may log in.
	ErrAbsent = errors.New("is not in the directory")
)

// Person is somebody as an issuer or the directory knows them.
type Person struct {
	// Name is the source's spelling, never what was typed. ID stays when that changes, and is given to nobody else.
	Name, ID string
	Groups   []string
}

// ByDN begins the ID of an entry that has nothing better than its DN.
const ByDN = "dn:"

// Directory is an LDAP server. It bounds the time of each call.
type Directory interface {
	// Login proves a password.
	Login(ctx context.Context, typed, password string) (Person, error)
	// Lookup finds a Person by their Name. Any error but ErrAbsent says nothing about them.
	Lookup(ctx context.Context, name string) (Person, error)
}

// Issuers are those of auth.oidc.
type Issuers interface {
	// Verify proves the signature, issuer, audience and times of an ID token. It bounds its own wait for keys.
	Verify(ctx context.Context, token string) (*IDToken, error)
	// CheckTrust refuses a mapping whose issuer is not configured for workloads, or that a stranger's token could meet.
	// It is quick, and asks nobody. The values of claims are patterns, as for policy.MatchesClaims.
	CheckTrust(issuer string, claims map[string][]string) error
	// Providers are those at which people log in. The answer must not be changed.
	Providers() []Provider
}

// IDToken is what a proven token says.
type IDToken struct {
	// Issuer is the name of the entry in auth.oidc.
	Issuer  string
	Expires time.Time
	// Claims are as text, a list with each of its members. Names within an object are joined by a slash.
	Claims map[string][]string
	// Person is nil for a workload.
	Person *Person
	// FormerIDs are what Person.ID was before the issuer moved.
	FormerIDs []string
	// Lifetime is the longest of a secret that the token is traded for.
	Lifetime time.Duration
}

// Provider is what a client needs to get a person's ID token. Anybody may read it.
type Provider struct {
	Name     string `json:"name"`
	Issuer   string `json:"issuer"`
	ClientID string `json:"client_id"`
	// ClientSecret is what some issuers demand even of a public client.
	ClientSecret string   `json:"client_secret,omitempty"`
	Scopes       []string `json:"scopes"`
}

// TokenServer is the foreign one of auth.token.
type TokenServer interface {
	// Verify proves a token but for its expiry. It is called for each request.
	Verify(token string) (*ForeignToken, error)
	// Challenge says where the client of r fetches a token.
	Challenge(r *http.Request) (realm, service string)
	// Repositories are the patterns within which its tokens count. The answer must not be changed.
	Repositories() []string
}

// ForeignToken is what a proven token of a TokenServer says. It is not changed.
type ForeignToken struct {
	// Subject is empty for somebody who has not logged in there.
	Subject string
	Expires time.Time
	// Access is its claim of that name.
	Access []Resource
}

// Resource is a scope as a token spells it.
type Resource struct {
	Type    string   `json:"type"`
	Name    string   `json:"name"`
	Actions []string `json:"actions"`
}

// refusalOf gives an error from elsewhere its kind.
func refusalOf(err error) error {
	if errors.Is(err, ErrUnavailable) {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_UNSPECIFIED, "%v", err)
	}
	return unauthenticated("%v", err)
}
