package gcs

import (
	"context"
	"crypto/rsa"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// refreshEarly is how long before its expiry a token is replaced. The metadata server has a new one 5 minutes before.
	refreshEarly = 4 * time.Minute
	// fetchTimeout limits one attempt to get a token, and fetchInterval is the minimum time between two that are not
	// caused by a rejected token.
	fetchTimeout, fetchInterval = 5 * time.Second, time.Second
)

// identity is a set of credentials with its current token. The zero value is anonymous.
type identity struct {
	// source says where the credentials come from, for messages.
	source string
	fetch  func(context.Context) (*oauth2.Token, error)
	// key signs URLs. Without it, the IAM service at the URL iam does, if that is set.
	key          *rsa.PrivateKey
	iam          string
	metadataHost string
	// fetching is held while a token is fetched.
	fetching chan struct{}

	mu        sync.Mutex // guards the fields below
	current   oauth2.Token
	nextFetch time.Time
	fetchErr  error
	// email is the service account, or "" if it is not known yet or there is none.
	email string
	// signErr is why IAM did not sign. It is not asked again before nextSign.
	signErr  error
	nextSign time.Time
}

func newIdentity(fetch func(context.Context) (*oauth2.Token, error)) *identity {
	return &identity{fetch: fetch, fetching: make(chan struct{}, 1)}
}

// token returns an access token, or "" for the anonymous identity. One caller at a time fetches a new token. The others
// wait only if the old one has expired, and a failure is reported only then.
func (id *identity) token(ctx context.Context, t *transport) (string, error) {
	if id.fetch == nil {
		return "", nil
	}
	token, due, err := id.cached()
	if !due {
		return token, err
	}
	select {
	case id.fetching <- struct{}{}:
	default:
		if token != "" {
			return token, nil
		}
		select {
		case id.fetching <- struct{}{}:
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
	defer func() { <-id.fetching }()
	_, due, _ = id.cached()
	if due {
		if err := id.refresh(ctx, t); err != nil {
			return "", err
		}
	}
	token, _, err = id.cached()
	return token, err
}

// cached returns the token if it is valid, and otherwise the error of the last fetch. due reports whether to fetch.
func (id *identity) cached() (token string, due bool, err error) {
	id.mu.Lock()
	defer id.mu.Unlock()
	now := time.Now()
	due = !now.Before(id.nextFetch)
	if now.Before(id.current.Expiry) || (id.fetchErr == nil && !due) {
		return id.current.AccessToken, due, nil
	}
	return "", due, id.fetchErr
}

// refresh fetches a token and records the result. It returns an error only if ctx has ended, which says nothing about the
// credentials.
func (id *identity) refresh(ctx context.Context, t *transport) error {
	fetchCtx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	x := &tokenExchange{transport: t, id: id}
	token, err := id.fetch(x.bind(fetchCtx))
	if err == nil && token.AccessToken == "" {
		err = errors.New("the response has no token")
	}
	if err != nil && ctx.Err() != nil {
		return x.explain(err)
	}
	id.mu.Lock()
	defer id.mu.Unlock()
	id.nextFetch, id.fetchErr = time.Now().Add(fetchInterval), nil
	if err != nil {
		id.fetchErr = x.explain(err)
		return nil
	}
	id.current = *token
	if early := token.Expiry.Add(-refreshEarly); early.After(id.nextFetch) {
		id.nextFetch = early
	}
	return nil
}

// discard makes the next request fetch a new token, if token is still the current one.
func (id *identity) discard(token string) {
	id.mu.Lock()
	defer id.mu.Unlock()
	if id.current.AccessToken == token {
		id.current, id.nextFetch = oauth2.Token{}, time.Time{}
	}
}

// tokenExchange is the transport of one attempt to get a token. Package oauth2 ignores the context in some flows, and its
// errors quote whole responses and lose their types, so tokenExchange applies the context and records the failure.
type tokenExchange struct {
	transport *transport
	id        *identity
	failure   *apiError
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// bind returns a context that makes package oauth2 use x.
func (x *tokenExchange) bind(ctx context.Context) context.Context {
	return context.WithValue(ctx, oauth2.HTTPClient, &http.Client{Transport: roundTripFunc(func(r *http.Request) (*http.Response, error) {
		return x.roundTrip(r.WithContext(ctx))
	})})
}

func (x *tokenExchange) roundTrip(r *http.Request) (*http.Response, error) {
	next := x.transport.base
	if ip, _ := netip.ParseAddr(r.URL.Hostname()); ip.IsLinkLocalUnicast() || r.URL.Host == x.id.metadataHost {
		next = x.transport.direct
	}
	resp, err := next.RoundTrip(r)
	if err != nil {
		x.failure = &apiError{text: fmt.Sprintf("connect to %s: %v", r.URL.Host, err), kind: blobs.ErrUnavailable}
		return nil, x.failure
	}
	if resp.StatusCode < http.StatusMultipleChoices {
		return resp, nil
	}
	x.failure = parseError(r, resp.StatusCode, readErrorBody(resp, secretsOf(r)...))
	if resp.StatusCode == http.StatusNotFound || !errors.Is(x.failure.kind, blobs.ErrUnavailable) {
		x.failure.kind = nil
	}
	return nil, x.failure
}

// secretsOf returns the credentials in a request to a token endpoint.
func secretsOf(r *http.Request) []string {
	_, authorization, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	var form url.Values
	if r.GetBody != nil {
		if body, err := r.GetBody(); err == nil {
			text, _ := io.ReadAll(body) // it is in memory
			form, _ = url.ParseQuery(string(text))
		}
	}
	return []string{authorization, form.Get("assertion"), form.Get("subject_token"), form.Get("refresh_token"), form.Get("client_secret")}
}

// explain returns the error for a fetch that failed with err.
func (x *tokenExchange) explain(err error) *apiError {
	e := &apiError{text: printable(err.Error())}
	if x.failure != nil {
		e.text, e.kind = x.failure.text, x.failure.kind
	}
	e.text = "get a token with " + x.id.source + ": " + e.text
	switch {
	case x.id.metadataHost != "":
		e.advice = "this node has no credentials: set keyfile, or check the service account of the VM or the Workload Identity of the pod"
	case e.kind != nil:
		e.advice = "Google's token service is unreachable: check the network and proxy"
	case x.id.key != nil:
		e.advice = "the service account key was rejected: if it was deleted or rotated, replace it; also check this machine's clock"
	case x.failure != nil && x.failure.permission != "":
		e.advice = "the service account cannot be impersonated: grant the federated identity roles/iam.workloadIdentityUser on it"
	default:
		e.advice = "the credentials were rejected: check " + x.id.source + ", and the token and identity pool that it names"
	}
	return e
}
