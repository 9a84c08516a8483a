package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/slapd"
)

const ldapConfig = `auth:
  ldap: {url: ["ldaps://%s"], ca: %q, binddn: %q, password: %q, users: {base: %q}, recheck: 1s}
`

// entry returns the LDIF of a person with a fixed entryUUID.
func entry(name string, id int) string {
	return slapd.Person(name, fmt.Sprintf("entryUUID: 00000000-0000-4000-8000-%012d", id))
}

// TestRolesFollowPeopleInLDAP takes users of a real directory through joining, a rename, a rebuild, leaving and a reused name.
func TestRolesFollowPeopleInLDAP(t *testing.T) {
	t.Parallel()
	directory := slapd.Start(t, entry("ann", 1)+entry("ben", 2))
	config := fmt.Sprintf(ldapConfig, directory.TLSAddr, directory.CA, slapd.Service, slapd.ServicePassword, slapd.People)
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{NoBalancer: true, InitialNodes: 1, ExtraYAML: config}, "olga")
	g.MustApplyRules(`rules: [{name: team, who: ["user:ann", "user:ben"], role: developer, repositories: ["team/**"]}]` + "\n")
	n := g.Nodes[0]
	lists := func(name string, status int, words ...string) {
		t.Helper()
		client := harness.NewClient(n.URL()).WithAuth(harness.Account{Name: name, Password: name + "-password"}.BasicAuth())
		harness.Eventually(t, time.Minute, name+"'s request", func() error {
			return client.Check(t.Context(), status, http.MethodGet, "/v2/team/app/tags/list", words...)
		})
	}
	prints := func(words string, args ...string) {
		t.Helper()
		if out := n.MustCLI(args...); !strings.Contains(out, words) {
			t.Fatalf("%q printed %q, want %q", args, out, words)
		}
	}
	const allowed = http.StatusNotFound // the repository does not exist
	lists("ann", allowed)
	lists("ben", allowed)

	directory.Serve(entry("anna", 1) + entry("ben", 2))
	lists("anna", allowed)
	prints("renamed to anna", "user", "list")

	directory.Serve(entry("anna", 11) + entry("ben", 12))
	n.WaitForOutput("pontoon user confirm --all-from ldap", "status")
	prints("confirmed 2 users", "user", "confirm", "--all-from", "ldap", "--yes")
	lists("anna", allowed)
	lists("ben", allowed)

	directory.Serve(entry("anna", 11))
	n.WaitForOutput("gone from ldap", "user", "list")
	directory.Serve(entry("anna", 11) + entry("ben", 13) + entry("ann", 14))
	lists("ben", http.StatusUnauthorized)
	lists("ann", http.StatusUnauthorized, "before a rename")
	n.WaitForOutput("names are reserved for former entries (1, including ben)", "status")
	for _, name := range []string{"ben", "ann"} {
		n.MustCLI("user", "delete", name, "--remove-roles")
		lists(name, http.StatusForbidden)
	}
}

// TestLocalUsersMoveToLDAP moves local users to a real directory, and then turns local logins off.
func TestLocalUsersMoveToLDAP(t *testing.T) {
	t.Parallel()
	directory := slapd.Start(t, entry("olga", 1)+entry("ben", 2))
	config := fmt.Sprintf(ldapConfig, directory.TLSAddr, directory.CA, slapd.Service, slapd.ServicePassword, slapd.People)
	options := harness.Options{NoBalancer: true, InitialNodes: 1, ExtraYAML: config + "  local: {disabled: false}\n"}
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), options, "olga", "leaver")
	g.MustApplyRules(`rules: [{name: team, who: ["user:olga", "user:leaver"], role: developer, repositories: ["team/**"]}]` + "\n")
	n := g.Nodes[0]
	lists := func(who harness.Account, status int, words ...string) {
		t.Helper()
		harness.Must(t, g.CheckAllNodes(who.BasicAuth(), status, "/v2/team/app/tags/list", words...))
	}
	const allowed = http.StatusNotFound // the repository does not exist
	n.MustCLI("user", "import")
	n.MustCLI("user", "move", "--all-from", "local", "--source", "ldap", "--yes")
	lists(harness.User("olga"), http.StatusUnauthorized)
	lists(harness.Account{Name: "olga", Password: "olga-password"}, allowed)
	lists(harness.User("leaver"), allowed)

	n.Proc.Kill()
	n.EditConfig("disabled: false", "disabled: true")
	n.Start()
	n.WaitReady()
	lists(harness.User("leaver"), http.StatusUnauthorized, "turned off")
	n.MustCLI("user", "move", "leaver", "ben", "--source", "ldap")
	lists(harness.Account{Name: "ben", Password: "ben-password"}, allowed)
}
