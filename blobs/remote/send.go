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
	// maxRefusal is how much is read of an answer that says no.
	maxRefusal = 64 << 10
	// A body that is read into memory may take so many times Config.Patience, however it trickles.
	wholeBody = 4
)

type request struct {
	method string
	url    *url.URL
	header http.Header
	// scope is what a token must allow; several are parted by blanks.
	scope string
	// body can be sent again, and stream cannot. private says that the body holds a secret.
	body    []byte
	stream  *upload
	private bool
	// pull says that Docker Hub counts it.
	pull bool
}

// answer is a response whose Body is watched.
type answer struct {
	*http.Response
	// from is who gave it, after redirects.
	from   *url.URL
	method string
	watch  *watch
}

// do answers a success, whose Body the caller closes, or an error.
func (c *Client) do(ctx context.Context, r *request) (*answer, error) {
	how, err := c.knownChallenge(ctx)
	if err != nil {
		return nil, err
	}
	var refused string
	for again := r.stream == nil; ; again = false {
		proof, err := c.prove(ctx, how, r.scope, refused)
		if err != nil {
			return nil, err
		}
		a, err := c.ask(ctx, r, proof.header)
		if err != nil || a.StatusCode/100 == 2 {
			return a, err
		}
		e := a.refusal(proof.secrets...)
		if !sameOrigin(a.from, c.root) {
			return nil, a.elsewhere(e, r.url)
		}
		if now := challengeOf(a.Header); e.Status == http.StatusUnauthorized && now.scheme != "" {
			c.challenge.Store(now)
			// A token that lacks a right is good for what it has: another would be the same, and cost a login.
			if again && (now.scheme != how.scheme || now.scheme == bearer && !now.insufficient) {
				how, refused = now, proof.token
				continue
			}
		}
		if again && proof.token != "" && a.mayRefuseToken(e) {
			refused = proof.token
			continue
		}
		if errors.Is(e.Kind, ErrNotFound) {
			return nil, c.believe(ctx, a, e)
		}
		return nil, e
	}
}

// mayRefuseToken says whether an answer without a challenge may mean that a token has ended early. Docker Hub has said that with a
// bare 401, and ECR Public says it with 400 DENIED.
func (a *answer) mayRefuseToken(e *Error) bool {
	return e.Status == http.StatusUnauthorized && challengeOf(a.Header).scheme == "" ||
		e.Status == http.StatusBadRequest && (e.Code == "DENIED" || a.method == http.MethodHead)
}

// elsewhere is the refusal of a server to which the registry has sent us. It says nothing of what the registry has or allows, but
// for the 404 of another registry that was passed the same question: registry.k8s.io answers none itself.
func (a *answer) elsewhere(e *Error, asked *url.URL) *Error {
	registry := strings.Contains(a.from.Path, "/v2/") && path.Base(a.from.Path) == path.Base(asked.Path) && a.isRegistrys(e)
	e.foreign = !registry && e.Status < http.StatusInternalServerError
	if !errors.Is(e.Kind, ErrLimited) && !errors.Is(e.Kind, ErrNoRoom) && (!errors.Is(e.Kind, ErrNotFound) || !registry) {
		e.Kind = ErrUnavailable
	}
	e.Message = plain("redirected to " + a.from.Host + ", which returned: " + e.Message)
	return e
}

func (a *answer) isRegistrys(e *Error) bool {
	return e.Code != "" || a.Header.Get("Docker-Distribution-Api-Version") != ""
}

// believe judges a 404, which a balancer without a route answers too (REMOTE-5).
func (c *Client) believe(ctx context.Context, a *answer, e *Error) error {
	switch {
	case a.isRegistrys(e):
		return e
	case isPage(a.Response):
		return pageError(a.Response)
	}
	if _, err := c.probe(ctx); err != nil {
		return err
	}
	return e
}

// ask sends one request to the registry when its turn has come, and notes what the answer says of limits.
func (c *Client) ask(ctx context.Context, r *request, authorization string) (*answer, error) {
	if err := c.spend(ctx, Cost{Request: true, Pull: r.pull}); err != nil {
		return nil, err
	}
	a, err := c.follow(ctx, r, c.root, authorization)
	if err == nil && sameOrigin(a.from, c.root) {
		c.hear(ctx, a.Response, r.pull)
		if a.Header.Get("Pontoon-Revision") != "" || a.Header.Get("Pontoon-Features") != "" {
			c.isPontoon.Store(true)
		}
	}
	return a, err
}

// follow sends a request and follows its redirects. Only trusted gets the authorization (REMOTE-3). http.Client would give it to
// subdomains and other ports too, and would turn a POST into a GET.
func (c *Client) follow(ctx context.Context, r *request, trusted *url.URL, authorization string) (*answer, error) {
	to := r.url
	for range maxRedirects {
		if to.Scheme != "https" && to.Scheme != c.root.Scheme {
			return nil, failure(ErrUnavailable, "the registry redirects to %s://%s, which is not HTTPS: if it is behind a proxy, configure its public URL", to.Scheme, to.Host)
		}
		if !sameOrigin(to, trusted) {
			if authorization = ""; r.private {
				return nil, failure(ErrUnavailable, "the token server redirects to %s, and credentials are not sent there", to.Host)
			}
		}
		a, err := c.exchange(ctx, r, to, authorization)
		if err != nil || !r.follows(a.StatusCode) {
			return a, err
		}
		a.discard()
		if to, err = a.location(); err != nil {
			return nil, err
		}
	}
	return nil, failure(ErrUnavailable, "redirected %d times", maxRedirects)
}

func (r *request) follows(status int) bool {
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

// exchange is the one place that uses the transport (REMOTE-1).
func (c *Client) exchange(ctx context.Context, r *request, to *url.URL, authorization string) (*answer, error) {
	watched, w := newWatch(ctx, c.cfg.Patience)
	req, err := http.NewRequestWithContext(watched, r.method, to.String(), bytes.NewReader(r.body))
	if err != nil {
		w.end()
		return nil, failure(ErrUnavailable, "the registry redirects to an invalid URL")
	}
	if r.header != nil {
		req.Header = r.header.Clone()
	}
	req.Header.Set("User-Agent", c.cfg.UserAgent)
	req.Header.Set("Accept-Encoding", "identity") // or the transport would unpack what a digest describes packed
	if authorization != "" {
		req.Header.Set("Authorization", authorization)
	}
	if r.stream != nil && r.stream.size != 0 {
		r.stream.watch = w
		req.Body, req.GetBody, req.ContentLength = io.NopCloser(r.stream), nil, r.stream.size
	}
	res, err := c.cfg.Transport.RoundTrip(req) //nolint:bodyclose // by whoever gets the answer
	if r.stream != nil {
		r.stream.stop()
	}
	if w.rest(); err != nil {
		defer w.end()
		return nil, w.explain(err)
	}
	res.Body = &watchedBody{res.Body, w}
	return &answer{res, to, r.method, w}, nil
}

func (a *answer) location() (*url.URL, error) {
	to, err := a.from.Parse(a.Header.Get("Location"))
	if err != nil || a.Header.Get("Location") == "" {
		return nil, &Error{Kind: ErrUnavailable, Status: a.StatusCode, Message: "the response has no valid Location header"}
	}
	to.User = nil
	return to, nil
}

// read answers the body, of at most so many bytes, and closes it.
func (a *answer) read(most int64) ([]byte, error) {
	defer a.Body.Close()
	slow := time.AfterFunc(wholeBody*a.watch.patience, a.watch.giveUp)
	defer slow.Stop()
	body, err := io.ReadAll(io.LimitReader(a.Body, most+1))
	if int64(len(body)) > most {
		return nil, failure(ErrUnsupported, "the response has more than %d bytes", most)
	}
	return body, err
}

// discard reads a body that does not matter, so that its connection can serve again.
func (a *answer) discard() { _, _ = a.read(maxRefusal) }

func (a *answer) refusal(hidden ...string) *Error {
	body, _ := a.read(maxRefusal) // the status is the answer; words only add to it
	return refusal(a.Response, body, hidden...)
}

// watch ends an exchange in which the other side is silent for too long. Time that we take does not count.
type watch struct {
	patience time.Duration
	timer    *time.Timer
	cancel   context.CancelCauseFunc
	// outer is the error of the caller's context, and cause why the exchange was ended.
	outer, cause func() error
}

var errSilent = errors.New("silent")

func newWatch(outer context.Context, patience time.Duration) (context.Context, *watch) {
	ctx, cancel := context.WithCancelCause(outer)
	w := &watch{patience: patience, cancel: cancel, outer: outer.Err, cause: func() error { return context.Cause(ctx) }}
	w.timer = time.AfterFunc(patience, w.giveUp)
	return ctx, w
}

func (w *watch) giveUp()            { w.cancel(errSilent) }
func (w *watch) wait(times float64) { w.timer.Reset(time.Duration(times * float64(w.patience))) }
func (w *watch) rest()              { w.timer.Stop() }
func (w *watch) end()               { w.rest(); w.cancel(nil) }

func (w *watch) explain(err error) error {
	switch {
	case w.outer() != nil:
		return w.outer()
	case errors.Is(w.cause(), errSilent):
		return failure(ErrUnavailable, "no response data for %v", w.patience)
	}
	e := failure(ErrUnavailable, "%v", err)
	if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) && !errors.Is(err, io.EOF) {
		e.cause = err // those three would tell the caller of a context or a stream that has not ended
	}
	return e
}

type watchedBody struct {
	body  io.ReadCloser
	watch *watch
}

func (b *watchedBody) Read(p []byte) (int, error) {
	b.watch.wait(1)
	n, err := b.body.Read(p)
	if b.watch.rest(); err != nil && !ended(err) {
		err = b.watch.explain(err)
	}
	return n, err
}

func (b *watchedBody) Close() error {
	defer b.watch.end()
	return b.body.Close()
}
