// Package remote is the client of another registry: manifests as bytes, blobs as streams, tags, the catalog and referrers.
//
// # What it promises
//
//	REMOTE-1  Every connection goes through Config.Transport, those to token servers and after redirects too.
//	REMOTE-2  Of a registry that was named with https://, nothing is asked over plain HTTP.
//	REMOTE-3  Passwords and tokens go to the registry and to the token server that it names, and follow no redirect to another
//	    scheme, host or port. No error holds one.
//	REMOTE-4  A manifest is never converted, and is checked against its digest. So is a blob that is read from its start.
//	REMOTE-5  ErrNotFound is the registry's own word. A failed login, a 429, a 5xx and the page of a proxy are other errors.
//	REMOTE-6  Every wait is bounded, and every body but a blob's. A stream that stalls or ends early is an error.
//	REMOTE-7  Clients with one Shared log in once, keep one pace, and all stop asking when one is told to.
//
// # What it does not
//
// It repeats no request but one that was refused for its token, or that some registries take only in another form: callers know
// whether somebody waits. It does not judge what a manifest says.
// Two clients that add referrers to one subject at once, in a registry without the referrers API, may lose one
// from the fallback tag, as the distribution specification warns.
//
// # Why no library
//
// go-containerregistry tries plain HTTP by itself for names that look local, and oras-go knows no path before /v2/. Both read
// every 404 as "not found", keep a token to one process, and leave a stalled stream to the context, which cannot tell it from
// a large layer. With login, errors and streams replaced, what is left of either is a dozen URLs.
package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/opencontainers/go-digest"
)

const (
	defaultPatience = 30 * time.Second
	// Docker Hub has one name for people, and another for clients.
	hubName, hubHost = "docker.io", "registry-1.docker.io"
	maxURL, maxName  = 1024, 255
)

// The grammar of the distribution specification, "Pulling manifests". What passes needs no escaping in a URL.
var (
	namePattern = regexp.MustCompile(`^[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*(/[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*)*$`)
	tagPattern  = regexp.MustCompile(`^[a-zA-Z0-9_][a-zA-Z0-9._-]{0,127}$`)
)

// Config describes a Client. URL and Transport are required.
type Config struct {
	// URL is as ParseURL takes it.
	URL       string
	Transport http.RoundTripper
	// Login is asked whenever a password is needed, also concurrently. Without it the client is anonymous.
	Login  func(context.Context) (Login, error)
	Limits Limits
	// Shared has the tokens and the budget. By default they are this client's own.
	Shared Shared
	// Patience bounds the wait for a turn under Limits, for headers, and for each step of a stream. Default 30 s.
	Patience  time.Duration
	UserAgent string
}

// Login is who the client is. An IdentityToken, as credential helpers give it, is traded by OAuth 2 in place of the password.
type Login struct{ User, Password, IdentityToken string }

// Password makes a Config.Login that never changes; nil if both are empty.
func Password(user, password string) func(context.Context) (Login, error) {
	if user == "" && password == "" {
		return nil
	}
	return func(context.Context) (Login, error) { return Login{User: user, Password: password}, nil }
}

// Limits bound what is asked of a registry; 0 is no bound. Bytes are those of blobs, in both directions together.
type Limits struct {
	RequestsPerSecond float64
	BytesPerSecond    int64
}

// Validate refuses what is negative, or so small that a request would wait for hours.
func (l Limits) Validate() error {
	if r := l.RequestsPerSecond; r != 0 && (r < 0.1 || math.IsNaN(r) || math.IsInf(r, 0)) {
		return fmt.Errorf("requests per second: got %v, expected 0.1 or more, or 0 for no limit", r)
	}
	if b := l.BytesPerSecond; b != 0 && b < 1024 {
		return fmt.Errorf("bytes per second: got %d, expected 1024 or more, or 0 for no limit", b)
	}
	return nil
}

// Client speaks to one registry. It is safe for concurrent use. Each error is ctx's, or one of this package's.
type Client struct {
	*registry
	// paces has the registry's own first, then those that Limited added.
	paces []pace
	// header is what With added.
	header http.Header
}

// registry is what a client has in common with those that Limited made of it.
type registry struct {
	cfg Config
	// root ends with /v2/. under stands before the names of repositories: empty, or with a slash at its end.
	root  *url.URL
	under string
	// challenge is how the registry wants logins; nil until it was asked. probing is held by who asks.
	challenge atomic.Pointer[challenge]
	probing   chan struct{}
	budget    atomic.Pointer[Budget]
	// hasReferrers says that the referrers API has answered, failsHeads that a GET has told of a blob what a HEAD did not.
	hasReferrers, failsHeads atomic.Bool
	recent                   recentTags
	// isPontoon is set once a response has had a header that only Pontoon sends.
	isPontoon atomic.Bool
	// listing is held while a fallback tag is read, changed and written.
	listing sync.Mutex
}

// New starts nothing, and asks nobody.
func New(c Config) (*Client, error) {
	u, err := ParseURL(c.URL)
	if err := cmp.Or(err, c.Limits.Validate()); err != nil {
		return nil, err
	}
	if c.Transport == nil {
		return nil, errors.New("a client of a registry needs a transport")
	}
	if c.Shared == nil {
		c.Shared = &Account{}
	}
	c.Patience, c.UserAgent = cmp.Or(c.Patience, defaultPatience), cmp.Or(c.UserAgent, "pontoon")
	before, under, _ := strings.Cut(u.Path+"/", "/v2/")
	u.Path = strings.TrimSuffix(before, "/") + "/v2/"
	r := &registry{cfg: c, root: u, under: under, probing: make(chan struct{}, 1)}
	r.budget.Store(&Budget{})
	return &Client{registry: r, paces: []pace{{c.Shared, c.Limits}}}, nil
}

// ParseURL reads the address of a registry: https://host[:port][/path], where https:// may be left out, and http:// is taken
// if it is written. The path stands before /v2/. If it has /v2/ itself, what follows stands before the name of every
// repository. Docker Hub's names all mean its registry. The error never repeats the text, which may hold a password.
func ParseURL(text string) (*url.URL, error) {
	const expected = "expected https://HOST[:PORT][/PATH]"
	if text = strings.TrimSpace(text); !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(text)
	switch {
	case len(text) > maxURL:
		return nil, fmt.Errorf("the URL has %d bytes: expected %d at most", len(text), maxURL)
	case err != nil, u.Hostname() == "":
		return nil, errors.New("the URL is invalid: " + expected)
	case u.Scheme != "https" && u.Scheme != "http":
		return nil, fmt.Errorf("the URL begins with %.20s://: %s", u.Scheme, expected)
	case u.User != nil:
		return nil, errors.New("the URL contains a user or password: give them separately")
	case u.RawQuery != "" || u.Fragment != "":
		return nil, errors.New("the URL has a ? or #: " + expected)
	}
	if _, err := strconv.ParseUint(cmp.Or(u.Port(), "0"), 10, 16); err != nil {
		return nil, errors.New("the URL's port is above 65535")
	}
	u = &url.URL{Scheme: u.Scheme, Host: strings.ToLower(u.Host), Path: strings.TrimSuffix(strings.TrimRight(u.Path, "/"), "/v2")}
	if _, under, ok := strings.Cut(u.Path, "/v2/"); ok && !namePattern.MatchString(under) {
		return nil, errors.New("the path after /v2/ in the URL must be a repository name prefix")
	}
	if u.Host == hubName || u.Host == "index."+hubName {
		u.Host = hubHost
	}
	return u, nil
}

// Host is the registry as the names of images have it: host[:port], and docker.io for Docker Hub.
func (c *Client) Host() string {
	if c.root.Host == hubHost {
		return hubName
	}
	return c.root.Host
}

// Limited answers the same client with further limits, which count for the result alone.
func (c *Client) Limited(l Limits) *Client {
	return &Client{c.registry, append(c.paces[:len(c.paces):len(c.paces)], pace{&Account{}, l}), c.header}
}

// With answers the same client, which adds headers to what it asks about a manifest: If-Match, for instance. It is cheap.
func (c *Client) With(h http.Header) *Client {
	both := http.Header{}
	maps.Copy(both, c.header)
	maps.Copy(both, h)
	return &Client{c.registry, c.paces, both}
}

// Budget is what the registry last said of its limits, to this client or, as far as it has heard, to one that shares them.
func (c *Client) Budget() Budget { return *c.budget.Load() }

// IsPontoon reports whether an earlier response has shown that the registry is a Pontoon. It sends no request.
func (c *Client) IsPontoon() bool { return c.isPontoon.Load() }

// named answers what the registry calls a repository.
func (c *Client) named(repository string) (string, error) {
	name := c.under + repository
	if c.root.Host == hubHost && !strings.Contains(name, "/") {
		name = "library/" + name
	}
	if len(name) > maxName || !namePattern.MatchString(name) {
		return "", failure(ErrRejected, "%.80q is not the name of a repository", repository)
	}
	return name, nil
}

// at makes the request for /v2/<repository>/<kind>/<ref>, where ref is a tag or a digest.
func (c *Client) at(method, repository, kind, ref string) (*request, error) {
	name, err := c.named(repository)
	if err != nil {
		return nil, err
	}
	if !tagPattern.MatchString(ref) && digest.Digest(ref).Validate() != nil {
		return nil, failure(ErrRejected, "%.80q is neither a tag nor a digest", ref)
	}
	actions := "pull,push"
	switch method {
	case http.MethodGet, http.MethodHead:
		actions = "pull"
	case http.MethodDelete:
		actions = "pull,push,delete"
	}
	r := &request{method: method, url: c.root.JoinPath(name, kind, ref), scope: "repository:" + name + ":" + actions, header: http.Header{}}
	if kind == "manifests" {
		maps.Copy(r.header, c.header)
	}
	return r, nil
}

// about says in an error what was done, and where.
func (c *Client) about(err *error, format string, args ...any) {
	if *err != nil {
		*err = fmt.Errorf("%s at %s: %w", plain(fmt.Sprintf(format, args...)), c.Host(), *err)
	}
}
