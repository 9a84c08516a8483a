package remote

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"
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
	// scope is the space-separated list of scopes that the token needs.
	scope string
	// body can be resent, but stream cannot. private is true if body contains a secret.
	body    []byte
	stream  *upload
	private bool
	// pull is true if Docker Hub counts the request as a pull.
	pull bool
}

// response is an HTTP response whose Body has an idle timeout.
type response struct {
	*http.Response
	// from is the URL that responded, after redirects.
	from     *url.URL
	method   string
	watchdog *watchdog
}

// do sends an authenticated request and returns a 2xx response, whose Body the caller must close, or an error.
func (c *Client) do(ctx context.Context, r *request) (*response, error) {
	chal, err := c.knownChallenge(ctx)
	if err != nil {
		return nil, err
	}
	var refused string
	for canRetry := r.stream == nil; ; canRetry = false {
		creds, err := c.authenticate(ctx, chal, r.scope, refused)
		if err != nil {
			return nil, err
		}
		resp, err := c.send(ctx, r, creds.header)
		if err != nil || resp.StatusCode/100 == 2 {
			return resp, err
		}
		e := resp.readError(creds.secrets...)
		if !sameOrigin(resp.from, c.root) {
			return nil, resp.redirectedError(e, r.url)
		}
		if latest := parseChallenge(resp.Header); e.Status == http.StatusUnauthorized && latest.scheme != "" {
			c.challenge.Store(latest)
			// Do not replace a token for insufficient scope. A new token would have the same permissions and cost a
			// login.
			if canRetry && (latest.scheme != chal.scheme || latest.scheme == bearer && !latest.insufficient) {
				chal, refused = latest, creds.token
				continue
			}
		}
		if canRetry && creds.token != "" && resp.mayRejectToken(e) {
			refused = creds.token
			continue
		}
		if errors.Is(e.Kind, ErrNotFound) {
			return nil, c.confirmNotFound(ctx, resp, e)
		}
		return nil, e
	}
}

// mayRejectToken reports whether a response without a challenge may mean that the token expired early. Docker Hub has
// signaled that with a bare 401, and ECR Public signals it with 400 DENIED.
func (resp *response) mayRejectToken(e *Error) bool {
	return e.Status == http.StatusUnauthorized && parseChallenge(resp.Header).scheme == "" ||
		e.Status == http.StatusBadRequest && (e.Code == "DENIED" || resp.method == http.MethodHead)
}

// redirectedError adjusts an error from a redirect target. Such an error says nothing about the registry's content or
// permissions, unless it is a 404 from another registry for the same request: registry.k8s.io redirects all requests.
func (resp *response) redirectedError(e *Error, requested *url.URL) *Error {
	fromRegistry := strings.Contains(resp.from.Path, "/v2/") && path.Base(resp.from.Path) == path.Base(requested.Path) && resp.isFromRegistry(e)
	e.foreign = !fromRegistry && e.Status < http.StatusInternalServerError
	if !errors.Is(e.Kind, ErrLimited) && !errors.Is(e.Kind, ErrNoRoom) && (!errors.Is(e.Kind, ErrNotFound) || !fromRegistry) {
		e.Kind = ErrUnavailable
	}
	e.Message = sanitize("redirected to " + resp.from.Host + ", which returned: " + e.Message)
	return e
}

func (resp *response) isFromRegistry(e *Error) bool {
	return e.Code != "" || resp.Header.Get("Docker-Distribution-Api-Version") != ""
}

// confirmNotFound checks that a 404 came from the registry and not, for example, from a load balancer with no route
// (REMOTE-5).
func (c *Client) confirmNotFound(ctx context.Context, resp *response, e *Error) error {
	switch {
	case resp.isFromRegistry(e):
		return e
	case isHTML(resp.Response):
		return htmlError(resp.Response)
	}
	if _, err := c.probe(ctx); err != nil {
		return err
	}
	return e
}

// send waits for the rate limits, sends a request to the registry, and records the rate limit headers of the response.
func (c *Client) send(ctx context.Context, r *request, authorization string) (*response, error) {
	if err := c.waitForLimits(ctx, Cost{Request: true, Pull: r.pull}); err != nil {
		return nil, err
	}
	resp, err := c.follow(ctx, r, c.root, authorization)
	if err == nil && sameOrigin(resp.from, c.root) {
		c.recordRateLimit(ctx, resp.Response, r.pull)
		if resp.Header.Get("Pontoon-Revision") != "" || resp.Header.Get("Pontoon-Features") != "" {
			c.isPontoon.Store(true)
		}
	}
	return resp, err
}

// follow sends a request and follows redirects. It sends authorization only to the origin of trusted (REMOTE-3).
// http.Client would also send it to subdomains and other ports, and would turn a POST into a GET.
func (c *Client) follow(ctx context.Context, r *request, trusted *url.URL, authorization string) (*response, error) {
	to := r.url
	for range maxRedirects {
		if to.Scheme != "https" && to.Scheme != c.root.Scheme {
			return nil, newError(ErrUnavailable, "the registry redirects to %s://%s, which is not HTTPS: if it is behind a proxy, configure its public URL", to.Scheme, to.Host)
		}
		if !sameOrigin(to, trusted) {
			if authorization = ""; r.private {
				return nil, newError(ErrUnavailable, "the token server redirects to %s, and credentials are not sent there", to.Host)
			}
		}
		resp, err := c.roundTrip(ctx, r, to, authorization)
		if err != nil || !r.canRedirect(resp.StatusCode) {
			return resp, err
		}
		resp.discard()
		if to, err = resp.location(); err != nil {
			return nil, err
		}
	}
	return nil, newError(ErrUnavailable, "redirected %d times", maxRedirects)
}

func (r *request) canRedirect(status int) bool {
	switch status {
	case http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther:
		return r.method == http.MethodGet || r.method == http.MethodHead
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

// roundTrip sends one HTTP request. It is the only user of the transport (REMOTE-1).
func (c *Client) roundTrip(ctx context.Context, r *request, to *url.URL, authorization string) (*response, error) {
	watched, w := newWatchdog(ctx, c.cfg.Patience)
	req, err := http.NewRequestWithContext(watched, r.method, to.String(), bytes.NewReader(r.body))
	if err != nil {
		w.close()
		return nil, newError(ErrUnavailable, "the registry redirects to an invalid URL")
	}
	if r.header != nil {
		req.Header = r.header.Clone()
	}
	req.Header.Set("User-Agent", c.cfg.UserAgent)
	req.Header.Set("Accept-Encoding", "identity") // otherwise the transport would decompress the bytes that the digest covers
	if authorization != "" {
		req.Header.Set("Authorization", authorization)
	}
	if r.stream != nil && r.stream.size != 0 {
		r.stream.watchdog = w
		req.Body, req.GetBody, req.ContentLength = io.NopCloser(r.stream), nil, r.stream.size
	}
	res, err := c.cfg.Transport.RoundTrip(req) //nolint:bodyclose // closed by the caller
	if r.stream != nil {
		r.stream.stop()
	}
	if w.pause(); err != nil {
		defer w.close()
		return nil, w.translateError(err)
	}
	res.Body = &watchedBody{res.Body, w}
	return &response{res, to, r.method, w}, nil
}

func (resp *response) location() (*url.URL, error) {
	to, err := resp.from.Parse(resp.Header.Get("Location"))
	if err != nil || resp.Header.Get("Location") == "" {
		return nil, &Error{Kind: ErrUnavailable, Status: resp.StatusCode, Message: "the response has no valid Location header"}
	}
	to.User = nil
	return to, nil
}

// read returns the body, which may have at most limit bytes, and closes it.
func (resp *response) read(limit int64) ([]byte, error) {
	defer resp.Body.Close()
	deadline := time.AfterFunc(bodyTimeoutFactor*resp.watchdog.timeout, resp.watchdog.expire)
	defer deadline.Stop()
	body, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if int64(len(body)) > limit {
		return nil, newError(ErrUnsupported, "the response has more than %d bytes", limit)
	}
	return body, err
}

// discard drains and closes the body, so that the connection can be reused.
func (resp *response) discard() { _, _ = resp.read(maxErrorBody) }

func (resp *response) readError(secrets ...string) *Error {
	body, _ := resp.read(maxErrorBody) // the status suffices if the body cannot be read
	return parseErrorResponse(resp.Response, body, secrets...)
}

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
	if b.watchdog.pause(); err != nil && !isEOF(err) {
		err = b.watchdog.translateError(err)
	}
	return n, err
}

func (b *watchedBody) Close() error {
	defer b.watchdog.close()
	return b.body.Close()
}
