package e2e

import (
	"bytes"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oauth2-proxy/mockoidc"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestLoginAndLogoutAcrossNodes verifies that console sessions are valid, and are revoked, on all nodes. The nodes'
// htpasswd files have different salts, and the leader is killed midway.
func TestLoginAndLogoutAcrossNodes(t *testing.T) {
	t.Parallel()
	provider, err := mockoidc.Run()
	harness.Must(t, err)
	t.Cleanup(func() { provider.Shutdown() })
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{NoBalancer: true, ExtraYAML: fmt.Sprintf(`console: {enabled: true}
auth:
  oidc:
    - {name: corp, issuer: %q, audience: %q, people: {allow: {groups: [staff]}, scopes: [email, groups], publishedsecret: %q}}
`, provider.Issuer(), provider.ClientID, provider.ClientSecret)}, "ann", "ben")
	first, second := g.Nodes[0], g.Nodes[1]
	s := harness.NewClient(first.URL()).WithAuth(harness.User("ann").BasicAuth()).PushTiny(t, harness.TeamRepo, "v1")
	page, tagged, ended := "/ui/repositories/"+harness.TeamRepo, "v1</", "Your session has ended"

	ann, ben, gil := harness.NewConsoleClient(t), harness.NewConsoleClient(t), harness.NewConsoleClient(t)
	harness.Must(t, ann.CheckPage(first.URL()+"/ui/login", url.Values{"user": {"ann"}, "password": {"a guess"}}, "Login failed"))
	ann.WaitForPage(first.URL()+"/ui/login", harness.LoginForm(harness.User("ann")), "Log out")
	ben.WaitForPage(second.URL()+"/ui/login", harness.LoginForm(harness.User("ben")), "Log out")
	for _, n := range g.Nodes {
		ann.WaitForPage(n.URL()+page, nil, tagged)
	}
	g.MustApplyRules(`rules: [{name: team, who: ["user:ann", "user:ben", "group:staff"], role: viewer, repositories: [team/**]}]` + "\n")

	// Send the issuer's redirect to a different node than the one that started the login.
	provider.QueueUser(&mockoidc.MockUser{Subject: "1", Email: "gil@example.com", EmailVerified: true, Groups: []string{"staff"}})
	var code, callback string
	gil.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		if r.URL.Query().Has("code") {
			code, callback = r.URL.Query().Get("code"), r.URL.Path
			r.Host, r.URL.Host = r.URL.Host, second.Addr
		}
		return nil
	}
	harness.Must(t, gil.CheckPage(first.URL()+"/ui/login/oidc?provider=corp&next="+page, nil, tagged))
	secrets := []string{code, ann.Session().Value, ben.Session().Value, gil.Session().Value}

	m, stranger := docpage.ReadGuide(t, "admin/auth/sessions"), harness.NewConsoleClient(t)
	if !strings.Contains(m.Text, "https://registry.example.com"+callback+"\n") {
		t.Errorf("the page does not name the redirect URI %s", callback)
	}
	robot := first.IssueCredential("ci", "robot", "create", "ci", "--role", "viewer", "--repositories", "team/**")
	m.ExpectSymptom(stranger.CheckPage(first.URL()+"/ui/login", harness.LoginForm(robot), "Log out"), "the console is for people")
	m.ExpectSymptom(stranger.CheckPage(first.URL()+callback+"?state=a&code=b", nil, "Log out"), "was started in another browser")

	cookie := http.Header{"Cookie": {ann.Session().String()}}
	_, err = harness.NewClient(first.URL()).Expect(t.Context(), http.StatusUnauthorized, http.MethodGet, s.TagPath(), cookie, nil)
	harness.Must(t, err)
	blob, err := harness.NewClient(first.URL()).WithAuth(harness.User("ann").BasicAuth()).Expect(t.Context(), http.StatusOK, http.MethodGet, s.BlobPath(), nil, nil)
	if h := blob.Header; err != nil || h.Get("X-Content-Type-Options") != "nosniff" || !strings.HasPrefix(h.Get("Content-Security-Policy"), "sandbox") {
		t.Errorf("a layer response has the headers %v: %v", h, err)
	}
	for search, who := range map[string]string{
		"--action session.open": "gil@example.com", "--action login --outcome accepted": "ben", "--action login --outcome refused": "ann",
	} {
		harness.Eventually(t, time.Minute, search+" to find "+who, func() error {
			out, err := first.Audit(strings.Fields(search)...)
			if err == nil && !bytes.Contains(out, []byte(who)) {
				return fmt.Errorf("it has %s", out)
			}
			return err
		})
	}

	leader := g.Leader(time.Minute)
	leader.Proc.Kill()
	rest := g.Others(leader)
	for _, c := range []harness.ConsoleClient{ann, ben, gil} {
		c.WaitForPage(rest[0].URL()+page, nil, tagged)
		c.WaitForPage(rest[1].URL()+page, nil, tagged)
	}
	copied := harness.NewConsoleClient(t, gil.Session())
	harness.Must(t, gil.CheckPage(rest[0].URL()+"/ui/logout", url.Values{}, "You are logged out"))
	harness.Must(t, copied.CheckPage(rest[1].URL()+page, nil, ended))

	leader.Start()
	for _, n := range g.Nodes {
		harness.ReplaceFile(t, g.HtpasswdFile(n), harness.Htpasswd(t, harness.Account{Name: "ann", Password: "another"})+htpasswdLine(t, g.HtpasswdFile(n), "ben"))
	}
	for _, n := range g.Nodes {
		ben.WaitForPage(n.URL()+page, nil, tagged)
		ann.WaitForPage(n.URL()+page, nil, ended)
	}
	first.MustCLI("user", "disable", "ben")
	first.MustCLI("user", "enable", "ben")
	ben.WaitForPage(second.URL()+page, nil, ended)
	for _, dir := range []string{g.LogDir, g.DataDir} {
		named := false
		harness.Must(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, _ error) error {
			if entry == nil || !entry.Type().IsRegular() {
				return nil
			}
			content, _ := os.ReadFile(path) // a node may have removed it since
			named = named || bytes.Contains(content, []byte("gil@example.com"))
			for _, secret := range secrets {
				if bytes.Contains(content, []byte(secret[strings.IndexByte(secret, '.')+1:])) {
					t.Errorf("%s has a cookie or a code", path)
				}
			}
			return nil
		}))
		if !named {
			t.Errorf("the search of %q does not even find a user name", dir)
		}
	}
}

// htpasswdLine returns a user's line from an htpasswd file.
func htpasswdLine(t *testing.T, file, user string) string {
	content, err := os.ReadFile(file)
	harness.Must(t, err)
	_, rest, _ := strings.Cut(string(content), user+":$")
	hash, _, _ := strings.Cut(rest, "\n")
	return user + ":$" + hash + "\n"
}
