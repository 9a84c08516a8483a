package auth

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	firstPassword  = "gravel umbrella tuesday"
	secondPassword = "velvet anchor ninety plums"
)

// gcmSealer follows cluster/trust/seal.go, which this layer cannot import.
type gcmSealer struct{ gcm cipher.AEAD }

func sealerOf(key Key) gcmSealer {
	block, _ := aes.NewCipher(key.Key)
	gcm, _ := cipher.NewGCMWithRandomNonce(block)
	return gcmSealer{gcm}
}

func (s gcmSealer) Seal(purpose string, plain []byte) ([]byte, error) {
	return s.gcm.Seal(nil, nil, plain, []byte(purpose)), nil
}

func (s gcmSealer) Unseal(purpose string, sealed []byte) ([]byte, bool, error) {
	plain, err := s.gcm.Open(nil, nil, sealed, []byte(purpose))
	return plain, false, err
}

// localCluster is two nodes with the htpasswd users ann and ben, and the local user lea, who has firstPassword.
type localCluster struct {
	*ledger
	one, two *testNode
}

func withLocalUsers(t *testing.T, test func(c localCluster, one, two *testNode)) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedger(t, someRules)
		c := localCluster{l, l.newNode(t, "n1"), l.newNode(t, "n2")}
		c.one.cfg.Sealer, c.two.cfg.Sealer = sealerOf(oldKey), sealerOf(oldKey)
		c.must(c.one.redeem(c.link("create_user", "lea"), firstPassword))
		test(c, c.one, c.two)
	})
}

func (c localCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// link commits create_user or update_user with a link for one hour, and returns the link's token.
func (c localCluster) link(command, name string) string {
	address, link, err := c.one.NewLink(name, time.Hour)
	c.must(err)
	c.do(fmt.Sprintf("%s {subject: 'user:%s' link {sha256: %q expires: %d}}", command, name, link.GetSha256(), link.GetExpires()))
	return strings.TrimPrefix(address, LinkPath+"#")
}

func (c localCluster) importFile(file []byte) {
	users, _, err := c.one.ReadHtpasswd(c.t.Context(), file)
	c.must(err)
	c.do("import_users {}", func(command *metav1.Command) { command.GetImportUsers().Users = users })
}

func (c localCluster) user(name string) (row *metav1.User) {
	c.one.readLocal(func(access meta.Access) { row = access.User("user:" + name) })
	return row
}

// enroll gives lea a second factor, and waits until no acceptable code is used up.
func (c localCluster) enroll() (seed string, recovery []string) {
	e, err := c.one.BeginTOTP(post(""), Proof{"lea", firstPassword, ""})
	c.must(err)
	recovery, err = c.two.ConfirmTOTP(nil, post(""), e.Ticket, codeAt(e.Secret, 0))
	c.must(err)
	time.Sleep(5 * time.Minute)
	return e.Secret, recovery
}

// heldLedger delays proposals until they are released.
type heldLedger struct {
	*ledger
	released chan struct{}
}

func (l heldLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	<-l.released
	return l.ledger.Propose(ctx, c)
}

// simultaneously runs n calls on the two nodes. All pass their node's checks before any commits. It returns their results.
func (c localCluster) simultaneously(n int, call func(*testNode) string) string {
	held, results := heldLedger{c.ledger, make(chan struct{})}, make([]string, n)
	c.one.cfg.Ledger, c.two.cfg.Ledger = held, held
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { results[i] = call([]*testNode{c.one, c.two}[i%2]) })
	}
	synctest.Wait()
	close(held.released)
	calls.Wait()
	return strings.Join(results, "\n")
}

func (c localCluster) wantCount(results, text string, n int) {
	c.t.Helper()
	if strings.Count(results, text) != n {
		c.t.Errorf("expected %q %d times in:\n%s", text, n, results)
	}
}

func codeAt(seed string, offset time.Duration) string {
	code, _ := totp.GenerateCode(seed, time.Now().Add(offset))
	return code
}

func (d *testNode) redeem(token, password string) error {
	_, err := d.RedeemLink(post(""), token, password)
	return err
}

// submit posts a form. It returns the Authorization header of a Session, or else the status, headers and body.
func (d *testNode) submit(path string, form url.Values) string {
	r, w := post(form.Encode()), httptest.NewRecorder()
	r.URL.Path = path
	d.ServeHTTP(w, r)
	var s Session
	if json.Unmarshal(w.Body.Bytes(), &s) != nil || s.Password == "" {
		return fmt.Sprint(w.Code, " ", w.Header(), " ", w.Body)
	}
	return as(s.Username, s.Password)
}

// loggedIn is the start of each Authorization header of lea.
const loggedIn = "Basic bGVh"

func (d *testNode) cliLogin(password, code string) string {
	return d.submit(LoginPath, url.Values{"username": {"lea"}, "password": {password}, "code": {code}})
}

func (b browser) sendCode(d *testNode, code string) string {
	return b.do("/ui/", func(w http.ResponseWriter, r *http.Request) error { return d.LogInWithCode(w, r, code) })
}
