package harness

import (
	"encoding/json"
	"net/http"
	"net/url"
	"testing"
)

// AuthTransport sets the Authorization header of every request, unless the value is empty.
type AuthTransport struct {
	Authorization string
	Next          http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (l AuthTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if l.Authorization != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", l.Authorization)
	}
	return l.Next.RoundTrip(r)
}

// WithAuth returns a client that shares r's connections and sends the Authorization header.
func (r *Client) WithAuth(authorization string) *Client {
	return &Client{BaseURL: r.BaseURL, HTTP: &http.Client{Timeout: r.HTTP.Timeout, Transport: AuthTransport{authorization, r.HTTP.Transport}}}
}

// Bearer requests a token for the catalog and for all actions on the repositories, and returns it as an Authorization
// value.
func (r *Client) Bearer(t testing.TB, account Account, repositories ...string) string {
	t.Helper()
	scopes := []string{"registry:catalog:*"}
	for _, name := range repositories {
		scopes = append(scopes, "repository:"+name+":pull,push,delete")
	}
	return r.BearerForScopes(t, account, scopes...)
}

// BearerForScopes is Bearer for exactly the given scopes.
func (r *Client) BearerForScopes(t testing.TB, account Account, scopes ...string) string {
	t.Helper()
	query := url.Values{"service": {"pontoon"}, "scope": scopes}
	a, err := r.WithAuth(account.BasicAuth()).Expect(t.Context(), http.StatusOK, http.MethodGet, TokenPath+"?"+query.Encode(), nil, nil)
	var granted struct{ Token string }
	if err != nil || json.Unmarshal(a.Body, &granted) != nil || granted.Token == "" {
		t.Fatalf("%s issued no token to %q: %v", r.BaseURL, account.Name, err)
	}
	return "Bearer " + granted.Token
}
