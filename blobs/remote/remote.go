// Package remote is a client for other OCI registries. It transfers manifests and blobs, and lists tags, repositories and
// referrers.
//
// # Guarantees
//
//   - REMOTE-1: All requests use Config.Transport and obey Config.Limits, including requests to token servers and
//     redirect targets.
//   - REMOTE-2: If the registry's URL uses HTTPS, no request is sent over plain HTTP.
//   - REMOTE-3: Passwords and tokens are sent only to the registry and the token server that it names, and are not
//     forwarded on redirects to another scheme, host or port. A redirect target with a challenge of its own gets an
//     anonymous token. Errors never contain passwords or tokens.
//   - REMOTE-4: Manifests are never converted. Manifests, and blobs that are read from the start, are verified against
//     their digests.
//   - REMOTE-5: ErrNotFound is returned only if the registry itself reports it. A failed login, a 429, a 5xx or a proxy's
//     error page yields a different error.
//   - REMOTE-6: Every wait has a timeout, and every response body other than a blob has a size limit. A stream that
//     stalls or ends early returns an error.
//   - REMOTE-7: Clients with the same Shared log in once, share one rate limit, and all pause when the registry throttles
//     one of them. A 429 without Retry-After for a list of tags or repositories delays only that list.
//   - REMOTE-8: A list is complete, or ends with an error. Errors quote the registry's message, shortened and without
//     control characters.
//
// # Non-guarantees
//
//   - Requests are not retried, except with the credentials that a challenge asks for, in another form that some
//     registries require, or in the middle of a list. Only the caller knows whether a user is waiting.
//   - A registry that denies the referrers route to a client that can read manifests is taken to lack that API.
//   - The content of manifests is not validated.
//   - In a registry without the referrers API, concurrent updates of a subject's fallback tag by two clients may lose a
//     referrer, as the distribution specification warns.
//
// # Why not a library
//
// go-containerregistry falls back to plain HTTP for host names that look local, and oras-go does not support a path
// before /v2/. Both treat every 404 as "not found", cannot share tokens between processes, and rely on the context to end
// a stalled stream, although a deadline cannot distinguish that from a large layer. With authentication, errors and
// streams replaced, either would contribute only a dozen URLs.
package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/meta/field"
)

const (
	defaultTimeout = 30 * time.Second
	// Docker Hub's name in image references differs from its API host.
	hubName, hubHost = "docker.io", "registry-1.docker.io"
	maxURL, maxName  = 1024, 255
)

// These patterns come from "Pulling manifests" in the distribution specification. Matching strings need no URL escaping.
var (
	namePattern = regexp.MustCompile(`^[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*(/[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*)*$`)
	tagPattern  = regexp.MustCompile(`^[a-zA-Z0-9_][a-zA-Z0-9._-]{0,127}$`)
)

// Config configures a Client. URL and Transport are required.
type Config struct {
	// URL is the registry's address, in a form that ParseURL accepts.
	URL       string
	Transport http.RoundTripper
	// Login is called, possibly concurrently, whenever credentials are needed (see also LoginRejected). If it is nil, the
	// client is anonymous.
	Login  func(context.Context) (Login, error)
	Limits Limits
	// Shared holds the tokens and rate limit state. Default: a new Account for this client.
	Shared Shared
	// Patience is the timeout for waiting under Limits, for response headers, and for each read or write of a stream.
	// Default: 30 s.
	Patience time.Duration
	// PageRetryTimeout limits how long a page in the middle of a list is retried after transient errors. Default: 2 min.
	PageRetryTimeout time.Duration
	UserAgent        string
	// KeepPullTimes sends a Harbor the User-Agent of its replication instead, so that a copy does not affect its retention.
	KeepPullTimes bool
}

// Login holds a client's credentials. An IdentityToken, as provided by credential helpers, is exchanged through OAuth 2
// instead of the password.
type Login struct{ User, Password, IdentityToken string }

// Password returns a Config.Login function for fixed credentials, or nil if both are empty.
func Password(user, password string) func(context.Context) (Login, error) {
	if user == "" && password == "" {
		return nil
	}
	return func(context.Context) (Login, error) { return Login{User: user, Password: password}, nil }
}

// Limits are client-side rate limits; 0 means unlimited. BytesPerSecond applies to blob uploads and downloads combined.
type Limits struct {
	RequestsPerSecond float64
	BytesPerSecond    int64
}

// Validate rejects limits that are negative, or so low that a request would wait for hours.
func (l Limits) Validate() error {
	if r := l.RequestsPerSecond; r != 0 && (r < 0.1 || math.IsNaN(r) || math.IsInf(r, 0)) {
		return fmt.Errorf("requests per second: got %v, expected 0.1 or more, or 0 for no limit", r)
	}
	if b := l.BytesPerSecond; b != 0 && b < 1024 {
		return fmt.Errorf("bytes per second: got %d, expected 1024 or more, or 0 for no limit", b)
	}
	return nil
}

// Client is a client for one registry. It is safe for concurrent use. Its errors match one of this package's sentinel
// errors, unless they come from the context or from the reader passed to PushBlob.
type Client struct {
	*registry
	// limiters holds the registry's limiter, followed by those added by Limited.
	limiters []limiter
	// header holds the headers added by With.
	header http.Header
	// onPage is the function set by OnPage.
	onPage func()
	// readAll is the function set by WithReadAll, or nil.
	readAll func(io.Reader) ([]byte, error)
	// sharesTagLists is set by SharingTagLists.
	sharesTagLists bool
}

// registry is the state that a client shares with the clients derived from it by Limited and With.
type registry struct {
	cfg Config
	// root ends with /v2/. repoPrefix is prepended to repository names; it is empty or ends with a slash.
	root       *url.URL
	repoPrefix string
	// challenge is the challenge of /v2/, or nil before the first probe. probing is held during that probe.
	challenge atomic.Pointer[challenge]
	probing   chan struct{}
	// learned holds the challenges of requests for which that challenge with the usual scope did not work.
	learned recent[requestClass, challenge]
	budget  atomic.Pointer[Budget]
	// hasReferrers is set once the referrers API has responded. skipBlobHead is set once a GET was needed to stat a blob.
	hasReferrers, skipBlobHead atomic.Bool
	// referrersDenied is set once the referrers route has rejected a new token without a challenge.
	referrersDenied atomic.Bool
	// tagLists holds the lists of the clients from SharingTagLists.
	tagLists tagLists
	// tagOf maps a repository and a digest to the tag that recently resolved to the digest.
	tagOf recent[[2]string, string]
	// exempt records for each repository whether its manifests come without pull limit headers.
	exempt recent[string, bool]
	// isPontoon is set once a response has had a header that only Pontoon sends.
	isPontoon atomic.Bool
	// servedManifest is set once a request for a manifest has succeeded.
	servedManifest atomic.Bool
	// fallbackTagMu serializes updates of fallback tags.
	fallbackTagMu sync.Mutex
}

// New returns a Client. It starts no goroutines and sends no requests.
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
	c.Patience, c.UserAgent = cmp.Or(c.Patience, defaultTimeout), cmp.Or(c.UserAgent, "pontoon")
	c.PageRetryTimeout = cmp.Or(c.PageRetryTimeout, defaultPageRetryTimeout)
	before, repoPrefix, _ := strings.Cut(u.Path+"/", "/v2/")
	u.Path = strings.TrimSuffix(before, "/") + "/v2/"
	r := &registry{cfg: c, root: u, repoPrefix: repoPrefix, probing: make(chan struct{}, 1)}
	r.budget.Store(&Budget{})
	return &Client{registry: r, limiters: []limiter{{c.Shared, c.Limits}}}, nil
}

// ParseURL parses a registry address of the form [https://]host[:port][/path]. An explicit http:// is also accepted. The
// path precedes /v2/ in requests; if it contains /v2/ itself, the part after that is a prefix for all repository names.
// Docker Hub's names are mapped to its API host. Errors never quote text, which may contain a password.
func ParseURL(text string) (*url.URL, error) {
	const expected = "expected https://HOST[:PORT][/PATH]"
	text = strings.TrimSpace(text)
	if !strings.Contains(text, "://") {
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
	if _, repoPrefix, ok := strings.Cut(u.Path, "/v2/"); ok && !namePattern.MatchString(repoPrefix) {
		return nil, errors.New("the path after /v2/ in the URL must be a repository name prefix")
	}
	if u.Host == hubName || u.Host == "index."+hubName {
		u.Host = hubHost
	}
	return u, nil
}

// Host returns the registry's name as used in image references: host[:port], or docker.io for Docker Hub.
func (c *Client) Host() string {
	if c.root.Host == hubHost {
		return hubName
	}
	return c.root.Host
}

// Limited returns a copy of the client with additional limits that apply only to the copy.
func (c *Client) Limited(l Limits) *Client {
	limited := *c
	limited.limiters = append(slices.Clip(c.limiters), limiter{&Account{}, l})
	return &limited
}

// With returns a copy of the client that adds headers, such as If-Match, to its manifest requests. It is cheap to call.
func (c *Client) With(h http.Header) *Client {
	with := *c
	with.header = http.Header{}
	maps.Copy(with.header, c.header)
	maps.Copy(with.header, h)
	return &with
}

// withoutHeaders returns a copy of the client without the headers added by With.
func (c *Client) withoutHeaders() *Client {
	plain := *c
	plain.header = nil
	return &plain
}

// OnPage returns a copy of the client that calls f after each page of a list. It is cheap to call.
func (c *Client) OnPage(f func()) *Client {
	observed := *c
	observed.onPage = f
	return &observed
}

// WithReadAll returns a client that reads manifests and the pages of lists with readAll instead of io.ReadAll, so that the caller can
// limit their memory. Its errors wrap those of readAll.
func (c *Client) WithReadAll(readAll func(io.Reader) ([]byte, error)) *Client {
	derived := *c
	derived.readAll = readAll
	return &derived
}

// Budget returns the latest known rate limit state, as reported to this client or learned through Config.Shared.
func (c *Client) Budget() Budget { return *c.budget.Load() }

// IsPontoon reports whether an earlier response has shown that the registry is a Pontoon. It sends no request.
func (c *Client) IsPontoon() bool { return c.isPontoon.Load() }

// IsOtherProduct reports whether the registry is known not to be Pontoon. It is false until a request for a manifest has succeeded.
func (c *Client) IsOtherProduct() bool { return c.servedManifest.Load() && !c.IsPontoon() }

// remoteName returns the validated name of a repository in the registry.
func (c *Client) remoteName(repository string) (string, error) {
	name := c.repoPrefix + repository
	if c.root.Host == hubHost && !strings.Contains(name, "/") {
		name = "library/" + name
	}
	if len(name) > maxName || !namePattern.MatchString(name) {
		return "", newError(ErrRejected, "%.80q is not the name of a repository", repository)
	}
	return name, nil
}

// newRequest returns a request for /v2/<repository>/<kind>/<ref>, where ref is a tag or digest.
func (c *Client) newRequest(method, repository, kind, ref string) (*request, error) {
	name, err := c.remoteName(repository)
	if err != nil {
		return nil, err
	}
	if !tagPattern.MatchString(ref) && digest.Digest(ref).Validate() != nil {
		return nil, newError(ErrRejected, "%.80q is neither a tag nor a digest", ref)
	}
	r := &request{method: method, url: c.root.JoinPath(name, kind, ref), scope: "repository:" + name + ":pull", header: http.Header{}}
	if !r.isRead() { // also for deletions: Quay rejects the action delete, and other registries name it in a challenge
		r.scope += ",push"
	}
	if method == http.MethodDelete || kind == "tags" || kind == "referrers" {
		r.operation = method + " " + kind
	}
	if kind == "manifests" {
		maps.Copy(r.header, c.header)
	}
	return r, nil
}

// wrapError adds the operation and the registry's host to *err, unless it is nil. The host is also the error's object.
func (c *Client) wrapError(err *error, format string, args ...any) {
	if *err != nil {
		host := cmp.Or(field.Of(*err).Object, c.Host()) // an upload may have failed to read from another registry
		*err = fmt.Errorf("%s at %s: %w", sanitize(fmt.Sprintf(format, args...)), c.Host(), field.InObject(host, *err))
	}
}
