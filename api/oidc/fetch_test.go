package oidc

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/keyset"
)

// serve starts an issuer with TLS. Its discovery document requires the bearer token "pod".
func serve(t *testing.T, keys http.HandlerFunc) (*httptest.Server, source) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != "/.well-known/openid-configuration":
			keys(w, r)
		case r.Header.Get("Authorization") != "Bearer pod":
			w.WriteHeader(http.StatusUnauthorized)
		default:
			fmt.Fprintf(w, `{"issuer":"https://%s","jwks_uri":"https://%[1]s/keys"}`, r.Host)
		}
	}))
	t.Cleanup(server.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	return server, source{issuer: server.URL, ca: writeTemp(t, string(ca)), bearerFile: writeTemp(t, "\ufeffpod\r\n")}
}

func responding(body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) }
}

func redirecting(to string) http.HandlerFunc {
	return http.RedirectHandler(to, http.StatusFound).ServeHTTP
}

func wantFetch(t *testing.T, s source, parts string) {
	t.Helper()
	_, err := s.fetch(t.Context())
	wantError(t, err, parts)
}

func TestInvalidIssuerResponsesAreRejected(t *testing.T) {
	plain := httptest.NewServer(responding(a.jwks()))
	defer plain.Close()
	for parts, keys := range map[string]http.HandlerFunc{
		"":                  responding(strings.Replace(a.jwks(), "[", `[{"kty":"AKP"},null,7,{"kty":"RSA"},`, 1)),
		"is no key set":     responding("<html>"),
		"for signatures":    responding(strings.Replace(a.jwks(), "[{", `[{"use":"enc",`, 1)),
		"HS256":             responding(`{"keys":[{"kty":"oct","k":"c2VjcmV0"}]}`),
		"more than":         responding(a.jwks() + strings.Repeat(" ", keyset.MaxBytes)),
		"responds with 404": http.NotFound,
		"expected https":    redirecting(plain.URL),
		"10 redirects":      redirecting("/keys"),
	} {
		_, s := serve(t, keys)
		wantFetch(t, s, parts)
	}
	_, s := serve(t, responding("\ufeff"+a.jwks())) // A file in a bucket may have a byte order mark.
	wantFetch(t, s, "")
	wantFetch(t, source{issuer: s.issuer + "/", ca: s.ca, bearerFile: s.bearerFile}, "expected exactly")
	wantFetch(t, source{issuer: s.issuer, bearerFile: s.bearerFile}, "set ca in this entry")
	wantError(t, os.WriteFile(s.bearerFile, []byte("replaced"), 0o600), "")
	wantFetch(t, s, "set bearerfile")
}

func TestBearerTokenIsSentOnlyToConfiguredURLs(t *testing.T) {
	logins := make(chan string, 2)
	other, _ := serve(t, func(w http.ResponseWriter, r *http.Request) {
		logins <- r.Header.Get("Authorization")
		fmt.Fprint(w, a.jwks())
	})
	_, s := serve(t, redirecting(other.URL))
	must(s.fetch(t.Context()))
	s.jwks = other.URL
	must(s.fetch(t.Context()))
	if led, named := <-logins, <-logins; led != "" || named != "Bearer pod" {
		t.Errorf("got %q and %q", led, named)
	}
}

func TestHangingFetchIsCanceled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, s := serve(t, func(w http.ResponseWriter, r *http.Request) {
		http.NewResponseController(w).Flush()
		cancel()
		<-t.Context().Done()
	})
	_, err := s.fetch(ctx)
	wantError(t, err, "canceled")
}

func TestUnavailableIssuerErrorHidesAddress(t *testing.T) {
	server, from := serve(t, responding(a.jwks()))
	e, token := Entry{Issuer: from.issuer, CA: from.ca, BearerFile: from.bearerFile}, a.token(object{"iss": from.issuer})
	warm, cold := startIssuers(t, e), startIssuers(t, e)
	wantVerify(t, warm, token, "")
	server.Close()
	wantVerify(t, warm, token, "")
	if _, err := cold.Verify(t.Context(), token); !errors.Is(err, auth.ErrUnavailable) || strings.Contains(err.Error(), "127.0.0.1") {
		t.Errorf("got %v", err)
	}
	wantError(t, cold.Problems()["ci"], from.issuer)
}
