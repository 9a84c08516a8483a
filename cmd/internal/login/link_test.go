package login

import (
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/cmd/remote"
)

func TestOnlyTheCAOfTheLinkIsSaved(t *testing.T) {
	own, ownErr := trust.New([]string{trust.GenerateSecret()}, "a", nil)
	other, otherErr := trust.New([]string{trust.GenerateSecret()}, "a", nil)
	query, err := CAQuery(own.PublicCA())
	otherCA := filepath.Join(t.TempDir(), "other.crt")
	if err := errors.Join(ownErr, otherErr, err, os.WriteFile(otherCA, other.PublicCA(), 0o600)); err != nil {
		t.Fatal(err)
	}
	issue := func(by *trust.Trust, name string) tls.Certificate {
		c, err := by.PublicCertificate([]string{name})
		if err != nil {
			t.Fatal(err)
		}
		return *c
	}
	valid, mixed := issue(own, "127.0.0.1"), issue(other, "127.0.0.1")
	mixed.Certificate[1] = valid.Certificate[1]
	for name, c := range map[string]struct {
		served                     tls.Certificate
		query, configured, failure string
	}{
		"matching":           {valid, query, "", ""},
		"declined":           {valid, query, "", "declined"},
		"logged in":          {valid, query, "", "you have logged in"},
		"no fingerprint":     {valid, "", "", "--registry-ca"},
		"configured CA":      {valid, query, otherCA, "unknown authority"},
		"other cluster":      {issue(other, "127.0.0.1"), query, "", "not the one in the link"},
		"other name":         {issue(own, "127.0.0.2"), query, "", "nothing was sent"},
		"leaf of another CA": {mixed, query, "", "nothing was sent"},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") }))
			server.Config.ErrorLog, server.TLS = log.New(io.Discard, "", 0), &tls.Config{Certificates: []tls.Certificate{c.served}}
			server.StartTLS()
			defer server.Close()
			link, err := ParseLink(" <" + server.URL + "/ui/password?" + c.query + "#token>")
			if err != nil {
				t.Fatal(err)
			}
			logins := filepath.Join(t.TempDir(), "auth.json")
			t.Setenv("DOCKER_CONFIG", "")
			t.Setenv("REGISTRY_AUTH_FILE", logins)
			if name == "logged in" {
				if err := os.WriteFile(logins, []byte(`{"auths":{"`+link.registry.Host+`":{"auth":"YTpi"}}}`), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			confirm := func(string) error {
				if name == "declined" {
					return errors.New(name)
				}
				return nil
			}
			dirs := []string{filepath.Join(otherCA, "unwritable"), t.TempDir()}
			config := remote.Config{CA: c.configured, CertDirs: dirs}
			_, saved, err := link.Connect(t.Context(), config, dirs, confirm)
			if c.failure != "" {
				if files, _ := os.ReadDir(dirs[1]); err == nil || !strings.Contains(err.Error(), c.failure) || len(files) > 0 {
					t.Fatalf("got the error %v and the files %v, want %q and none", err, files, c.failure)
				}
				return
			}
			_, again, againErr := link.Connect(t.Context(), config, dirs, confirm)
			if err != nil || againErr != nil || !strings.HasPrefix(saved, dirs[1]) || again != "" {
				t.Fatalf("saved %q (%v), and then %q (%v)", saved, err, again, againErr)
			}
		})
	}
}

func TestIncompleteLinksAreRejectedWithoutQuotingThem(t *testing.T) {
	for _, text := range []string{"s3cret", "/ui/password#s3cret", "https://a.test/ui/password", "https://a.test/#s3cret", "https://%#s3cret"} {
		if _, err := ParseLink(text); err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: got %v", text, err)
		}
	}
}
