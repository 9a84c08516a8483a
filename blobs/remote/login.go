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
	// A token lives a minute unless its server says otherwise (distribution's "Token Authentication Specification").
	defaultLife, maxLife = time.Minute, 12 * time.Hour
	// failedLife is how long a login that failed is not tried again: a burst with a wrong password locks accounts.
	failedLife = 5 * time.Second
	// MaxToken bounds the bytes of a token.
	MaxToken = 32 << 10
)

var (
	schemePattern    = regexp.MustCompile(`(?i)(?:^|,)\s*(basic|bearer)(?:\s|$)`)
	parameterPattern = regexp.MustCompile(`([A-Za-z_]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,"]*))`)
	tokenPattern     = regexp.MustCompile(`^[!-~]+$`)
)

// challenge is what WWW-Authenticate says. Without a scheme, no login is asked for.
type challenge struct {
	scheme, realm, service string
	insufficient           bool
}

// challengeOf prefers tokens, with which the password travels less.
func challengeOf(h http.Header) *challenge {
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
			said := map[string]string{}
			for _, p := range parameterPattern.FindAllStringSubmatch(line[at[3]:], -1) {
				said[strings.ToLower(p[1])] = strings.ReplaceAll(p[2], `\`, "") + p[3]
			}
			return &challenge{bearer, said["realm"], said["service"], said["error"] == "insufficient_scope"}
		}
	}
	return c
}

// Ping says whether a registry answers at the URL, and takes the login.
func (c *Client) Ping(ctx context.Context) (err error) {
	defer c.about(&err, "log in")
	a, err := c.do(ctx, &request{method: http.MethodGet, url: c.root})
	if err != nil {
		if errors.Is(err, ErrNotFound) {
			return c.noRegistry()
		}
		return err
	}
	if a.discard(); isPage(a.Response) {
		return pageError(a.Response)
	}
	return nil
}

// RefusesLogin says whether the client has a login, and the registry denies it whatever the repository. It costs a request.
func (c *Client) RefusesLogin(ctx context.Context) bool {
	return c.cfg.Login != nil && errors.Is(c.Ping(ctx), ErrDenied)
}

func (c *Client) noRegistry() error {
	return failure(ErrUnavailable, "no registry found at %s: check the URL and any proxy in front of the registry", c.root)
}

// knownChallenge asks /v2/ before anything else is asked: some registries tell strangers 404 of what a login would find.
func (c *Client) knownChallenge(ctx context.Context) (*challenge, error) {
	if how := c.challenge.Load(); how != nil {
		return how, nil
	}
	long := time.NewTimer(c.cfg.Patience)
	defer long.Stop()
	select {
	case c.probing <- struct{}{}:
		defer func() { <-c.probing }()
	case <-long.C:
		return nil, failure(ErrUnavailable, "no response for %v", c.cfg.Patience)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if how := c.challenge.Load(); how != nil {
		return how, nil
	}
	how, err := c.probe(ctx)
	if err == nil {
		c.challenge.Store(how)
	}
	return how, err
}

func (c *Client) probe(ctx context.Context) (*challenge, error) {
	a, err := c.ask(ctx, &request{method: http.MethodGet, url: c.root}, "")
	if err != nil {
		return nil, err
	}
	e, how, own := a.refusal(), challengeOf(a.Header), sameOrigin(a.from, c.root)
	switch ok := a.StatusCode == http.StatusOK; {
	case own && how.scheme != "" && (ok || a.StatusCode == http.StatusUnauthorized):
		return how, nil
	case ok && isPage(a.Response) && a.Header.Get("Docker-Distribution-Api-Version") == "":
		return nil, pageError(a.Response)
	case ok:
		return &challenge{}, nil
	case !own && !errors.Is(e.Kind, ErrNotFound):
		return nil, a.elsewhere(e, c.root)
	case errors.Is(e.Kind, ErrLimited), errors.Is(e.Kind, ErrDenied), errors.Is(e.Kind, ErrUnavailable):
		return nil, e
	}
	return nil, c.noRegistry()
}

// proof is the value of Authorization, the token in it, and what of it must not be repeated.
type proof struct {
	header, token string
	secrets       []string
}

func (l Login) proof() proof {
	if l.User == "" && l.Password == "" {
		return proof{secrets: []string{l.IdentityToken}}
	}
	both := base64.StdEncoding.EncodeToString([]byte(l.User + ":" + l.Password))
	return proof{header: "Basic " + both, secrets: []string{both, l.Password, l.IdentityToken}}
}

func (c *Client) login(ctx context.Context) (Login, error) {
	if c.cfg.Login == nil {
		return Login{}, nil
	}
	l, err := c.cfg.Login(ctx)
	if _, typed := errors.AsType[*Error](err); err != nil && !typed {
		err = cmp.Or(ctx.Err(), error(failure(ErrDenied, "get the password: %v", err)))
	}
	return l, err
}

// prove answers a challenge, with another token than the one that was refused.
func (c *Client) prove(ctx context.Context, how *challenge, scope, refused string) (proof, error) {
	switch how.scheme {
	case "":
		return proof{}, nil
	case basic:
		l, err := c.login(ctx)
		return l.proof(), err
	}
	t, err := c.cfg.Shared.Token(ctx, scope, refused)
	if err != nil {
		return proof{}, err
	}
	if t.Life <= 0 {
		t, err = c.fetchToken(ctx, how, scope)
		if e, ok := errors.AsType[*Error](err); ok && e.Status != 0 {
			t = Token{Status: e.Status, Problem: e.Message, Life: max(e.Wait, failedLife)}
		}
		if c.cfg.Shared.Offer(context.WithoutCancel(ctx), scope, t); t.Life <= 0 {
			return proof{}, err
		}
	}
	if t.Status != 0 {
		return proof{}, t.failure()
	}
	return proof{"Bearer " + t.Value, t.Value, []string{t.Value}}, nil
}

// failure is the error of a failed login, which is never ErrNotFound (REMOTE-5).
func (t Token) failure() error {
	e := &Error{Kind: ErrUnavailable, Status: t.Status, Message: "the token server returned: " + t.Problem}
	switch t.Status {
	case http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden:
		e.Kind = ErrDenied
	case http.StatusTooManyRequests:
		e.Kind, e.Wait = ErrLimited, t.Life
	}
	return e
}

func (c *Client) fetchToken(ctx context.Context, how *challenge, scope string) (Token, error) {
	realm, err := c.root.Parse(how.realm)
	if err != nil || how.realm == "" {
		return Token{}, failure(ErrUnavailable, "the registry requires a token but names no valid token server")
	}
	l, err := c.login(ctx)
	if err == nil { // each name has a token of its own, and whoever pulls through a proxy can make names up
		err = c.spend(ctx, Cost{Request: true})
	}
	if err != nil {
		return Token{}, err
	}
	proof, r := l.proof(), tokenRequest(realm, how.service, scope, l.IdentityToken)
	if r.private {
		proof.header = ""
	}
	a, err := c.follow(ctx, r, realm, proof.header)
	if err != nil {
		return Token{}, err
	}
	if a.StatusCode == http.StatusTooManyRequests {
		c.hear(ctx, a.Response, false)
	}
	if a.StatusCode != http.StatusOK {
		return Token{}, a.refusal(proof.secrets...)
	}
	body, err := a.read(4 * MaxToken)
	if ctx.Err() != nil {
		return Token{}, ctx.Err()
	}
	var said struct {
		Token       string      `json:"token"`
		AccessToken string      `json:"access_token"`
		ExpiresIn   json.Number `json:"expires_in"`
	}
	err = cmp.Or(err, json.Unmarshal(body, &said))
	t := Token{Value: cmp.Or(said.Token, said.AccessToken), Life: defaultLife}
	if err != nil || len(t.Value) > MaxToken || !tokenPattern.MatchString(t.Value) {
		return Token{}, &Error{Kind: ErrUnavailable, Status: a.StatusCode, Message: "an invalid token"}
	}
	if seconds, err := said.ExpiresIn.Float64(); err == nil && seconds >= 1 {
		t.Life = time.Duration(min(seconds, maxLife.Seconds()) * float64(time.Second))
	}
	t.Life -= t.Life / 5 // so that it does not end on its way, before a stream that cannot be sent again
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
