package login

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"golang.org/x/oauth2"

	"github.com/pontoon-registry/pontoon/api/auth"
)

func tokenWithNonce(nonce string) string {
	return "eyJhbGciOiJFUzI1NiJ9." + base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"nonce": %q}`, nonce)) + ".c2ln"
}

func TestDiscoverRequiresMatchingIssuerAndHTTPS(t *testing.T) {
	for _, c := range []struct {
		document, want string
		local          bool
	}{
		{`"issuer": "SELF", "authorization_endpoint": "SELF"`, "<nil>", true},
		{`"issuer": "SELF", "authorization_endpoint": "SELF"`, "expected an https URL", false},
		{`"issuer": "SELF/other", "authorization_endpoint": "SELF"`, "reports the issuer", true},
		{`"issuer": "SELF", "authorization_endpoint": "file:///page"`, "expected an https URL", true},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.WriteString(w, strings.ReplaceAll(`{"token_endpoint": "SELF", `+c.document+"}", "SELF", "http://"+r.Host))
		}))
		if _, err := discover(t.Context(), auth.Provider{Issuer: s.URL}, c.local); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
		s.Close()
	}
	if _, err := parseSecureURL("http://id.invalid", true); err == nil {
		t.Error("plain HTTP passes beyond loopback")
	}
}

// urlRecorder sends the query of each printed URL to the channel.
type urlRecorder chan url.Values

func (rec urlRecorder) Write(text []byte) (int, error) {
	_, query, _ := strings.Cut(strings.TrimSpace(string(text)), "?")
	values, err := url.ParseQuery(query)
	rec <- values
	return len(text), err
}

func TestBrowserFlowChecksStateAndNonce(t *testing.T) {
	t.Setenv("BROWSER", "")
	t.Setenv("PATH", t.TempDir()) // no browser is found
	// The code is CHALLENGE.NONCE, so that the issuer need not remember them.
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if challenge, nonce, _ := strings.Cut(r.FormValue("code"), "."); challenge == oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) {
			io.WriteString(w, "access_token=a&id_token="+tokenWithNonce(nonce))
		}
	}))
	defer s.Close()
	for response, want := range map[string]string{"code=CODE": "<nil>", "code=CODEx": "nonce differs", "error=access_denied": "denied the login: access_denied"} {
		shown, done := make(urlRecorder), make(chan error)
		go func() {
			_, err := browserFlow(t.Context(), &oauth2.Config{Endpoint: oauth2.Endpoint{AuthURL: s.URL, TokenURL: s.URL}}, 0, shown)
			done <- err
		}()
		q := <-shown
		response = strings.Replace(response, "CODE", q.Get("code_challenge")+"."+q.Get("nonce"), 1)
		for _, query := range []string{"code=foreign", "code=foreign&state=guess", response + "&state=" + q.Get("state")} {
			res, err := http.Get(q.Get("redirect_uri") + "?" + query)
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
		}
		if err := <-done; !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", response, err, want)
		}
	}
}

func TestDeviceFlowUsesPKCE(t *testing.T) {
	// The device's code is the challenge, so that the issuer need not remember it. The interval cannot be less than a second.
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("code_challenge_method") == "S256" {
			fmt.Fprintf(w, `{"device_code": %q, "interval": 1}`, r.FormValue("code_challenge"))
		} else if r.FormValue("device_code") == oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) {
			io.WriteString(w, "access_token=a&id_token="+tokenWithNonce(""))
		}
	}))
	defer s.Close()
	if got, err := deviceFlow(t.Context(), &oauth2.Config{Endpoint: oauth2.Endpoint{DeviceAuthURL: s.URL, TokenURL: s.URL}}, io.Discard); err != nil || got.access != "a" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestAccessTokenIsNeededOnlyForMissingClaims(t *testing.T) {
	token := "e30." + base64.RawURLEncoding.EncodeToString([]byte(`{"email": "a@b.test", "email_verified": false, "roles": [], "hd": null}`)) + ".c2ln"
	for names, want := range map[string]bool{"": true, "email email_verified": true, "email groups": false, "roles": false, "hd": false} {
		if got := hasClaims(token, strings.Fields(names)); got != want {
			t.Errorf("%q: got %v", names, got)
		}
	}
}
