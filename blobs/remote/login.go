package remote

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"
)

const (
	basic, bearer = "basic", "bearer"
	// A token is valid for a minute unless its server says otherwise (see Distribution's "Token Authentication
	// Specification").
	defaultTokenTTL, maxTokenTTL = time.Minute, 12 * time.Hour
	// failedLoginTTL is how long a failed login is cached. A burst of logins with a wrong password can lock an account.
	failedLoginTTL = 5 * time.Second
	// MaxToken is the maximum size of a token, in bytes.
	MaxToken = 32 << 10
)

var (
	schemePattern    = regexp.MustCompile(`(?i)(?:^|,)\s*(basic|bearer)(?:\s|$)`)
	parameterPattern = regexp.MustCompile(`([A-Za-z_]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,"]*))`)
	tokenPattern     = regexp.MustCompile(`^[!-~]+$`)
)

// challenge is a parsed WWW-Authenticate header. An empty scheme means that no authentication is required.
type challenge struct {
	scheme, realm, service string
	insufficient           bool
}

// parseChallenge parses WWW-Authenticate. It prefers Bearer to Basic, so that the password is sent less often.
func parseChallenge(h http.Header) *challenge {
	c := &challenge{}
	for _, line := range h.Values("Www-Authenticate") {
		found := schemePattern.FindAllStringSubmatchIndex(line, -1)
		for i, at := range found {
			if c.scheme = strings.ToLower(line[at[2]:at[3]]); c.scheme != bearer {
				continue
			}
			if i+1 < len(found) {
				line = line[:found[i+1][0]]
			}
			parsed := map[string]string{}
			for _, p := range parameterPattern.FindAllStringSubmatch(line[at[3]:], -1) {
				parsed[strings.ToLower(p[1])] = strings.ReplaceAll(p[2], `\`, "") + p[3]
			}
			return &challenge{bearer, parsed["realm"], parsed["service"], parsed["error"] == "insufficient_scope"}
		}
	}
	return c
}

// Ping checks that a registry responds at the URL and accepts the credentials.
func (c *Client) Ping(ctx context.Context) (err error) {
	defer c.wrapError(&err, "log in")
	resp, err := c.do(ctx, &request{method: http.MethodGet, url: c.root})
	if err != nil {
		if errors.Is(err, ErrNotFound) {
			return c.noRegistryError()
		}
		return err
	}
	if resp.discard(); isHTML(resp.Response) {
		return htmlError(resp.Response)
	}
	return nil
}

// RefusesLogin reports whether the client has credentials that the registry rejects regardless of the repository. It
// sends a request.
func (c *Client) RefusesLogin(ctx context.Context) bool {
	return c.cfg.Login != nil && errors.Is(c.Ping(ctx), ErrDenied)
}

func (c *Client) noRegistryError() error {
	return newError(ErrUnavailable, "no registry found at %s: check the URL and any proxy in front of the registry", c.root)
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
	resp, err := c.send(ctx, &request{method: http.MethodGet, url: c.root}, "")
	if err != nil {
		return nil, err
	}
	e, chal, fromRegistry := resp.readError(), parseChallenge(resp.Header), sameOrigin(resp.from, c.root)
	switch ok := resp.StatusCode == http.StatusOK; {
	case fromRegistry && chal.scheme != "" && (ok || resp.StatusCode == http.StatusUnauthorized):
		return chal, nil
	case ok && isHTML(resp.Response) && resp.Header.Get("Docker-Distribution-Api-Version") == "":
		return nil, htmlError(resp.Response)
	case ok:
		return &challenge{}, nil
	case !fromRegistry && !errors.Is(e.Kind, ErrNotFound):
		return nil, resp.redirectedError(e, c.root)
	case errors.Is(e.Kind, ErrLimited), errors.Is(e.Kind, ErrDenied), errors.Is(e.Kind, ErrUnavailable):
		return nil, e
	}
	return nil, c.noRegistryError()
}

// credentials holds an Authorization header, the bearer token in it, and the secrets to redact from errors.
type credentials struct {
	header, token string
	secrets       []string
}

func (l Login) basicCredentials() credentials {
	if l.User == "" && l.Password == "" {
		return credentials{secrets: []string{l.IdentityToken}}
	}
	encoded := base64.StdEncoding.EncodeToString([]byte(l.User + ":" + l.Password))
	return credentials{header: "Basic " + encoded, secrets: []string{encoded, l.Password, l.IdentityToken}}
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

// authenticate returns credentials that satisfy the challenge. It does not reuse the cached token if that equals refused.
func (c *Client) authenticate(ctx context.Context, chal *challenge, scope, refused string) (credentials, error) {
	switch chal.scheme {
	case "":
		return credentials{}, nil
	case basic:
		l, err := c.login(ctx)
		return l.basicCredentials(), err
	}
	t, err := c.cfg.Shared.Token(ctx, scope, refused)
	if err != nil {
		return credentials{}, err
	}
	if t.Life <= 0 {
		t, err = c.fetchToken(ctx, chal, scope)
		if e, ok := errors.AsType[*Error](err); ok && e.Status != 0 {
			t = Token{Status: e.Status, Problem: e.Message, Life: max(e.Wait, failedLoginTTL)}
		}
		if c.cfg.Shared.Offer(context.WithoutCancel(ctx), scope, t); t.Life <= 0 {
			return credentials{}, err
		}
	}
	if t.Status != 0 {
		return credentials{}, t.loginError()
	}
	return credentials{"Bearer " + t.Value, t.Value, []string{t.Value}}, nil
}

// loginError returns the error for a failed login, which is never ErrNotFound (REMOTE-5).
func (t Token) loginError() error {
	e := &Error{Kind: ErrUnavailable, Status: t.Status, Message: "the token server returned: " + t.Problem}
	switch t.Status {
	case http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden:
		e.Kind = ErrDenied
	case http.StatusTooManyRequests:
		e.Kind, e.Wait = ErrLimited, t.Life
	}
	return e
}

func (c *Client) fetchToken(ctx context.Context, chal *challenge, scope string) (Token, error) {
	realm, err := c.root.Parse(chal.realm)
	if err != nil || chal.realm == "" {
		return Token{}, newError(ErrUnavailable, "the registry requires a token but names no valid token server")
	}
	l, err := c.login(ctx)
	if err == nil { // rate limited, because each repository needs its own token and proxy users can invent names
		err = c.waitForLimits(ctx, Cost{Request: true})
	}
	if err != nil {
		return Token{}, err
	}
	creds, r := l.basicCredentials(), tokenRequest(realm, chal.service, scope, l.IdentityToken)
	if r.private {
		creds.header = ""
	}
	resp, err := c.follow(ctx, r, realm, creds.header)
	if err != nil {
		return Token{}, err
	}
	if resp.StatusCode == http.StatusTooManyRequests {
		c.recordRateLimit(ctx, resp.Response, false)
	}
	if resp.StatusCode != http.StatusOK {
		return Token{}, resp.readError(creds.secrets...)
	}
	body, err := resp.read(4 * MaxToken)
	if ctx.Err() != nil {
		return Token{}, ctx.Err()
	}
	var parsed struct {
		Token       string      `json:"token"`
		AccessToken string      `json:"access_token"`
		ExpiresIn   json.Number `json:"expires_in"`
	}
	err = cmp.Or(err, json.Unmarshal(body, &parsed))
	t := Token{Value: cmp.Or(parsed.Token, parsed.AccessToken), Life: defaultTokenTTL}
	if err != nil || len(t.Value) > MaxToken || !tokenPattern.MatchString(t.Value) {
		return Token{}, &Error{Kind: ErrUnavailable, Status: resp.StatusCode, Message: "an invalid token"}
	}
	if seconds, err := parsed.ExpiresIn.Float64(); err == nil && seconds >= 1 {
		t.Life = time.Duration(min(seconds, maxTokenTTL.Seconds()) * float64(time.Second))
	}
	t.Life -= t.Life / 5 // renew early, because a streamed body cannot be resent if its token expires in transit
	return t, nil
}

func tokenRequest(realm *url.URL, service, scope, identityToken string) *request {
	to, values := *realm, realm.Query()
	to.User = nil
	if service != "" {
		values.Set("service", service)
	}
	if identityToken == "" {
		values["scope"] = strings.Fields(scope)
		to.RawQuery = values.Encode()
		return &request{method: http.MethodGet, url: &to}
	}
	values.Set("grant_type", "refresh_token")
	values.Set("refresh_token", identityToken)
	values.Set("client_id", "pontoon")
	values.Set("scope", scope)
	form := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	return &request{method: http.MethodPost, url: &to, header: form, body: []byte(values.Encode()), private: true}
}
