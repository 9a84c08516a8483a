package auth

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// The modes of Config.Mode, and the values of policy.Identity.Method; ModeHtpasswd is both.
const (
	// ModeNone lets everybody do everything.
	ModeNone = "none"
	// ModeHtpasswd knows the users of a file.
	ModeHtpasswd = "htpasswd"
	// ModeElsewhere has no file: all users are known through Config.Elsewhere.
	ModeElsewhere = "elsewhere"

	methodAnonymous = "anonymous"
	methodPersonal  = "personal"
	methodRobot     = "robot"
	methodWorkload  = "workload"
	methodForeign   = "foreign"
	// Only of logins that failed: a registry token that is not ours, and credentials that cannot be read.
	methodToken   = "token"
	methodUnknown = "unknown"
)

// Bounds on what a client may send as credentials, in bytes. bcrypt reads 72 bytes of a password; an ID token has thousands.
const (
	maxUser     = 255
	maxPassword = 4096
)

// Config says who may come in. Keys are distribution's, below auth.
type Config struct {
	// Mode is ModeNone, ModeHtpasswd or ModeElsewhere. Required, so that no mistake opens a registry.
	Mode string
	// Realm is what clients show when they ask for a password (auth.htpasswd.realm). Required but with
	// ModeNone; at most 255 bytes of UTF-8 without control characters.
	Realm string
	// Path is the htpasswd file (auth.htpasswd.path), bcrypt hashes only. Required with ModeHtpasswd.
	Path string
	// Elsewhere counts for nothing without a Ledger, or with ModeNone.
	Elsewhere Elsewhere

	// Ledger has the rules and secrets. Nil: there are none, and no tokens; each user of the file may do everything.
	Ledger meta.Ledger
	// NodeID, Keys and ClientAddress are required with a Ledger. Keys answers those of now: the first signs tokens, all
	// verify them. ClientAddress answers the client's own address, zero where only a balancer's is known.
	NodeID        string
	Keys          func() []Key
	ClientAddress func(*http.Request) netip.Addr
	// Host is the URL at which clients reach the registry (http.host), for the realm. Default: the one that a request names.
	Host string
	// TokenLifetime is how long a registry token lasts (access.tokenlifetime). Default 15 min; 1 min to 24 h.
	TokenLifetime time.Duration
	// SessionLifetime is how long a login at the console lasts (access.sessionlifetime). Default 12 h; at most MaxSession.
	SessionLifetime time.Duration

	// RequestsPerMinute is what Limiter allows one identity (access.requests.perminute); 0: any number. RequestBurst of them
	// may come at once (access.requests.burst); default: a minute's. Both are at most MaxRequests.
	RequestsPerMinute, RequestBurst int

	// Remember is how long after its last use a good login is not computed again. Default 1 min; at most 1 h. A change of
	// the file ends it at once.
	Remember time.Duration
	// Wait bounds the wait for a core that computes a login, and is how long a suspect one that fails is held. Default 3 s; at most 1 min.
	Wait time.Duration

	// OnLogin hears of each login that was judged: ok, failed, braked or busy. May be nil; must not block.
	OnLogin func(result string)
	// OnIdentity hears who sends the request with this context, once it is known. May be nil; must not block.
	OnIdentity func(context.Context, policy.Identity)
	// OnFailure hears of credentials that were refused: wrong, ended, forged, braked or from the wrong address. It does not hear
	// of a missing right, or of a registry token that is only too old or too narrow. The identity has a Method ("token" and
	// "unknown" too), and a name or a secret's id only if that exists: people type passwords as names. May be nil; must not block.
	OnFailure func(context.Context, policy.Identity)
	// OnRefusal hears why the token endpoint refuses a request. May be nil; must not block.
	OnRefusal func(context.Context, error)
	// Timing hears how long the request with this context spent in phase "auth". May be nil; must not block.
	Timing func(ctx context.Context, phase string, took time.Duration)
	// Log takes warnings about the file. Default: discarded.
	Log *slog.Logger
}

// Validate names the field that is out of its bounds. It opens no file.
func (c Config) Validate() error {
	if min(c.RequestsPerMinute, c.RequestBurst) < 0 || max(c.RequestsPerMinute, c.RequestBurst) > MaxRequests {
		return fmt.Errorf("auth: RequestsPerMinute %d or RequestBurst %d is not between 0 and %d", c.RequestsPerMinute, c.RequestBurst, MaxRequests)
	}
	switch c.Mode {
	case ModeNone:
		return nil
	case ModeHtpasswd, ModeElsewhere:
	default:
		return fmt.Errorf("auth: %q is not a mode: expected %s or %s", c.Mode, ModeHtpasswd, ModeNone)
	}
	if c.Realm == "" || len(c.Realm) > 255 || !utf8.ValidString(c.Realm) || strings.ContainsFunc(c.Realm, unicode.IsControl) {
		return fmt.Errorf("auth.htpasswd.realm %q: expected 1 to 255 bytes of UTF-8 without control characters", c.Realm)
	}
	if c.Path == "" && c.Mode == ModeHtpasswd {
		return errors.New("auth.htpasswd.path: required")
	}
	if c.Remember < 0 || c.Remember > time.Hour {
		return fmt.Errorf("auth: Remember %v is not between 0 and 1h", c.Remember)
	}
	if c.Wait < 0 || c.Wait > time.Minute {
		return fmt.Errorf("auth: Wait %v is not between 0 and 1m", c.Wait)
	}
	if c.TokenLifetime != 0 && (c.TokenLifetime < time.Minute || c.TokenLifetime > 24*time.Hour) {
		return fmt.Errorf("auth: TokenLifetime %v is not between 1m and 24h", c.TokenLifetime)
	}
	if c.SessionLifetime < 0 || c.SessionLifetime > MaxSession {
		return fmt.Errorf("auth: SessionLifetime %v is not between 0 and %v", c.SessionLifetime, MaxSession)
	}
	if c.Ledger != nil && (c.NodeID == "" || c.Keys == nil || c.ClientAddress == nil) {
		return errors.New("auth: NodeID, Keys and ClientAddress are required with a Ledger")
	}
	return nil
}

// Authenticator judges requests. Safe for concurrent use.
type Authenticator struct {
	cfg       Config
	challenge string
	users     *passwords // nil with ModeNone
	tokens    tokens
	uses      uses
	streaks   streaks
	directory directory
}

// New checks the config and, with ModeHtpasswd, reads the file: it must be there and have a user (AUTH-5).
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
		cfg: c, uses: uses{pending: map[[2]string]bool{}}, streaks: streaks{of: newMemory[int](streakTTL, maxMetered)},
		tokens: tokens{keys: c.Keys, seen: newMemory[*verified](c.TokenLifetime, maxRemembered), signed: map[string]time.Time{}},
	}
	if c.Mode == ModeNone {
		return a, nil
	}
	users, err := openPasswords(c)
	if err != nil {
		return nil, fmt.Errorf("auth.htpasswd.path: %w", err)
	}
	a.directory.open(c)
	a.users, a.challenge = users, basicChallenge(c.Realm)
	return a, nil
}

// Unread says why the htpasswd file is not in use as it is now.
func (a *Authenticator) Unread() error {
	if a.users == nil {
		return nil
	}
	a.users.set()
	a.users.mu.Lock()
	defer a.users.mu.Unlock()
	if fault := a.users.seen.fault; fault != "" {
		return fmt.Errorf("%s: %s", a.users.path, fault)
	}
	return nil
}

// Unusable is what is wrong with lines of the file that were passed over, each with its number. New has logged it.
func (a *Authenticator) Unusable() []string {
	if a.users == nil {
		return nil
	}
	a.users.mu.Lock()
	defer a.users.mu.Unlock()
	return a.users.seen.passed
}

// Users are the names in this node's htpasswd file, sorted; nil with ModeNone.
func (a *Authenticator) Users() []string {
	if a.users == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(a.users.set().hashes))
}

// HasUser says whether Users has a name.
func (a *Authenticator) HasUser(name string) bool {
	return a.users != nil && a.users.set().lines[name] != ""
}
