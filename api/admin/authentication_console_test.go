package admin

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// visitedBy makes the calls of the user "socket" come from a console visitor instead.
func (f *accessFixture) visitedBy(id policy.Identity) {
	services := f.services
	f.services = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		services.ServeHTTP(w, r.WithContext(Visit(r, "request", id)))
	})
}

func TestAnonymousVisitorHasNoSocketPrivileges(t *testing.T) {
	for _, id := range []policy.Identity{{}, {Method: methodSocket}, {Subject: policy.Anonymous}} {
		f := newAccessFixture(t)
		f.backups.err = errors.New("nobody is here to finish a backup")
		f.visitedBy(id)
		for _, line := range readPermissionCases(t) {
			for method := range strings.FieldsSeq(line.methods) {
				got := f.call("socket", method, line.body)
				// A read that needs only a login may succeed, with what anonymous may see.
				m := rowOf(method)
				harmless := m.scope == scopeOwn && m.eventAction+m.callAction == "" && !strings.Contains(got, "pay/") && !strings.Contains(got, "user:")
				if code := codeIn(got); code != "unauthenticated" && code != "permission_denied" && !harmless {
					t.Errorf("%s %s by %+v: got %s", method, line.body, id, got)
				}
			}
		}
	}
}

func TestConsoleGetsOnlyStatusWithoutAQuorum(t *testing.T) {
	for who, code := range map[string]string{"root": "", "dev": "permission_denied"} {
		f := newAccessFixture(t)
		f.serve(func(c *Config) { c.Ledger = hookedLedger{Ledger: c.Ledger, view: (*meta.View).MarkStale} })
		f.visitedBy(f.ids[who])
		for method, want := range map[string]string{"GetStatus": code, "ListMembers": code, "GetCollection": "unavailable", "ListRepositories": "unavailable"} {
			if got := f.call("socket", method, ""); codeIn(got) != want {
				t.Errorf("%s by %s: got %s, expected %q", method, who, got, want)
			}
		}
	}
}

func TestTokenLifetimeIsLimitedByTheIdentityProvider(t *testing.T) {
	f := newAccessFixture(t)
	id := f.ids["dev"]
	id.TokensUntil = 4102444800e9
	f.visitedBy(id)
	f.want("socket", "CreateToken", "{'lifetime':'0s'}", "'expires':'2100-01-01T00:00:00Z'", "this token expires on")
	f.want("socket", "CreateToken", "{'lifetime':'3000000000s'}", "'expires':'2100-01-01T00:00:00Z'")
	f.want("socket", "CreateToken", "{'lifetime':'60s'}", "!2100-", "!this token expires on")
}
