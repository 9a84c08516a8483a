package remote

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
)

const (
	maxRedirects = 10
	// maxErrorBody is how many bytes of an error response are read.
	maxErrorBody = 64 << 10
	// bodyTimeoutFactor multiplies Config.Patience to give the total time allowed for reading a body into memory.
	bodyTimeoutFactor = 4
)

type request struct {
	method string
	url    *url.URL
	header http.Header
	// scope is the space-separated list of scopes that the token usually needs. A challenge may name others.
	scope string
	// operation distinguishes requests for which some registries require more than scope, such as deletions.
	operation string
	// body can be resent, but stream cannot. private is true if body contains a secret.
	body    []byte
	stream  *upload
	private bool
	// pull is true if Docker Hub counts the request as a pull.
	pull bool
	// exempt is true if the pull limit does not apply to the repository.
	exempt bool
	// expectDenial is true if the route is known to respond with 401 and no challenge, whatever the token.
	expectDenial bool
	// list is true for a page of tags or repositories.
	list bool
	// optional is true if the registry may lack the route and redirect to its website instead.
	optional bool
}

// requestClass identifies requests that need the same credentials.
type requestClass struct{ scope, operation string }

func (r *request) class() requestClass { return requestClass{r.scope, r.operation} }

func (r *request) isRead() bool { return r.method == http.MethodGet || r.method == http.MethodHead }

// response is an HTTP response whose Body has an idle timeout.
type response struct {
	*http.Response
	// from is the URL that responded, after redirects.
	from     *url.URL
	method   string
	watchdog *watchdog
	// secrets are redacted from errors.
	secrets []string
}

// redirectedError adjusts an error from a redirect target. Such an error says nothing about the registry's content or
// permissions, unless it is a 404 or a denial from another registry for the same request: registry.k8s.io redirects all
// requests.
func (resp *response) redirectedError(e *Error, requested *url.URL) *Error {
	fromRegistry := strings.Contains(resp.from.Path, "/v2/") &&
		path.Base(resp.from.Path) == path.Base(requested.Path) && resp.isFromRegistry(e)
	denied := errors.Is(e.Kind, ErrDenied) && resp.isRegistryChallenge()
	e.redirected, e.foreign = true, !fromRegistry && !denied && !e.fromTokenServer && e.Status < http.StatusInternalServerError
	if !denied && !errors.Is(e.Kind, ErrLimited) && !errors.Is(e.Kind, ErrNoRoom) && (!errors.Is(e.Kind, ErrNotFound) || !fromRegistry) {
		e.Kind = ErrUnavailable
	}
	e.Message = sanitize("redirected to " + resp.from.Host + ", which returned: " + e.Message)
	return e
}

func (resp *response) isFromRegistry(e *Error) bool {
	return e.Code != "" || resp.hasRegistryHeader()
}

func (resp *response) hasRegistryHeader() bool {
	return resp.Header.Get("Docker-Distribution-Api-Version") != ""
}

// confirmNotFound checks that a 404 came from the registry and not, for example, from a load balancer with no route
// (REMOTE-5).
func (c *Client) confirmNotFound(ctx context.Context, resp *response, e *Error) error {
	e.unconfirmed = !resp.isFromRegistry(e)
	if !e.unconfirmed {
		return e
	}
	if isHTML(resp.Response) {
		e.Kind = ErrUnavailable
		return e
	}
	if _, err := c.probe(ctx); err != nil {
		return err
	}
	return e
}

// send sends a request to the registry, and records the rate limit headers of the response.
func (c *Client) send(ctx context.Context, r *request, creds credentials) (*response, error) {
	resp, err := c.follow(ctx, r, creds)
	if err == nil && sameOrigin(resp.from, c.root) {
		c.recordRateLimit(ctx, resp.Response, r)
		if resp.Header.Get("Pontoon-Revision") != "" || resp.Header.Get("Pontoon-Features") != "" {
			c.isPontoon.Store(true)
		}
	}
	return resp, err
}

// follow sends a request and follows redirects, each within the rate limits. It sends the credentials only to their origin
// (REMOTE-3). http.Client would also send them to subdomains and other ports, and would turn a POST into a GET.
func (c *Client) follow(ctx context.Context, r *request, creds credentials) (*response, error) {
	to, origin := r.url, cmp.Or(creds.origin, c.root)
	for hop := range maxRedirects {
		if to.Scheme != "https" && to.Scheme != c.root.Scheme {
			return nil, newError(ErrUnavailable, "the registry redirects to %s://%s, which is not HTTPS: "+
				"if it is behind a proxy, configure its public URL", to.Scheme, to.Host)
		}
		if !sameOrigin(to, origin) {
			creds.header = ""
			if r.private {
				return nil, newError(ErrUnavailable, "the token server redirects to %s, and credentials are not sent there", to.Host)
			}
		}
		if err := c.waitForLimits(ctx, Cost{Request: true, Pull: r.pull && !r.exempt && hop == 0}); err != nil {
			return nil, err
		}
		resp, err := c.roundTrip(ctx, r, to, creds)
		if e, ok := errors.AsType[*Error](err); ok && hop > 0 && !sameOrigin(to, origin) {
			e.Message, e.foreign = sanitize("redirected to "+to.Host+": "+e.Message), r.leavesForWebsite(to)
		}
		if err != nil || !r.canRedirect(resp.StatusCode) {
			return resp, err
		}
		resp.discard()
		if to, err = resp.location(); err != nil {
			return nil, err
		}
		if resp.StatusCode == http.StatusSeeOther && r.leavesForWebsite(to) { // GHCR's redirect to github.com, which a firewall may block
			return nil, &Error{
				Kind:    ErrUnavailable,
				Status:  resp.StatusCode,
				Message: sanitize("redirected to a page at " + to.Host),
				foreign: true,
			}
		}
	}
	return nil, newError(ErrUnavailable, "redirected %d times", maxRedirects)
}

// leavesForWebsite reports whether a redirect of an optional route leads to something other than that route.
func (r *request) leavesForWebsite(to *url.URL) bool {
	route := "/" + path.Base(path.Dir(r.url.Path)) + "/" + path.Base(r.url.Path)
	return r.optional && !sameOrigin(to, r.url) &&
		(!strings.HasSuffix(to.Path, route) || strings.Contains(strings.ToUpper(to.RawPath), "%2F"))
}

func (r *request) canRedirect(status int) bool {
	switch status {
	case http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther:
		return r.isRead()
	case http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
		return r.stream == nil
	}
	return false
}

func sameOrigin(a, b *url.URL) bool {
	port := "443"
	if a.Scheme == "http" {
		port = "80"
	}
	return a.Scheme == b.Scheme && strings.EqualFold(a.Hostname(), b.Hostname()) && cmp.Or(a.Port(), port) == cmp.Or(b.Port(), port)
}

// roundTrip sends an HTTP request. A reused connection may be dead, so a read that gets no response on one within
// outbound.ResponseTimeout is repeated once, with the full timeout. Other dead connections have left the pool by then.
func (c *Client) roundTrip(ctx context.Context, r *request, to *url.URL, creds credentials) (*response, error) {
	watched, w := newWatchdog(ctx, c.cfg.Patience)
	var shortened atomic.Bool
	if r.isRead() && w.timeout > outbound.ResponseTimeout {
		watched = httptrace.WithClientTrace(watched, &httptrace.ClientTrace{GotConn: func(conn httptrace.GotConnInfo) {
			if conn.Reused {
				shortened.Store(true)
				w.timer.Reset(outbound.ResponseTimeout)
			}
		}})
	}
	resp, err := c.roundTripOnce(watched, w, r, to, creds)
	if err == nil || !shortened.Load() || !errors.Is(w.cause(), errIdleTimeout) {
		return resp, err
	}
	watched, retry := newWatchdog(ctx, c.cfg.Patience)
	return c.roundTripOnce(watched, retry, r, to, creds)
}

// roundTripOnce sends one HTTP request with the context of w. It is the only user of the transport (REMOTE-1).
func (c *Client) roundTripOnce(watched context.Context, w *watchdog, r *request, to *url.URL, creds credentials) (*response, error) {
	req, err := http.NewRequestWithContext(watched, r.method, to.String(), bytes.NewReader(r.body))
	if err != nil {
		w.close()
		return nil, newError(ErrUnavailable, "the registry redirects to an invalid URL")
	}
	if r.header != nil {
		req.Header = r.header.Clone()
	}
	req.Header.Set("User-Agent", c.cfg.UserAgent)
	if chal := c.challenge.Load(); c.cfg.KeepPullTimes && chal != nil && chal.service == harborService {
		req.Header.Set("User-Agent", harborReplicationAgent)
	}
	req.Header.Set("Accept-Encoding", "identity") // otherwise the transport would decompress the bytes that the digest covers
	if creds.header != "" {
		req.Header.Set("Authorization", creds.header)
	}
	if r.stream != nil && r.stream.size != 0 {
		r.stream.watchdog = w
		req.Body, req.GetBody, req.ContentLength = io.NopCloser(r.stream), nil, r.stream.size
	}
	res, err := c.cfg.Transport.RoundTrip(req) //nolint:bodyclose // closed by the caller
	if r.stream != nil {
		r.stream.stop()
	}
	w.pause()
	if err != nil {
		defer w.close()
		return nil, w.translateError(err)
	}
	res.Body = &watchedBody{res.Body, w}
	return &response{res, to, r.method, w, creds.secrets}, nil
}

func (resp *response) location() (*url.URL, error) {
	to, err := resp.from.Parse(resp.Header.Get("Location"))
	if err != nil || resp.Header.Get("Location") == "" {
		return nil, &Error{Kind: ErrUnavailable, Status: resp.StatusCode, Message: "the response has no valid Location header"}
	}
	to.User = nil
	if resp.StatusCode/100 == 2 && isMisaddressedUpload(to, resp.from) {
		to.Scheme, to.Host = resp.from.Scheme, resp.from.Host
	}
	return to, nil
}

// isMisaddressedUpload reports whether an upload's location has lost the HTTPS scheme or the port of the URL that returned
// it. That happens behind a proxy that does not forward them (distribution/distribution#996 and #2862).
func isMisaddressedUpload(location, from *url.URL) bool {
	lostTLS := location.Scheme == "http" && from.Scheme == "https"
	lostPort := location.Scheme == from.Scheme && location.Port() == ""
	return (lostTLS || lostPort) && strings.EqualFold(location.Hostname(), from.Hostname()) &&
		strings.Contains(location.Path, "/blobs/uploads/")
}

// read returns the body and closes it. If the body has more than limit bytes, it returns the first ones and an error.
func (resp *response) read(limit int64) ([]byte, error) { return resp.readWith(nil, limit) }

// readWith is like read, but uses readAll unless that is nil.
func (resp *response) readWith(readAll func(io.Reader) ([]byte, error), limit int64) ([]byte, error) {
	if readAll == nil {
		readAll = io.ReadAll
	}
	defer resp.Body.Close()
	deadline := time.AfterFunc(bodyTimeoutFactor*resp.watchdog.timeout, resp.watchdog.expire)
	defer deadline.Stop()
	body, err := readAtMost(readAll, resp.Body, limit)
	if err != nil || len(body) == 0 || !strings.EqualFold(resp.Header.Get("Content-Encoding"), "gzip") {
		return body, err
	}
	plain, err := gzip.NewReader(bytes.NewReader(body)) // the server ignored Accept-Encoding
	if err == nil {
		body, err = readAtMost(readAll, plain, limit)
	}
	if err != nil && !errors.Is(err, ErrUnsupported) {
		return nil, fmt.Errorf("%w: %w", newError(ErrUnavailable, "decompress the response"), err)
	}
	return body, err
}

func readAtMost(readAll func(io.Reader) ([]byte, error), r io.Reader, limit int64) ([]byte, error) {
	body, err := readAll(io.LimitReader(r, limit+1))
	if int64(len(body)) > limit {
		return body[:limit], newError(ErrUnsupported, "the response has more than %d bytes", limit)
	}
	return body, err
}

// discard drains and closes the body, so that the connection can be reused.
func (resp *response) discard() { _, _ = resp.read(maxErrorBody) }

// watchdog cancels a request if the server is silent for too long. Time spent by the caller does not count.
type watchdog struct {
	timeout time.Duration
	timer   *time.Timer
	cancel  context.CancelCauseFunc
	// outer returns the error of the caller's context, and cause the reason why the request was canceled.
	outer, cause func() error
}

var errIdleTimeout = errors.New("silent")

func newWatchdog(outer context.Context, timeout time.Duration) (context.Context, *watchdog) {
	ctx, cancel := context.WithCancelCause(outer)
	w := &watchdog{timeout: timeout, cancel: cancel, outer: outer.Err, cause: func() error { return context.Cause(ctx) }}
	w.timer = time.AfterFunc(timeout, w.expire)
	return ctx, w
}

func (w *watchdog) expire()              { w.cancel(errIdleTimeout) }
func (w *watchdog) reset(factor float64) { w.timer.Reset(time.Duration(factor * float64(w.timeout))) }
func (w *watchdog) pause()               { w.timer.Stop() }
func (w *watchdog) close()               { w.pause(); w.cancel(nil) }

func (w *watchdog) translateError(err error) error {
	switch {
	case w.outer() != nil:
		return w.outer()
	case errors.Is(w.cause(), errIdleTimeout):
		return newError(ErrUnavailable, "no response data for %v", w.timeout)
	}
	e := newError(ErrUnavailable, "%v", err)
	if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) && !errors.Is(err, io.EOF) {
		e.cause = err // wrapping those three would falsely signal the end of the caller's context or stream
	}
	return e
}

type watchedBody struct {
	body     io.ReadCloser
	watchdog *watchdog
}

func (b *watchedBody) Read(p []byte) (int, error) {
	b.watchdog.reset(1)
	n, err := b.body.Read(p)
	b.watchdog.pause()
	if err != nil && !isEOF(err) {
		err = b.watchdog.translateError(err)
	}
	return n, err
}

func (b *watchedBody) Close() error {
	defer b.watchdog.close()
	return b.body.Close()
}
