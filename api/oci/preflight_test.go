package oci

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// everyPath returns a path for each route.
func everyPath() []string {
	digest := sha([]byte("nothing"))
	return []string{
		"/v2/", "/v2", "/v2/_catalog", "/v2/a/b/tags/list", "/v2/a/manifests/v", "/v2/a/manifests/" + digest, "/v2/a/blobs/" + digest,
		"/v2/a/blobs/uploads/", "/v2/a/blobs/uploads/0123456789abcdef0123456789abcdef", "/v2/a/referrers/" + digest,
	}
}

func TestABrowsersPreflightNeedsNoLogin(t *testing.T) {
	r := newRig(t, nil)
	r.access.reject = func(policy.Access) error {
		return challenged{meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_UNSPECIFIED, "login")}
	}
	for _, path := range everyPath() {
		p := r.want(r.do("OPTIONS", path, nil, "Origin", "http://ui.example.com", "Access-Control-Request-Method", "DELETE"), http.StatusOK)
		if p.Header.Get("WWW-Authenticate") != "" || len(p.body) > 0 {
			t.Errorf("%s: %v %q", path, p.Header, p.body)
		}
	}
	r.want(r.do("OPTIONS", "/v2/nothing/here", nil), http.StatusNotFound)
}

// TestAllowHeaderListsSupportedMethods verifies that Allow lists exactly the methods that do not get 405, in both
// preflight and error responses.
func TestAllowHeaderListsSupportedMethods(t *testing.T) {
	for _, deletes := range []bool{true, false} {
		r := newRig(t, func(c *Config) { c.Delete = deletes })
		for _, path := range everyPath() {
			allow := strings.Split(r.want(r.do("OPTIONS", path, nil), http.StatusOK).Header.Get("Allow"), ", ")
			for _, method := range []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE"} {
				p := r.do(method, path, nil)
				if (p.StatusCode != http.StatusMethodNotAllowed) != slices.Contains(allow, method) {
					t.Errorf("deletes %v: %s %s answers %d, Allow is %v", deletes, method, path, p.StatusCode, allow)
				}
				if got := p.Header.Get("Allow"); p.StatusCode == http.StatusMethodNotAllowed && got != strings.Join(allow, ", ") {
					t.Errorf("deletes %v: %s %s is refused with Allow %q, want %v", deletes, method, path, got, allow)
				}
			}
		}
	}
}

// TestWarningsUseCode299 verifies that warnings from every source use the code that the distribution specification
// requires.
func TestWarningsUseCode299(t *testing.T) {
	l := &staleLedger{}
	r := newRig(t, func(c *Config) { l.Ledger, c.Ledger, c.Warnings = c.Ledger, l, []string{"moves on Friday"} })
	r.putManifest("a", "v", r.image("a", nil))
	l.stale.Store(true)
	p := r.want(r.do("GET", "/v2/a/manifests/v", nil), http.StatusOK)
	warnings := p.Header.Values("Warning")
	if len(warnings) != 2 || slices.ContainsFunc(warnings, func(text string) bool { return !strings.HasPrefix(text, `299 - "`) }) {
		t.Errorf("%q", warnings)
	}
}
