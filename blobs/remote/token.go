package remote

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// A token is valid for a minute unless its server says otherwise (see Distribution's "Token Authentication
	// Specification").
	defaultTokenTTL, maxTokenTTL = time.Minute, 12 * time.Hour
	// failedLoginTTL is how long a failed login is cached. A burst of logins with a wrong password can lock an account.
	failedLoginTTL = 5 * time.Second
	// MaxToken is the maximum size of a token, in bytes.
	MaxToken = 32 << 10
)

var tokenPattern = regexp.MustCompile(`^[!-~]+$`)

// token returns a bearer token for the origin of audience. The token is anonymous unless that is the registry. It does not
// reuse the cached token if that equals refused.
func (c *Client) token(ctx context.Context, chal challenge, audience *url.URL, refused string) (credentials, error) {
	// The audience is part of the key, so that a redirect target cannot obtain the registry's token by copying its challenge.
	key := strings.Join([]string{audience.Scheme, audience.Host, strconv.Quote(chal.realm), strconv.Quote(chal.service), chal.scope}, " ")
	t, err := c.cfg.Shared.Token(ctx, key, refused)
	if err != nil {
		return credentials{}, err
	}
	if t.Life <= 0 {
		t, err = c.fetchToken(ctx, chal, audience)
		if e, ok := errors.AsType[*Error](err); ok && e.Status != 0 {
			t = Token{Status: e.Status, Problem: e.Message, Life: max(e.Wait, failedLoginTTL)}
		}
		c.cfg.Shared.Offer(context.WithoutCancel(ctx), key, t)
		if t.Life <= 0 {
			return credentials{}, err
		}
	}
	if t.Status != 0 {
		return credentials{}, t.loginError()
	}
	return credentials{header: "Bearer " + t.Value, token: t.Value, secrets: []string{t.Value}, origin: audience}, nil
}

// loginError returns the error for a failed login, which is never ErrNotFound (REMOTE-5).
func (t Token) loginError() error {
	e := &Error{Kind: ErrUnavailable, Status: t.Status, Message: "the token server returned: " + t.Problem, fromTokenServer: true}
	switch t.Status {
	case http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden:
		e.Kind = ErrDenied
	case http.StatusTooManyRequests:
		e.Kind, e.Wait = ErrLimited, t.Life
	}
	return e
}

// fetchToken requests a token, and does so again if the credentials are rejected and can be renewed.
func (c *Client) fetchToken(ctx context.Context, chal challenge, audience *url.URL) (Token, error) {
	realm, err := audience.Parse(chal.realm)
	if err != nil || chal.realm == "" {
		return Token{}, newError(ErrUnavailable, "the registry requires a token but names no valid token server")
	}
	realm.User = nil
	if !sameOrigin(audience, c.root) {
		return c.requestToken(ctx, tokenGet(realm, chal), credentials{origin: realm})
	}
	for renewed := false; ; renewed = true {
		l, err := c.login(ctx)
		if err != nil {
			return Token{}, err
		}
		t, err := c.exchangeLogin(ctx, realm, chal, l)
		if renewed || !errors.Is(err, ErrDenied) || !c.renew(ctx, l) {
			return t, err
		}
	}
}

// exchangeLogin requests a token with GET or, for an identity token, with an OAuth 2 POST. If the server does not
// understand that form, it tries the other.
func (c *Client) exchangeLogin(ctx context.Context, realm *url.URL, chal challenge, l Login) (Token, error) {
	creds := Login{User: l.User, Password: cmp.Or(l.Password, l.IdentityToken), IdentityToken: l.IdentityToken}.basicCredentials(realm)
	first := func() (Token, error) { return c.requestToken(ctx, tokenGet(realm, chal), creds) }
	second := func() (Token, error) {
		return c.requestToken(ctx, tokenPost(realm, chal, l), credentials{secrets: creds.secrets, origin: realm})
	}
	if l.IdentityToken != "" {
		first, second = second, first
	}
	wrongForm := []int{http.StatusBadRequest, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented}
	t, err := first()
	if !slices.Contains(wrongForm, statusOf(err)) {
		return t, err
	}
	t, secondErr := second()
	if slices.Contains(wrongForm, statusOf(secondErr)) && statusOf(err) == http.StatusBadRequest {
		return t, err
	}
	return t, secondErr
}

// requestToken sends one token request. It is rate limited like any other, because each repository needs its own token
// and proxy users can invent names.
func (c *Client) requestToken(ctx context.Context, r *request, creds credentials) (Token, error) {
	resp, err := c.follow(ctx, r, creds)
	if err != nil {
		return Token{}, err
	}
	if resp.StatusCode == http.StatusTooManyRequests {
		c.recordRateLimit(ctx, resp.Response, r)
	}
	if resp.StatusCode/100 != 2 {
		return Token{}, resp.readError()
	}
	body, err := resp.read(4 * MaxToken)
	if ctx.Err() != nil {
		return Token{}, ctx.Err()
	}
	var parsed struct {
		Token       string          `json:"token"`
		AccessToken string          `json:"access_token"`
		ExpiresIn   json.RawMessage `json:"expires_in"`
	}
	err = cmp.Or(err, json.Unmarshal(trimBOM(body), &parsed))
	t := Token{Value: cmp.Or(parsed.Token, parsed.AccessToken), Life: defaultTokenTTL}
	if err != nil || len(t.Value) > MaxToken || !tokenPattern.MatchString(t.Value) {
		if !isMarkup(body) && (err != nil || t.Value != "") {
			body = nil // it may contain a token
		}
		return Token{}, resp.unexpected("a valid token", body)
	}
	if seconds, err := strconv.ParseFloat(string(bytes.Trim(parsed.ExpiresIn, `"`)), 64); err == nil && seconds >= 1 {
		t.Life = time.Duration(min(seconds, maxTokenTTL.Seconds()) * float64(time.Second))
	}
	t.Life -= t.Life / 5 // renew early, because a streamed body cannot be resent if its token expires in transit
	return t, nil
}

func tokenParameters(realm *url.URL, chal challenge) url.Values {
	values := realm.Query()
	if chal.service != "" {
		values.Set("service", chal.service)
	}
	return values
}

func tokenGet(realm *url.URL, chal challenge) *request {
	to, values := *realm, tokenParameters(realm, chal)
	values["scope"] = strings.Fields(chal.scope)
	to.RawQuery = values.Encode()
	return &request{method: http.MethodGet, url: &to}
}

// tokenPost returns a request as in Distribution's "OAuth2 Token Authentication".
func tokenPost(realm *url.URL, chal challenge, l Login) *request {
	values := tokenParameters(realm, chal)
	values.Set("client_id", "pontoon")
	if chal.scope != "" {
		values.Set("scope", chal.scope)
	}
	switch {
	case l.IdentityToken != "":
		values.Set("grant_type", "refresh_token")
		values.Set("refresh_token", l.IdentityToken)
	case l != Login{}:
		values.Set("grant_type", "password")
		values.Set("username", l.User)
		values.Set("password", l.Password)
	}
	form := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	return &request{method: http.MethodPost, url: realm, header: form, body: []byte(values.Encode()), private: true}
}
