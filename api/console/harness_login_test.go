package console

import (
	"crypto/aes"
	"crypto/cipher"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/crypto/bcrypt"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// htpasswdLines returns the password file of the test users. All tests share it, because bcrypt is slow.
var htpasswdLines = sync.OnceValues(func() ([]byte, error) {
	var lines []byte
	for _, user := range []string{"root", "ann", "ben"} {
		hash, err := bcrypt.GenerateFromPassword([]byte(user), bcrypt.MinCost)
		if err != nil {
			return nil, err
		}
		lines = fmt.Appendf(lines, "%s:%s\n", user, hash)
	}
	return lines, nil
})

// newHarness returns a registry without authentication. Its visitor can read, push and delete, but not administer.
func newHarness(t testing.TB, changes ...func(*admin.Config)) *harness {
	t.Helper()
	return newHarnessWith(t, auth.Config{Mode: auth.ModeNone}, changes...)
}

// newLoginHarness returns a registry with the users root, ann and ben, whose passwords are their names. Root has all
// permissions and the others have none. No user is logged in.
func newLoginHarness(t testing.TB, changes ...func(*admin.Config)) *harness {
	t.Helper()
	g := newHarnessWith(t, withUsers(t), changes...)
	g.grant("user:root", "admin", policy.Everything)
	return g
}

func withUsers(t testing.TB) auth.Config {
	t.Helper()
	lines, err := htpasswdLines()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "htpasswd")
	if err := os.WriteFile(path, lines, 0o600); err != nil {
		t.Fatal(err)
	}
	return auth.Config{Mode: auth.ModeHtpasswd, Realm: "Pontoon", Path: path, SessionLifetime: auth.MaxSession}
}

// gcmSealer follows cluster/trust/seal.go, which this layer cannot import.
type gcmSealer struct{ gcm cipher.AEAD }

func (s gcmSealer) Seal(purpose string, plain []byte) ([]byte, error) {
	return s.gcm.Seal(nil, nil, plain, []byte(purpose)), nil
}

func (s gcmSealer) Unseal(purpose string, sealed []byte) ([]byte, bool, error) {
	plain, err := s.gcm.Open(nil, nil, sealed, []byte(purpose))
	return plain, false, err
}

// localUsers belongs to a registry whose key never changes.
type localUsers struct{ *auth.Authenticator }

func (localUsers) CanDecrypt([]byte) bool { return true }

// openLogins creates the authenticator and connects the admin API to it.
func (g *harness) openLogins(c auth.Config, services *admin.Config) {
	g.t.Helper()
	c.Ledger, c.NodeID, c.Keys = services.Ledger, "n1", func() []auth.Key { return []auth.Key{{ID: "k", Key: make([]byte, 32)}} }
	c.ClientAddress = func(r *http.Request) netip.Addr { return netip.MustParseAddrPort(r.RemoteAddr).Addr() }
	block, err := aes.NewCipher(make([]byte, 32))
	g.must(err)
	gcm, err := cipher.NewGCMWithRandomNonce(block)
	g.must(err)
	c.Sealer = gcmSealer{gcm}
	g.logins, err = auth.New(c)
	g.must(err)
	if c.Mode != auth.ModeNone {
		services.Users, services.Elsewhere = g.logins.Users, g.logins
		services.LocalUsers = localUsers{g.logins}
	}
}

// grant adds an access rule and removes the initial rule.
func (g *harness) grant(who, role string, repositories ...string) {
	g.t.Helper()
	var now *metav1.Policy
	g.must(g.ledger.View(g.t.Context(), meta.Read{}, func(v *meta.View) error {
		now = proto.CloneOf(v.Access().Rules().Policy())
		return nil
	}))
	if now.GetRevision() == 0 {
		now.Rules = nil
	}
	rule := &metav1.Rule{Name: fmt.Sprint("granted-", now.GetRevision()), Who: []string{who}, Role: role, Repositories: repositories}
	_, err := g.ledger.Propose(g.t.Context(), &metav1.Command{Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: &metav1.ApplyPolicy{
		Revision: now.GetRevision(), Sections: []string{policy.SectionRules}, EndInitial: true,
		Policy: &metav1.Policy{Rules: append(now.Rules, rule)},
	}}})
	g.must(err)
}

// logIn logs the client in as user, replacing any earlier session.
func (g *harness) logIn(user string) *harness {
	g.t.Helper()
	if p := g.logInWith(user, user); p.url == loginPath {
		g.t.Fatalf("%s cannot log in: %s", user, p.text())
	}
	return g
}

// logInWith submits the login form with a password or a personal token.
func (g *harness) logInWith(user, password string) testPage {
	g.t.Helper()
	return g.post(loginPath, url.Values{"user": {user}, "password": {password}})
}
