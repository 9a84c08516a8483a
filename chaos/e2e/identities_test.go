package e2e

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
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

// runExample runs the first command of a guide that starts with a prefix, without its question. The values are pairs of an example
// text and its replacement.
func runExample(guide *docpage.Guide, n *harness.Node, prefix string, values ...string) string {
	guide.T.Helper()
	command := regexp.MustCompile(prefix + "[^`\n]*").FindString(guide.Text)
	if command == "" {
		guide.T.Fatalf("the page has no command %q", prefix)
	}
	args := strings.Fields(strings.NewReplacer(values...).Replace(command))[1:]
	return n.MustCLI(append(args, "--yes")...)
}

// TestRolesFollowPeopleInLDAP takes users of a real directory through joining, a rename, a rebuild, leaving and a reused name.
func TestRolesFollowPeopleInLDAP(t *testing.T) {
	t.Parallel()
	guide := docpage.ReadGuide(t, "admin/auth/user-names")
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
	contains := func(out, words string) {
		t.Helper()
		if !strings.Contains(out, words) {
			t.Fatalf("got %q, want %q", out, words)
		}
	}
	const allowed = http.StatusNotFound // the repository does not exist
	lists("ann", allowed)
	lists("ben", allowed)

	directory.Serve(entry("anna", 1) + entry("ben", 2))
	lists("anna", allowed)
	contains(n.MustCLI("user", "list"), "renamed to anna")

	directory.Serve(entry("anna", 11) + entry("ben", 12))
	n.WaitForOutput("pontoon user confirm --all-from ldap", "status")
	contains(runExample(guide, n, "pontoon user confirm"), "confirmed 2 users")
	lists("anna", allowed)
	lists("ben", allowed)

	directory.Serve(entry("anna", 11))
	n.WaitForOutput("gone from ldap", "user", "list")
	directory.Serve(entry("anna", 11) + entry("ben", 13) + entry("ann", 14))
	lists("ben", http.StatusUnauthorized)
	lists("ann", http.StatusUnauthorized, "before a rename")
	n.WaitForOutput("names are reserved for former entries (1, including ben)", "status")
	for _, name := range []string{"ben", "ann"} {
		runExample(guide, n, "pontoon user delete", "jlee", name)
		lists(name, http.StatusForbidden)
	}
}

// TestLocalUsersMoveToLDAP moves local users to a real directory, and then turns local logins off.
func TestLocalUsersMoveToLDAP(t *testing.T) {
	t.Parallel()
	guide := docpage.ReadGuide(t, "admin/auth/move-users")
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
	runExample(guide, n, "pontoon user move --all-from")
	lists(harness.User("olga"), http.StatusUnauthorized)
	lists(harness.Account{Name: "olga", Password: "olga-password"}, allowed)
	lists(harness.User("leaver"), allowed)

	n.Proc.Kill()
	n.EditConfig("local: {disabled: false}", regexp.MustCompile("local: .*").FindString(guide.Block("disabled")))
	n.Start()
	n.WaitReady()
	lists(harness.User("leaver"), http.StatusUnauthorized, "turned off")
	runExample(guide, n, "pontoon user move ben", "ben", "leaver", "bsmith", "ben")
	lists(harness.Account{Name: "ben", Password: "ben-password"}, allowed)
}
