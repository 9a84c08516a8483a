package chaos

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
)

const (
	tokenPath      = "/auth/token"
	basicChallenge = `Basic realm="chaos"`
)

// account is a name and its password, robot secret or personal token. The zero account is anonymous.
type account struct {
	name, password string
	id             string // by which a secret is revoked
}

// person is a user of the htpasswd files.
func person(name string) account { return account{name: name, password: "password of " + name} }

// basic is the value of Authorization.
func (a account) basic() string {
	if a.name == "" {
		return ""
	}
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(a.name+":"+a.password))
}

// gated is a cluster with a login. Each node has its own htpasswd file with its own salts, as tools write them that run on each
// host. Only 127.0.0.1 is a balancer, so other addresses of loopback are clients.
type gated struct {
	*deployment
	files string // folder of the htpasswd files
}

func newGated(t testing.TB, over store, o options, people ...string) *gated {
	t.Helper()
	g, before := &gated{files: t.TempDir()}, o.before
	var users []account
	for _, name := range people {
		users = append(users, person(name))
	}
	o.env = append(o.env, "REGISTRY_AUTH_HTPASSWD_REALM=chaos", "REGISTRY_AUTH_HTPASSWD_PATH="+filepath.Join(g.files, "NODE"),
		"REGISTRY_HTTP_PROXYPROTOCOL_TRUSTED=[127.0.0.1/32]")
	o.before = func(d *deployment) {
		for _, n := range d.nodes {
			replaceFile(t, g.fileOf(n), htpasswd(t, users...))
		}
		if before != nil {
			before(d)
		}
	}
	g.deployment = newDeployment(t, over, o)
	return g
}

func (g *gated) fileOf(n *node) string { return filepath.Join(g.files, n.name) }

// htpasswd is a line for each user, with a new salt.
func htpasswd(t testing.TB, users ...account) (lines string) {
	t.Helper()
	for _, u := range users {
		hash, err := bcrypt.GenerateFromPassword([]byte(u.password), bcrypt.MinCost)
		must(t, err)
		lines += u.name + ":" + string(hash) + "\n"
	}
	return lines
}

// replaceFile lets no reader see half of the content.
func replaceFile(t testing.TB, file, content string) {
	t.Helper()
	must(t, os.WriteFile(file+".new", []byte(content), 0o600))
	must(t, os.Rename(file+".new", file))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// applyRules applies the first access.yml of a cluster, which ends the rule initial.
func (n *node) applyRules(rules string) error {
	file := filepath.Join(n.logs, "access.yml")
	replaceFile(n.t, file, rules)
	_, err := n.cli("access", "apply", file, "--yes", "--end", "initial")
	return err
}

// govern applies the first rules.
func (g *gated) govern(rules string) {
	g.t.Helper()
	must(g.t, g.nodes[0].applyRules(rules))
}

// operate is cli for what must succeed.
func (n *node) operate(args ...string) string {
	n.t.Helper()
	out, err := n.cli(args...)
	must(n.t, err)
	return out
}

// robot gives a new secret to a robot that the rules name.
func (n *node) robot(name string) account {
	n.t.Helper()
	return n.issue(name, "robot", "rotate", name)
}

// personal makes a personal token.
func (n *node) personal(user, role, repositories string) account {
	n.t.Helper()
	return n.issue(user, "token", "create", "--user", user, "--role", role, "--repositories", repositories)
}

func (n *node) issue(name string, args ...string) account {
	n.t.Helper()
	var made struct{ Secret, ID string }
	if out := n.operate(append(args, "-o", "json")...); json.Unmarshal([]byte(out), &made) != nil || made.Secret == "" || made.ID == "" {
		n.t.Fatalf("%v printed no secret and id: %s", args, out)
	}
	return account{name, made.Secret, made.ID}
}

// login adds one Authorization to every request; empty: none.
type login struct {
	authorization string
	next          http.RoundTripper
}

func (l login) RoundTrip(r *http.Request) (*http.Response, error) {
	if l.authorization != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", l.authorization)
	}
	return l.next.RoundTrip(r)
}

// as is a client on the same connections that sends an Authorization.
func (r *registry) as(authorization string) *registry {
	return &registry{base: r.base, client: &http.Client{Timeout: r.client.Timeout, Transport: login{authorization, r.client.Transport}}}
}

// The addresses that clients come from: one that robots' lists name, and one that they do not.
const listed, unlisted = "127.0.0.2", "127.0.0.3"

// comingFrom is at, for a client with an address of its own.
func comingFrom(address, base string) *registry {
	r, dialer := at(base), &net.Dialer{Timeout: 10 * time.Second, LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}}
	r.client.Transport.(*http.Transport).DialContext = dialer.DialContext
	return r
}

// bearer trades an account for a token with every scope of the repositories and the catalog, and returns the value of Authorization.
func (r *registry) bearer(t testing.TB, who account, repositories ...string) string {
	t.Helper()
	scopes := []string{"registry:catalog:*"}
	for _, name := range repositories {
		scopes = append(scopes, "repository:"+name+":pull,push,delete")
	}
	return r.scoped(t, who, scopes...)
}

// scoped is bearer for these scopes alone.
func (r *registry) scoped(t testing.TB, who account, scopes ...string) string {
	t.Helper()
	query := url.Values{"service": {"pontoon"}, "scope": scopes}
	a, err := r.as(who.basic()).want(t.Context(), http.StatusOK, http.MethodGet, tokenPath+"?"+query.Encode(), nil, nil)
	var granted struct{ Token string }
	if err != nil || json.Unmarshal(a.body, &granted) != nil || granted.Token == "" {
		t.Fatalf("%s gives %q no token: %v", r.base, who.name, err)
	}
	return "Bearer " + granted.Token
}

// says does a request without a body, and makes an error of another status, or of words that neither body nor challenge has.
func (r *registry) says(ctx context.Context, status int, method, path string, words ...string) error {
	a, err := r.want(ctx, status, method, path, nil, nil)
	if err != nil {
		return err
	}
	said := a.header.Get("WWW-Authenticate") + " " + string(a.body)
	for _, word := range words {
		if !strings.Contains(said, word) {
			return fmt.Errorf("%s %s: answered %d without %q: %s", method, path, status, word, said)
		}
	}
	return nil
}

// stocked is an image of one blob that a test has pushed.
type stocked struct {
	repo, tag      string
	blob, manifest []byte
}

func (r *registry) stock(t testing.TB, repo, tag string) stocked {
	t.Helper()
	s := stocked{repo: repo, tag: tag, blob: fmt.Appendf(nil, `{"image":"%s:%s"}`, repo, tag)}
	s.manifest = manifest{MediaType: mediaManifest, Config: new(describe(mediaConfig, s.blob))}.encode()
	must(t, r.pushBlob(t.Context(), repo, s.blob))
	must(t, r.putManifest(t.Context(), repo, tag, mediaManifest, s.manifest))
	return s
}

func (s stocked) byTag() string    { return "/v2/" + s.repo + "/manifests/" + s.tag }
func (s stocked) byDigest() string { return "/v2/" + s.repo + "/manifests/" + digestOf(s.manifest) }
func (s stocked) itsBlob() string  { return "/v2/" + s.repo + "/blobs/" + digestOf(s.blob) }
func (s stocked) uploads() string  { return "/v2/" + s.repo + "/blobs/uploads/" }
