package chaos

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/slapd"
)

// TestPeopleOfADirectoryLogInAsThePagesSay, and no outage of it disables them.
func TestPeopleOfADirectoryLogInAsThePagesSay(t *testing.T) {
	t.Parallel()
	ann := slapd.Person("ann", "entryUUID: 00000000-0000-4000-8000-000000000001")
	staff := slapd.Person("ben") + slapd.Person("guest") + slapd.Group("backend", "uid=ann", "cn=staff-of-backend") +
		slapd.Group("staff-of-backend", "cn=backend") + slapd.Group("staff", "cn=backend", "uid=ben")
	payments := slapd.Group("payments", "cn=backend")
	directory := slapd.Start(t, ann+staff+payments)

	page, groups := readManual(t, "admin/auth/ldap"), readManual(t, "admin/auth/groups")
	g := newGated(t, newBucket(t), options{
		extra: page.block("binddn", "ldap1.example.org", directory.TLSAddr, "ldap2.example.org", directory.Addr,
			"/etc/pontoon/ldap-ca.crt", directory.CA, "/etc/pontoon/ldap-password", page.save("password", slapd.ServicePassword+"\n")),
		env: []string{"REGISTRY_AUTH_LDAP_RECHECK=1s", "REGISTRY_AUTH_LDAP_TIMEOUT=3s"},
	}, "olga")
	first := g.nodes[0]
	page.on(first, g.balancer)
	groups.on(first, g.balancer)
	page.export("PASSWORD=ann-password")
	page.must("ln -s " + need(t, "crane") + ` "${PATH%%:*}"`)
	layer := filepath.Base(page.save("layer.tar", string(tarOf(t, "hello", []byte("hello")))))
	push := func() error {
		_, err := page.try("crane append -f " + layer + " -t " + g.balancer + "/payments/api:$RANDOM")
		return err
	}
	login := func(n *node, who account, status int) error {
		_, err := at(n.url()).as(who.basic()).want(t.Context(), status, http.MethodGet, "/v2/", nil, nil)
		return err
	}
	shows := func(lines, words string) {
		t.Helper()
		eventually(t, time.Minute, words, func() error {
			if out := page.must("{ " + lines + "\n} || true"); !strings.Contains(out, words) {
				return fmt.Errorf("got %s", out)
			}
			return nil
		})
	}
	rechecks := func(want float64) {
		t.Helper()
		eventually(t, time.Minute, "the leader's recheck", func() error {
			if got, err := g.leader(time.Minute).metric("pontoon_ldap_recheck_failing"); err != nil || got != want {
				return fmt.Errorf("failing is %v (%w)", got, err)
			}
			return nil
		})
	}

	shows("pontoon doctor -o json", "every server accepts the bind")
	page.must(page.block("auth login"))
	groups.explains(push(), "403 Forbidden") // the rule initial is not for her
	must(t, at(first.url()).as(person("olga").basic()).pushBlob(t.Context(), "payments/api", []byte("it is for olga")))
	groups.save("access.yml", groups.block("rules:"))
	groups.must(groups.block("access apply"))
	must(t, push())
	must(t, login(first, account{name: "guest", password: "guest-password"}, http.StatusUnauthorized))
	must(t, login(first, account{name: "ann", password: "ben-password"}, http.StatusUnauthorized))
	groups.must(groups.block("access check"), "in group payments through ldap", "in group release through the groups section")
	groups.must(groups.block("access subjects"), "user:ann", "ldap")
	token := account{name: "ann", password: page.must(page.block("token create"))}
	page.export("PASSWORD=" + token.password)
	page.must(page.block("auth login"))

	// Ann has the only account, so the doubt about many who leave at once does not protect her.
	ben := account{name: "ben", password: "ben-password"}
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
		page.explains(login(first, ben, http.StatusOK), "the directory is unavailable")
		shows(page.block("pontoon status"), outage.cause)
		shows("pontoon doctor", "users cannot log in with their LDAP password")
		if failing, err := first.metric("pontoon_ldap_servers_failing"); failing != 2 {
			t.Errorf("%s: %v servers fail (%v)", outage.cause, failing, err)
		}
		for _, n := range g.nodes {
			must(t, n.ready())
			must(t, login(n, person("olga"), http.StatusOK))
			must(t, login(n, token, http.StatusOK))
		}
		must(t, push())
		directory.Serve(ann + staff + payments)
		rechecks(0)
	}

	directory.Serve(ann + staff)
	shows(groups.block("access check", "\n", " >/dev/null || echo no more"), "no more")
	groups.explains(push(), "403 Forbidden")
	directory.Serve(staff + payments)
	shows("pontoon user list", "gone from ldap")
	for _, n := range g.nodes {
		page.explains(login(n, token, http.StatusOK), "is no longer in the directory")
		eventually(t, time.Minute, "ben's login", func() error { return login(n, ben, http.StatusOK) })
	}
	groups.must(groups.block("user delete"), "deleted user:ann")
}
