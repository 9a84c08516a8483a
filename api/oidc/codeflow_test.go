package oidc

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"testing"

	"golang.org/x/oauth2"

	"github.com/pontoon-registry/pontoon/api/auth"
)

// provider is an issuer on loopback. The authorization code selects the response of its token endpoint.
type provider struct {
	*Issuers
	discoveries, strays atomic.Int32
}

func newProvider(t *testing.T, authorize string) *provider {
	p, mux := &provider{}, http.NewServeMux()
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		p.discoveries.Add(1)
		fmt.Fprintf(w, `{"issuer": %q, "jwks_uri": "%[1]s/keys", "token_endpoint": "%[1]s/token", "authorization_endpoint": %q}`, s.URL, authorize)
	})
	mux.HandleFunc("/", func(http.ResponseWriter, *http.Request) { p.strays.Add(1) })
	mux.HandleFunc("POST /token", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch code := r.FormValue("code"); code {
		case "good":
			fmt.Fprintf(w, `{"access_token": "a", "id_token": %q}`, r.PostForm.Encode()+r.Header.Get("Authorization"))
		case "bare":
			io.WriteString(w, `{"access_token": "a"}`)
		case "moved":
			http.Redirect(w, r, "/other", http.StatusTemporaryRedirect)
		case "down":
			http.Error(w, `{"error": "at 192.0.2.1"}`, http.StatusBadGateway)
		default:
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, `{"error": "invalid_grant", "error_description": "%s was used"}`, code)
		}
	})
	p.Issuers = startIssuers(t, Entry{Name: "corp", Issuer: s.URL, BearerFile: writeTemp(t, "for-keys"), People: &People{Allow: map[string][]string{"sub": {"*"}}}})
	return p
}

func someTrip() auth.Trip {
	return auth.Trip{Provider: "corp", Redirect: "https://registry.test/back", State: "s", Nonce: "n", Verifier: "v"}
}

func TestCodeFlowUsesPKCE(t *testing.T) {
	p := newProvider(t, "https://id.test/in?tenant=7")
	want := "https://id.test/in?tenant=7&" + url.Values{
		"client_id": {"registry"}, "response_type": {"code"}, "scope": {"openid email profile"}, "redirect_uri": {"https://registry.test/back"},
		"state": {"s"}, "nonce": {"n"}, "code_challenge_method": {"S256"}, "code_challenge": {oauth2.S256ChallengeFromVerifier("v")},
	}.Encode()
	if got := must(p.Begin(t.Context(), someTrip())); got != want {
		t.Errorf("got %s, expected %s", got, want)
	}
	want = "client_id=registry&code=good&code_verifier=v&grant_type=authorization_code&redirect_uri=https%3A%2F%2Fregistry.test%2Fback"
	if got := must(p.Redeem(t.Context(), someTrip(), "good")); got != want {
		t.Errorf("the issuer got %s, expected %s", got, want)
	}
	for code, parts := range map[string]string{"spent": `"invalid_grant" "… was used"`, "bare": "no ID token", "moved": "is unavailable", "down": "is unavailable"} {
		_, err := p.Redeem(t.Context(), someTrip(), code)
		if wantError(t, err, parts); errors.Is(err, auth.ErrUnavailable) != (parts == "is unavailable") {
			t.Errorf("%s: got %v", code, err)
		}
	}
	if p.discoveries.Load() != 1 || p.strays.Load() != 0 {
		t.Errorf("%d discoveries and %d other requests, expected 1 and 0", p.discoveries.Load(), p.strays.Load())
	}
}

func TestAuthorizationEndpointRequiresHTTPS(t *testing.T) {
	for _, endpoint := range []string{"", "http://id.test/in", "javascript:alert(1)", "/in"} {
		if to, err := newProvider(t, endpoint).Begin(t.Context(), someTrip()); !errors.Is(err, auth.ErrUnavailable) {
			t.Errorf("%q: got %q, %v", endpoint, to, err)
		}
	}
}
