package harbor

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/harbortest"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

func open(t *testing.T, url string) *Client {
	t.Helper()
	c, err := Open(t.Context(), Config{Address: url, Login: remote.Login{User: harbortest.User, Password: harbortest.Password}, RetryTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// The login follows Harbor's src/server/middleware/csrf and src/core/controllers/base.go.
func TestPagesAreRetriedWithinASession(t *testing.T) {
	h := harbortest.Start(t, "main")
	h.Others.HandleFunc("/c/login", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(csrfHeader, "token")
		w.Header().Add("Set-Cookie", "_gorilla_csrf=1")
		if r.Header.Get(csrfHeader) == "token" && len(r.CookiesNamed("_gorilla_csrf")) == 1 && r.PostFormValue("password") == harbortest.Password {
			w.Header().Add("Set-Cookie", "sid=1")
		}
	})
	var passwords, secondPages atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			passwords.Add(1)
		} else if len(r.CookiesNamed("sid")) == 1 {
			r.SetBasicAuth(harbortest.User, harbortest.Password)
		}
		if r.URL.Query().Get("page") == "2" && secondPages.Add(1) == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		h.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	all, err := open(t, server.URL).Artifacts(t.Context(), "shop/many")
	if err != nil || len(all) != 105 || passwords.Load() != 1 {
		t.Errorf("got %d artifacts with %d passwords: %v", len(all), passwords.Load(), err)
	}
}

func TestErrorsNameTheirCause(t *testing.T) {
	h := harbortest.Start(t, "main")
	page := artifactsPath("shop/many") + artifactDetails + "&sort=id&page_size=100&page="
	h.Set(page+"2", h.Get(page+"1"))
	_, repeated := open(t, h.URL).Artifacts(t.Context(), "shop/many")
	_, denied := Open(t.Context(), Config{Address: h.URL, Login: remote.Login{User: "bob", Password: "wrong"}})
	_, other := Open(t.Context(), Config{Address: h.URL + "/other", Login: remote.Login{User: "bob", Password: "wrong"}})
	for want, err := range map[string]error{"repeats earlier entries": repeated, "as a system admin": denied, "/other/api/v2.0": other} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, expected %q", err, want)
		}
	}
}

func TestDifferentNamesGetDifferentValidSubjects(t *testing.T) {
	names := []string{"ci", "CI", "c-i", "c:i", "c+i", "team/ci", " ci", "中", "文", strings.Repeat("a", 300), strings.Repeat("a", 301)}
	for _, name := range names {
		names = append(names, mapName(name, false))
	}
	seen := map[string]bool{}
	for _, name := range names {
		for _, subject := range []string{UserSubject(name), GroupSubject(name), RobotSubject("", name), RobotSubject("team", "team+"+name)} {
			if err := policy.CheckMember(subject, "viewer"); err != nil || seen[subject] {
				t.Errorf("%q: %s is invalid or used twice: %v", name, subject, err)
			}
			seen[subject] = true
		}
	}
	if got := ObjectName("DR Site (EU)"); got != "dr-site-eu--42cddd618d608ae5" {
		t.Errorf("got %s: a changed name would recreate objects in a repeated import", got)
	}
}
