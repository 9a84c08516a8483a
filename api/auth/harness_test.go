package auth

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const someRules = `apply_policy {sections: ['rules', 'robots'] end_initial: true policy {
	rules {name: 'public' who: 'anonymous' role: 'viewer' repositories: 'public/**'}
	rules {name: 'team' who: 'everybody' role: 'developer' repositories: 'team/**'}
	robots {name: 'ci' from: '192.0.2.0/24'}}}`

var (
	pullApp = policy.Access{Repository: "team/app", Verb: policy.Pull}
	pushApp = policy.Access{Repository: "team/app", Verb: policy.Push}
	oldKey  = Key{ID: "old", Key: bytes.Repeat([]byte{1}, 32)}
	newKey  = Key{ID: "new", Key: bytes.Repeat([]byte{2}, 32)}
)

// ledger is the real state machine, as seen by a node that may lag or lack a quorum.
type ledger struct {
	*meta.Solo
	t testing.TB
	// behind is the state that local reads see. If nil, they see the latest state.
	behind   *meta.View
	noQuorum bool
	fresh    int
	mu       sync.Mutex // guards fresh
	// failedWrites counts the proposals without a quorum. On a real node, each waits for a leader.
	failedWrites atomic.Int64
}

func newLedger(t testing.TB, commands ...string) *ledger {
	solo := metatest.NewSolo(t, metatest.Now)
	l := &ledger{Solo: solo, t: t}
	for _, c := range commands {
		l.do(c)
	}
	return l
}

func (l *ledger) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	switch {
	case read.Local && l.behind != nil:
		return fn(l.behind)
	case read.Local:
	case l.noQuorum && read.Content:
		return l.Solo.View(ctx, read, func(v *meta.View) error { v.MarkStale(); return fn(v) })
	case l.noQuorum:
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum")
	default:
		l.mu.Lock()
		l.fresh++
		l.mu.Unlock()
	}
	return l.Solo.View(ctx, read, fn)
}

func (l *ledger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if l.noQuorum {
		l.failedWrites.Add(1)
		return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum")
	}
	return l.Solo.Propose(ctx, c)
}

// do commits a command given in protobuf text format.
func (l *ledger) do(text string, change ...func(*metav1.Command)) {
	l.t.Helper()
	c := &metav1.Command{}
	if err := prototext.Unmarshal([]byte(text), c); err != nil {
		l.t.Fatal(err)
	}
	for _, fn := range change {
		fn(c)
	}
	if _, err := l.Propose(l.t.Context(), c); err != nil {
		l.t.Fatal(err)
	}
}

// issue returns a new secret. more holds further fields of the command.
func (l *ledger) issue(subject, more string) string {
	var random [32]byte
	rand.Read(random[:])
	secret, sum := policy.NewSecret(subject, random)
	l.do("issue_secret {subject: '"+subject+"' secret {} "+more+"}", func(c *metav1.Command) { c.GetIssueSecret().Secret.Sha256 = sum[:] })
	return secret
}

// testNode is one node's Authenticator. Its htpasswd file has the users ann and ben, whose passwords are their names.
type testNode struct {
	*Authenticator
	t    *testing.T
	keys []Key
}

func (l *ledger) newNode(t *testing.T, node string) *testNode {
	return l.newNodeWithFile(t, node, file(t, entry(t, "ann", "ann")+entry(t, "ben", "ben")))
}

func (l *ledger) newNodeWithFile(t *testing.T, node, path string) *testNode {
	d := &testNode{t: t, keys: []Key{oldKey}}
	d.Authenticator = open(t, path, func(c *Config) {
		c.Ledger, c.NodeID, c.Keys = l, node, func() []Key { return d.keys }
		c.ClientAddress = func(r *http.Request) netip.Addr { return netip.MustParseAddrPort(r.RemoteAddr).Addr() }
		c.RemovalsPath = path + "." + node + ".removals"
		c.WriteFile = func(path string, data []byte) error { return os.WriteFile(path, data, 0o600) }
	})
	return d
}

// run runs the Authenticator's background work until the test ends.
func (d *testNode) run() *testNode {
	var running sync.WaitGroup
	running.Go(func() { d.Run(d.t.Context()) })
	d.t.Cleanup(running.Wait)
	return d
}

func newRequest(method, path, authorization string) *http.Request {
	r := httptest.NewRequest(method, "https://registry.test"+path, nil)
	if authorization != "" {
		r.Header.Set("Authorization", authorization)
	}
	return r
}

func post(form string) *http.Request {
	r := httptest.NewRequest(http.MethodPost, "https://registry.test"+TokenPath, strings.NewReader(form))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded; charset=utf-8")
	return r
}

func (d *testNode) requestToken(r *http.Request) (g tokenResponse, w *httptest.ResponseRecorder) {
	w = httptest.NewRecorder()
	d.ServeHTTP(w, r)
	if err := json.Unmarshal(w.Body.Bytes(), &g); err != nil {
		d.t.Fatalf("%q: %v", w.Body, err)
	}
	return g, w
}

// bearer exchanges an Authorization header for one with a token for team/app and public/app.
func (d *testNode) bearer(authorization string) string {
	d.t.Helper()
	g, w := d.requestToken(newRequest("GET", TokenPath+"?scope="+url.QueryEscape("repository:team/app:* repository:public/app:pull"), authorization))
	if w.Code != http.StatusOK {
		d.t.Fatalf("%d %s", w.Code, w.Body)
	}
	return "Bearer " + g.Token
}

// wantResult checks that the result of Authorize contains all the words. The result is "yes NAME", or an error's kind,
// message and challenge.
func (d *testNode) wantResult(r *http.Request, required []policy.Access, words ...string) {
	d.t.Helper()
	id, err := d.Authorize(r, required...)
	got := "yes " + id.Name + " " + id.Warning
	if err != nil {
		got = meta.KindOf(err).String() + " " + err.Error()
	}
	if c := new(ChallengeError); errors.As(err, &c) {
		got += " [" + strings.Join(c.Challenge(), "][") + "]"
	}
	for _, word := range words {
		if !strings.Contains(got, word) {
			d.t.Errorf("%s %s: got %q, expected %q in it", r.Method, r.URL, got, word)
		}
	}
}

func (d *testNode) wantPull(authorization string, words ...string) {
	d.t.Helper()
	d.wantResult(newRequest("GET", "/v2/team/app/manifests/v1", authorization), []policy.Access{pullApp}, words...)
}
