package auth

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Values of Config.Mode and of policy.Identity.Method. ModeHtpasswd is both.
const (
	// ModeNone disables authentication and allows everything.
	ModeNone = "none"
	// ModeHtpasswd authenticates the users of an htpasswd file.
	ModeHtpasswd = "htpasswd"
	// ModeElsewhere uses no htpasswd file, only local users and the external identity providers in Config.Elsewhere.
	ModeElsewhere = "elsewhere"

	methodAnonymous = "anonymous"
	methodPersonal  = "personal"
	methodRobot     = "robot"
	methodWorkload  = "workload"
	methodForeign   = "foreign"
	methodLink      = "link"
	// These appear only in failed logins: an invalid registry token, and unparsable credentials.
	methodToken   = "token"
	methodUnknown = "unknown"
)

// Size limits for credentials, in bytes. bcrypt reads only 72 bytes, but an ID token sent as a password has thousands.
const (
	maxUser     = 255
	maxPassword = 4096
)

// Config configures an Authenticator. The settings below auth have the same names as in distribution.
type Config struct {
	// Mode is ModeNone, ModeHtpasswd or ModeElsewhere. It has no default, so that an omission cannot disable
	// authentication.
	Mode string
	// Realm is shown by clients that prompt for a password (auth.htpasswd.realm). It is required except with ModeNone,
	// and is at most 255 bytes of UTF-8 without control characters.
	Realm string
	// Path is the htpasswd file (auth.htpasswd.path). Only bcrypt hashes are accepted. It is required with ModeHtpasswd.
	Path string
	// Elsewhere configures external identity providers. It is ignored without a Ledger or with ModeNone.
	Elsewhere Elsewhere
	// IssuerURLs has the URLs of the issuers for workloads, by name. Trust mappings that were written for other URLs do not apply.
	// A name may end with meta.PerSite.
	IssuerURLs map[string]string

	// Ledger holds the access rules and secrets. If it is nil, no tokens are issued and every htpasswd user may do
	// everything.
	Ledger meta.Ledger
	// NodeID, Keys and ClientAddress are required with a Ledger. Keys returns the current token keys: the first signs,
	// and all verify. ClientAddress returns the client's address, or the zero value if only a load balancer's is known.
	NodeID        string
	Keys          func() []Key
	ClientAddress func(*http.Request) netip.Addr
	// Sealer encrypts the credentials of local users. If it is nil, they cannot log in with a password.
	Sealer Sealer
	// RequireTOTP selects the local users who must have a second factor (auth.local.requiretotp). The default is TOTPForNone.
	RequireTOTP string
	// AllowEmptyFile accepts an htpasswd file without users, because another login method is configured.
	AllowEmptyFile bool
	// RemovalsPath is the node's file for the htpasswd removals that the Ledger has not recorded yet. If it is empty, a restart
	// forgets them. WriteFile is required with it, and replaces a file atomically and durably.
	RemovalsPath string
	WriteFile    func(path string, data []byte) error
	// LocalDisabled rejects every login of a local user (auth.local.disabled).
	LocalDisabled bool
	// Host is the registry's external URL (http.host), used for the token realm. The default is the request's host.
	Host string
	// TokenLifetime is the lifetime of a registry token (access.tokenlifetime), from 1 minute to 24 hours. The default is
	// 15 minutes.
	TokenLifetime time.Duration
	// SessionLifetime is the lifetime of a console session (access.sessionlifetime), at most MaxSession. The default is
	// 12 hours.
	SessionLifetime time.Duration

	// RequestsPerMinute is Limiter's rate for each identity (access.requests.perminute); 0 means unlimited. RequestBurst
	// is its burst size (access.requests.burst), by default RequestsPerMinute. Both are at most MaxRequests.
	RequestsPerMinute, RequestBurst int

	// Remember is how long a verified password stays cached after its last use. The default is 1 minute and the maximum 1
	// hour. A change of the htpasswd file clears the cache.
	Remember time.Duration
	// Wait limits how long a login waits for a hashing slot. It is also the delay before a suspicious login fails. The
	// default is 3 seconds and the maximum 1 minute.
	Wait time.Duration

	// Provision is called for each authenticated request, and may block. If it returns true, it has changed the sender's
	// permissions, and they are checked again. It may be nil, and requires a Ledger.
	Provision func(context.Context, policy.Identity) bool
	// Standby is true if the Ledger rejects all writes, so that LoginPath cannot issue secrets.
	Standby bool
	// OnLogin is called with the result of each login: ok, failed, braked (throttled) or busy. It may be nil and must not
	// block.
	OnLogin func(result string)
	// OnIdentity is called once a request's sender is authenticated. It may be nil and must not block.
	OnIdentity func(context.Context, policy.Identity)
	// OnFailure is called for credentials that are wrong, expired, revoked, forged, throttled or used from the wrong
	// address. It is not called for a missing permission, or for a registry token that has merely expired or lacks a
	// scope. The identity has a Method, which may be "token" or "unknown". It has a name or secret ID only if that
	// exists, because people type passwords as names. It may be nil and must not block.
	OnFailure func(context.Context, policy.Identity)
	// OnRefusal is called with the error when the token endpoint or a console login rejects a request. It may be nil and
	// must not block.
	OnRefusal func(context.Context, error)
	// Timing is called with the time that a request spent in the phase "auth". It may be nil and must not block.
	Timing func(ctx context.Context, phase string, took time.Duration)
	// Log receives warnings, such as those about the htpasswd file. By default they are discarded.
	Log *slog.Logger
}

// Validate returns an error for the first invalid field. It opens no file.
func (c Config) Validate() error {
	if min(c.RequestsPerMinute, c.RequestBurst) < 0 || max(c.RequestsPerMinute, c.RequestBurst) > MaxRequests {
		return field.Errorf("auth", "RequestsPerMinute %d or RequestBurst %d is not between 0 and %d",
			c.RequestsPerMinute, c.RequestBurst, MaxRequests)
	}
	switch c.Mode {
	case ModeNone:
		return nil
	case ModeHtpasswd, ModeElsewhere:
	default:
		return field.Errorf("auth", "%q is not a mode: expected %s or %s", c.Mode, ModeHtpasswd, ModeNone)
	}
	if c.Realm == "" || len(c.Realm) > 255 || !utf8.ValidString(c.Realm) || strings.ContainsFunc(c.Realm, unicode.IsControl) {
		return field.Sentencef("auth.htpasswd.realm", "%q: expected 1 to 255 bytes of UTF-8 without control characters", c.Realm)
	}
	if c.Path == "" && c.Mode == ModeHtpasswd {
		return field.Errorf("auth.htpasswd.path", "required")
	}
	if !slices.Contains([]string{"", TOTPForNone, TOTPForAdmins, TOTPForAll}, c.RequireTOTP) {
		return field.Errorf("auth.local.requiretotp", "got %q, expected none, admins or all", c.RequireTOTP)
	}
	if c.Remember < 0 || c.Remember > time.Hour {
		return field.Errorf("auth", "Remember %v is not between 0 and 1h", c.Remember)
	}
	if c.Wait < 0 || c.Wait > time.Minute {
		return field.Errorf("auth", "Wait %v is not between 0 and 1m", c.Wait)
	}
	if c.TokenLifetime != 0 && (c.TokenLifetime < time.Minute || c.TokenLifetime > 24*time.Hour) {
		return field.Errorf("auth", "TokenLifetime %v is not between 1m and 24h", c.TokenLifetime)
	}
	if c.SessionLifetime < 0 || c.SessionLifetime > MaxSession {
		return field.Errorf("auth", "SessionLifetime %v is not between 0 and %v", c.SessionLifetime, MaxSession)
	}
	if c.Ledger != nil && (c.NodeID == "" || c.Keys == nil || c.ClientAddress == nil) {
		return field.Errorf("auth", "NodeID, Keys and ClientAddress are required with a Ledger")
	}
	return nil
}

// Authenticator authenticates and authorizes requests. It is safe for concurrent use.
type Authenticator struct {
	cfg       Config
	challenge string
	users     *htpasswdFile // nil with ModeNone
	tokens    tokens
	uses      pendingUses
	streaks   streaks
	directory directory
	rehashes  chan *metav1.ResealedValue
}

// New validates c and returns an Authenticator. With ModeHtpasswd it reads the file, which must contain a valid user
// (AUTH-5).
func New(c Config) (*Authenticator, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.Remember == 0 {
		c.Remember = time.Minute
	}
	if c.Wait == 0 {
		c.Wait = 3 * time.Second
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Ledger == nil {
		c.Elsewhere = Elsewhere{}
	}
	if c.Mode == ModeElsewhere {
		c.Path = ""
	}
	if c.TokenLifetime == 0 {
		c.TokenLifetime = 15 * time.Minute
	}
	if c.SessionLifetime == 0 {
		c.SessionLifetime = 12 * time.Hour
	}
	a := &Authenticator{
		cfg: c, uses: pendingUses{pending: map[[2]string]bool{}}, streaks: streaks{counts: newTTLCache[int](streakTTL, maxBuckets)},
		tokens: tokens{keys: c.Keys, cache: newTTLCache[*verifiedToken](c.TokenLifetime, maxCached), signed: map[string]time.Time{}},
	}
	if c.Mode == ModeNone {
		return a, nil
	}
	users, err := openHtpasswd(c)
	if err != nil {
		return nil, field.Errorf("auth.htpasswd.path", "%w", err)
	}
	a.directory.open(c)
	a.rehashes = make(chan *metav1.ResealedValue, maxRehashes)
	a.users, a.challenge = users, basicChallenge(c.Realm)
	return a, nil
}

// Unread returns an error if the htpasswd file could not be reloaded, so that an earlier version is still in use.
func (a *Authenticator) Unread() error {
	if a.users == nil {
		return nil
	}
	a.users.snapshot()
	a.users.mu.Lock()
	defer a.users.mu.Unlock()
	if problem := a.users.seen.problem; problem != "" {
		return fmt.Errorf("%s: %s", a.users.path, problem)
	}
	return nil
}

// Unusable describes the invalid lines of the htpasswd file, with their line numbers. They have already been logged.
func (a *Authenticator) Unusable() []string {
	if a.users == nil {
		return nil
	}
	a.users.mu.Lock()
	defer a.users.mu.Unlock()
	return a.users.seen.skipped
}
