package remote

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"net/url"
	"time"
)

// Ping checks that a registry responds at the URL and accepts the credentials. Without credentials, a challenge is enough:
// Quay, Harbor and GitLab serve public images, but issue no anonymous token without a scope.
func (c *Client) Ping(ctx context.Context) (err error) {
	defer c.wrapError(&err, "log in")
	resp, err := c.do(ctx, &request{method: http.MethodGet, url: c.root})
	e, _ := errors.AsType[*Error](err)
	chal := c.challenge.Load()
	switch {
	case errors.Is(err, ErrNotFound):
		return c.noRegistryError(e)
	case errors.Is(err, ErrDenied) && (e.redirected || (chal != nil && chal.scheme != "" && c.isAnonymous(ctx))):
		_, err = c.probe(ctx)
		return err
	case err != nil:
		return err
	case isHTML(resp.Response) && !resp.hasRegistryHeader():
		return resp.htmlError()
	}
	resp.discard()
	return nil
}

// CheckLogin is like Ping, but also returns ErrDenied if the registry asks for a password and the client has none.
func (c *Client) CheckLogin(ctx context.Context) (err error) {
	lacksPassword := func() bool {
		chal := c.challenge.Load()
		return chal != nil && chal.scheme == basic && c.isAnonymous(ctx)
	}
	if !lacksPassword() { // otherwise one request is enough
		if err := c.Ping(ctx); err != nil || !lacksPassword() {
			return err
		}
	}
	defer c.wrapError(&err, "log in")
	resp, err := c.do(ctx, &request{method: http.MethodGet, url: c.root})
	if err == nil {
		resp.discard()
	}
	return err
}

// RefusesLogin reports whether the client has credentials that the registry rejects regardless of the repository. It
// sends a request.
func (c *Client) RefusesLogin(ctx context.Context) bool {
	return c.cfg.Login != nil && errors.Is(c.Ping(ctx), ErrDenied)
}

func (c *Client) noRegistryError(e *Error) error {
	return newError(ErrUnavailable, "no registry found at %s: %s; it returned %d: %s", c.root, proxyAdvice, e.Status, e.Message)
}

// knownChallenge returns the registry's challenge, probing /v2/ on first use. The probe must come first because some
// registries respond 404 instead of 401 to unauthenticated requests.
func (c *Client) knownChallenge(ctx context.Context) (*challenge, error) {
	if chal := c.challenge.Load(); chal != nil {
		return chal, nil
	}
	timer := time.NewTimer(c.cfg.Patience)
	defer timer.Stop()
	select {
	case c.probing <- struct{}{}:
		defer func() { <-c.probing }()
	case <-timer.C:
		return nil, newError(ErrUnavailable, "no response for %v", c.cfg.Patience)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if chal := c.challenge.Load(); chal != nil {
		return chal, nil
	}
	chal, err := c.probe(ctx)
	if err == nil {
		c.challenge.Store(chal)
	}
	return chal, err
}

func (c *Client) probe(ctx context.Context) (*challenge, error) {
	resp, err := c.send(ctx, &request{method: http.MethodGet, url: c.root}, credentials{})
	if err != nil {
		return nil, err
	}
	chal, _ := parseChallenge(resp.Header)
	e, fromRegistry := resp.readError(), sameOrigin(resp.from, c.root)
	switch ok, unauthorized := resp.StatusCode/100 == 2, resp.StatusCode == http.StatusUnauthorized; {
	case fromRegistry && chal.scheme != "" && (ok || unauthorized):
		return &chal, nil
	case fromRegistry && unauthorized && resp.isFromRegistry(e) && !c.isAnonymous(ctx): // it names no scheme that this client knows
		return &challenge{scheme: basic}, nil
	case ok && isHTML(resp.Response) && !resp.hasRegistryHeader():
		return nil, e
	case ok, resp.isRegistryChallenge(): // a redirect target's challenge does not apply to the registry
		return &challenge{}, nil
	case !fromRegistry && !errors.Is(e.Kind, ErrNotFound):
		return nil, resp.redirectedError(e, c.root)
	case errors.Is(e.Kind, ErrLimited), errors.Is(e.Kind, ErrDenied), errors.Is(e.Kind, ErrUnavailable):
		return nil, e
	}
	return nil, c.noRegistryError(e)
}

// credentials authenticate a request.
type credentials struct {
	// header is the Authorization header, and token the bearer token in it.
	header, token string
	// origin is the only origin that receives them (REMOTE-3). If it is nil, that is the registry's.
	origin *url.URL
	// login is the source of a Basic header. secrets are redacted from errors.
	login   Login
	secrets []string
}

func (l Login) basicCredentials(origin *url.URL) credentials {
	creds := credentials{origin: origin, login: l}
	if l.User != "" || l.Password != "" {
		encoded := base64.StdEncoding.EncodeToString([]byte(l.User + ":" + l.Password))
		creds.header, creds.secrets = "Basic "+encoded, []string{encoded}
	}
	creds.secrets = append(creds.secrets, l.Password, l.IdentityToken, url.QueryEscape(l.Password), url.QueryEscape(l.IdentityToken))
	return creds
}

func (c *Client) login(ctx context.Context) (Login, error) {
	if c.cfg.Login == nil {
		return Login{}, nil
	}
	l, err := c.cfg.Login(ctx)
	if _, typed := errors.AsType[*Error](err); err != nil && !typed {
		err = cmp.Or(ctx.Err(), error(newError(ErrDenied, "get the password: %v", err)))
	}
	return l, err
}

func (c *Client) isAnonymous(ctx context.Context) bool {
	l, err := c.login(ctx)
	return err == nil && l == Login{}
}

type loginRejectedKey struct{}

// LoginRejected reports, for the context of a call of Config.Login, whether the registry has just rejected the previous
// result. A function that caches credentials should then renew them. The request is retried if they differ.
func LoginRejected(ctx context.Context) bool { return ctx.Value(loginRejectedKey{}) != nil }

// renew reports whether Config.Login has replaced the rejected credentials.
func (c *Client) renew(ctx context.Context, rejected Login) bool {
	l, err := c.login(context.WithValue(ctx, loginRejectedKey{}, true))
	return err == nil && l != rejected
}

// authenticate returns credentials that satisfy the challenge. It does not reuse the cached token if that equals refused.
func (c *Client) authenticate(ctx context.Context, chal challenge, refused string) (credentials, error) {
	switch chal.scheme {
	case "":
		return credentials{}, nil
	case basic:
		l, err := c.login(ctx)
		return l.basicCredentials(c.root), err
	}
	return c.token(ctx, chal, c.root, refused)
}
