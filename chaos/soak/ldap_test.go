package soak

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/slapd"
)

// TestLDAPUsersLogInAsDocumented runs the LDAP and group guides, and verifies that a directory outage does not
// disable users.
func TestLDAPUsersLogInAsDocumented(t *testing.T) {
	t.Parallel()
	ann := slapd.Person("ann", "entryUUID: 00000000-0000-4000-8000-000000000001")
	staff := slapd.Person("ben") + slapd.Person("guest") + slapd.Group("backend", "uid=ann", "cn=staff-of-backend") +
		slapd.Group("staff-of-backend", "cn=backend") + slapd.Group("staff", "cn=backend", "uid=ben")
	payments := slapd.Group("payments", "cn=backend")
	directory := slapd.Start(t, ann+staff+payments)

	page, groups := docpage.ReadGuide(t, "admin/auth/ldap"), docpage.ReadGuide(t, "admin/auth/groups")
	g := harness.NewAuthCluster(t, harness.NewBucket(t), harness.Options{
		ExtraYAML: page.Block("binddn", "ldap1.example.org", directory.TLSAddr, "ldap2.example.org", directory.Addr,
			"/etc/pontoon/ldap-ca.crt", directory.CA, "/etc/pontoon/ldap-password", page.Save("password", slapd.ServicePassword+"\n")),
		Env: []string{"REGISTRY_AUTH_LDAP_RECHECK=1s", "REGISTRY_AUTH_LDAP_TIMEOUT=3s"},
	}, "olga")
	first := g.Nodes[0]
	page.OnNode(first, g.BalancerAddr)
	groups.OnNode(first, g.BalancerAddr)
	page.Export("PASSWORD=ann-password")
	page.MustRun("ln -s " + harness.RequireProgram(t, "crane") + ` "${PATH%%:*}"`)
	layer := filepath.Base(page.Save("layer.tar", string(harness.TarOf(t, "hello", []byte("hello")))))
	push := func() error {
		_, err := page.Run("crane append -f " + layer + " -t " + g.BalancerAddr + "/payments/api:$RANDOM")
		return err
	}
	login := func(n *harness.Node, who harness.Account, status int) error {
		_, err := harness.NewClient(n.URL()).WithAuth(who.BasicAuth()).Expect(t.Context(), status, http.MethodGet, "/v2/", nil, nil)
		return err
	}
	shows := func(lines, words string) {
		t.Helper()
		harness.Eventually(t, time.Minute, words, func() error {
			if out := page.MustRun("{ " + lines + "\n} || true"); !strings.Contains(out, words) {
				return fmt.Errorf("got %s", out)
			}
			return nil
		})
	}
	rechecks := func(want float64) {
		t.Helper()
		harness.Eventually(t, time.Minute, "the leader's recheck", func() error {
			if got, err := g.Leader(time.Minute).Metric("pontoon_ldap_recheck_failing"); err != nil || got != want {
				return fmt.Errorf("failing is %v (%w)", got, err)
			}
			return nil
		})
	}

	shows("pontoon doctor -o json", "every server accepts the bind")
	page.MustRun(page.Block("auth login"))
	groups.ExpectSymptom(push(), "403 Forbidden") // the initial rule does not apply to LDAP users
	harness.Must(t, harness.NewClient(first.URL()).WithAuth(harness.User("olga").BasicAuth()).PushBlob(t.Context(), "payments/api", []byte("it is for olga")))
	groups.Save("access.yml", groups.Block("rules:"))
	groups.MustRun(groups.Block("access apply"))
	harness.Must(t, push())
	harness.Must(t, login(first, harness.Account{Name: "guest", Password: "guest-password"}, http.StatusUnauthorized))
	harness.Must(t, login(first, harness.Account{Name: "ann", Password: "ben-password"}, http.StatusUnauthorized))
	groups.MustRun(groups.Block("access check"), "in group payments through ldap", "in group release through the groups section")
	groups.MustRun(groups.Block("access subjects"), "user:ann", "ldap")
	token := harness.Account{Name: "ann", Password: page.MustRun(page.Block("token create"))}
	page.Export("PASSWORD=" + token.Password)
	page.MustRun(page.Block("auth login"))

	ben := harness.Account{Name: "ben", Password: "ben-password"}
	for _, outage := range []struct {
		cause string
		begin func()
	}{
		{"no response within", func() { directory.Signal(syscall.SIGSTOP) }},
		{"connection refused", directory.Kill},
		{"nothing in " + slapd.People, func() { directory.Serve("") }},
	} {
		outage.begin()
		rechecks(1)
		page.ExpectSymptom(login(first, ben, http.StatusOK), "the directory is unavailable")
		shows(page.Block("pontoon status"), outage.cause)
		shows("pontoon doctor", "users cannot log in with their LDAP password")
		if failing, err := first.Metric("pontoon_ldap_servers_failing"); failing != 2 {
			t.Errorf("%s: %v servers are failing, want 2 (%v)", outage.cause, failing, err)
		}
		for _, n := range g.Nodes {
			harness.Must(t, n.Ready())
			harness.Must(t, login(n, harness.User("olga"), http.StatusOK))
			harness.Must(t, login(n, token, http.StatusOK))
		}
		harness.Must(t, push())
		directory.Serve(ann + staff + payments)
		rechecks(0)
	}

	directory.Serve(ann + staff)
	shows(groups.Block("access check", "\n", " >/dev/null || echo no more"), "no more")
	groups.ExpectSymptom(push(), "403 Forbidden")
	directory.Serve(staff + payments)
	shows("pontoon user list", "gone from ldap")
	for _, n := range g.Nodes {
		page.ExpectSymptom(login(n, token, http.StatusOK), "is no longer in the directory")
		harness.Eventually(t, time.Minute, "ben's login", func() error { return login(n, ben, http.StatusOK) })
	}
	groups.MustRun(groups.Block("user delete"), "deleted user:ann")
}
