package chaos

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oauth2-proxy/mockoidc"
)

// cookieHolder is a browser without eyes. Cookies know no ports, so it brings its own to every node.
type cookieHolder struct {
	t *testing.T
	*http.Client
}

func newCookieHolder(t *testing.T, cookies ...*http.Cookie) cookieHolder {
	jar, err := cookiejar.New(nil)
	must(t, err)
	jar.SetCookies(&url.URL{Scheme: "http", Host: "127.0.0.1", Path: "/ui/"}, cookies)
	return cookieHolder{t, &http.Client{Jar: jar, Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}}
}

func (c cookieHolder) session() *http.Cookie {
	c.t.Helper()
	for _, cookie := range c.Jar.Cookies(&url.URL{Scheme: "http", Host: "127.0.0.1", Path: "/ui/"}) {
		if strings.HasPrefix(cookie.Name, "pontoon-session-") {
			return cookie
		}
	}
	c.t.Fatal("the browser has no session")
	return nil
}

// shows asks for a page, or sends a form, and wants a text on the page at which that ends.
func (c cookieHolder) shows(address string, form url.Values, text string) error {
	method := http.MethodGet
	if form != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(c.t.Context(), method, address, strings.NewReader(form.Encode()))
	must(c.t, err)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	res, err := c.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && !bytes.Contains(body, []byte(text)) {
		return fmt.Errorf("%s answers %d without %q: %.4000s", res.Request.URL.Path, res.StatusCode, text, body)
	}
	return err
}

// sees waits out an election.
func (c cookieHolder) sees(address string, form url.Values, text string) {
	c.t.Helper()
	eventually(c.t, time.Minute, text, func() error { return c.shows(address, form, text) })
}

func loginForm(who account) url.Values {
	return url.Values{"user": {who.name}, "password": {who.password}}
}

// TestSessionsHoldAndEndOnEveryNode has nodes whose htpasswd files differ in their salts, and loses the leader half way.
func TestSessionsHoldAndEndOnEveryNode(t *testing.T) {
	t.Parallel()
	provider, err := mockoidc.Run()
	must(t, err)
	t.Cleanup(func() { provider.Shutdown() })
	g := newGated(t, newDirectory(t), options{bare: true, extra: fmt.Sprintf(`console: {enabled: true}
auth:
  oidc:
    - {name: corp, issuer: %q, audience: %q, people: {allow: {groups: [staff]}, scopes: [email, groups], publishedsecret: %q}}
`, provider.Issuer(), provider.ClientID, provider.ClientSecret)}, "ann", "ben")
	first, second := g.nodes[0], g.nodes[1]
	s := at(first.url()).as(person("ann").basic()).stock(t, teamRepo, "v1")
	page, tagged, ended := "/ui/repositories/"+teamRepo, "v1</", "Your session has ended"

	ann, ben, gil := newCookieHolder(t), newCookieHolder(t), newCookieHolder(t)
	must(t, ann.shows(first.url()+"/ui/login", url.Values{"user": {"ann"}, "password": {"a guess"}}, "Login failed"))
	ann.sees(first.url()+"/ui/login", loginForm(person("ann")), "Log out")
	ben.sees(second.url()+"/ui/login", loginForm(person("ben")), "Log out")
	for _, n := range g.nodes {
		ann.sees(n.url()+page, nil, tagged)
	}
	g.govern(`rules: [{name: team, who: ["user:ann", "user:ben", "group:staff"], role: viewer, repositories: [team/**]}]` + "\n")

	// The issuer sends the browser back to another node than the one that it left.
	provider.QueueUser(&mockoidc.MockUser{Subject: "1", Email: "gil@example.com", EmailVerified: true, Groups: []string{"staff"}})
	var code, callback string
	gil.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		if r.URL.Query().Has("code") {
			code, callback = r.URL.Query().Get("code"), r.URL.Path
			r.Host, r.URL.Host = r.URL.Host, second.addr
		}
		return nil
	}
	must(t, gil.shows(first.url()+"/ui/login/oidc?provider=corp&next="+page, nil, tagged))
	secrets := []string{code, ann.session().Value, ben.session().Value, gil.session().Value}

	m, stranger := readManual(t, "admin/auth/sessions"), newCookieHolder(t)
	if !strings.Contains(m.text, "https://registry.example.com"+callback+"\n") {
		t.Errorf("the page does not name the redirect URI %s", callback)
	}
	robot := first.issue("ci", "robot", "create", "ci", "--role", "viewer", "--repositories", "team/**")
	m.explains(stranger.shows(first.url()+"/ui/login", loginForm(robot), "Log out"), "the console is for people")
	m.explains(stranger.shows(first.url()+callback+"?state=a&code=b", nil, "Log out"), "was started in another browser")

	cookie := http.Header{"Cookie": {ann.session().String()}}
	_, err = at(first.url()).want(t.Context(), http.StatusUnauthorized, http.MethodGet, s.byTag(), cookie, nil)
	must(t, err)
	blob, err := at(first.url()).as(person("ann").basic()).want(t.Context(), http.StatusOK, http.MethodGet, s.itsBlob(), nil, nil)
	if h := blob.header; err != nil || h.Get("X-Content-Type-Options") != "nosniff" || !strings.HasPrefix(h.Get("Content-Security-Policy"), "sandbox") {
		t.Errorf("a layer comes with %v: %v", h, err)
	}
	for search, who := range map[string]string{
		"--action session.open": "gil@example.com", "--action login --outcome accepted": "ben", "--action login --outcome refused": "ann",
	} {
		eventually(t, time.Minute, search+" to find "+who, func() error {
			out, err := first.audit(strings.Fields(search)...)
			if err == nil && !bytes.Contains(out, []byte(who)) {
				return fmt.Errorf("it has %s", out)
			}
			return err
		})
	}

	leader := g.leader(time.Minute)
	leader.proc.kill()
	rest := g.others(leader)
	for _, c := range []cookieHolder{ann, ben, gil} {
		c.sees(rest[0].url()+page, nil, tagged)
		c.sees(rest[1].url()+page, nil, tagged)
	}
	copied := newCookieHolder(t, gil.session())
	must(t, gil.shows(rest[0].url()+"/ui/logout", url.Values{}, "You are logged out"))
	must(t, copied.shows(rest[1].url()+page, nil, ended))

	leader.start()
	for _, n := range g.nodes {
		replaceFile(t, g.fileOf(n), htpasswd(t, account{name: "ann", password: "another"})+htpasswdLine(t, g.fileOf(n), "ben"))
	}
	for _, n := range g.nodes {
		ben.sees(n.url()+page, nil, tagged)
		ann.sees(n.url()+page, nil, ended)
	}
	first.operate("user", "disable", "ben")
	first.operate("user", "enable", "ben")
	ben.sees(second.url()+page, nil, ended)
	for _, dir := range []string{g.logs, g.data} {
		named := false
		must(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, _ error) error {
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
			t.Errorf("the search of %q finds not even a user's name", dir)
		}
	}
}

// htpasswdLine is a user's line of an htpasswd file.
func htpasswdLine(t *testing.T, file, user string) string {
	content, err := os.ReadFile(file)
	must(t, err)
	_, rest, _ := strings.Cut(string(content), user+":$")
	hash, _, _ := strings.Cut(rest, "\n")
	return user + ":$" + hash + "\n"
}
