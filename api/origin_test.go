package api

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/policy"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

func TestConfiguredHeadersCannotWeakenContentSandbox(t *testing.T) {
	r := start(t, ok, func(c *Config) {
		c.Headers = http.Header{"content-security-policy": {"default-src *"}, "X-Content-Type-Options": {"sniff"}}
	})
	res, _ := get(t, client(t, nil), "http://"+r.registry.String()+"/v2/a/blobs/sha256:0")
	if got := fmt.Sprint(res.Header["Content-Security-Policy"], res.Header["X-Content-Type-Options"]); got != "[default-src * sandbox allow-downloads] [nosniff]" {
		t.Errorf("got %s", got)
	}
}

func TestConsoleLoginIsAuditedButPageViewIsNot(t *testing.T) {
	records := make(chan string, 3)
	r := start(t, ok, func(c *Config) {
		c.Audit = func(r *auditv1.Record) { records <- r.GetAction() + " " + r.GetOutcome() + " " + r.GetUser() }
		c.Mounts = map[string]http.Handler{"/ui/": http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/ui/page":
				NoteIdentity(r.Context(), policy.Identity{Name: "ann", Session: "s"})
			case "/ui/right":
				NoteIdentity(r.Context(), policy.Identity{Name: "ben"})
			default:
				NoteFailedLogin(r.Context(), policy.Identity{Name: "carla"})
			}
		})}
	})
	for _, path := range []string{"page", "right", "wrong"} {
		get(t, client(t, nil), "http://"+r.registry.String()+"/ui/"+path)
		r.waitIdle()
	}
	if got := []string{<-records, <-records}; !slices.Equal(got, []string{"login accepted ben", "login refused carla"}) {
		t.Errorf("got %q", got)
	}
}
