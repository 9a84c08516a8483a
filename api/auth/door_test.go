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
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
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

// ledger is the real rules, as a node has them that may lag behind or lack a quorum.
type ledger struct {
	*meta.Solo
	t testing.TB
	// behind is what local reads see; nil: the newest state.
	behind *meta.View
	alone  bool
	fresh  int
	mu     sync.Mutex // guards fresh
}

func newLedger(t testing.TB, commands ...string) *ledger {
	store, err := kv.OpenMemory()
	if err != nil {
		t.Fatal(err)
	}
	solo, err := meta.NewSolo(store, func() int64 { return time.Now().UnixNano() })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { solo.Close(); store.Close() })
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
	case l.alone && read.Content:
		return l.Solo.View(ctx, read, func(v *meta.View) error { v.MarkStale(); return fn(v) })
	case l.alone:
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum")
	default:
		l.mu.Lock()
		l.fresh++
		l.mu.Unlock()
	}
	return l.Solo.View(ctx, read, fn)
}

func (l *ledger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if l.alone {
		return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum")
	}
	return l.Solo.Propose(ctx, c)
}

// do commits a command that is given as text.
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

// issue answers a new secret; more are further fields of the command.
func (l *ledger) issue(subject, more string) string {
	var random [32]byte
	rand.Read(random[:])
	secret, sum := policy.NewSecret(subject, random)
	l.do("issue_secret {subject: '"+subject+"' secret {} "+more+"}", func(c *metav1.Command) { c.GetIssueSecret().Secret.Sha256 = sum[:] })
	return secret
}

// door is one node's Authenticator. Its file has ann and ben, whose passwords are their names.
type door struct {
	*Authenticator
	t    *testing.T
	keys []Key
}

func (l *ledger) door(t *testing.T, node string) *door {
	return l.doorOf(t, node, file(t, entry(t, "ann", "ann")+entry(t, "ben", "ben")))
}

func (l *ledger) doorOf(t *testing.T, node, path string) *door {
	d := &door{t: t, keys: []Key{oldKey}}
	d.Authenticator = open(t, path, func(c *Config) {
		c.Ledger, c.NodeID, c.Keys = l, node, func() []Key { return d.keys }
		c.ClientAddress = func(r *http.Request) netip.Addr { return netip.MustParseAddrPort(r.RemoteAddr).Addr() }
	})
	return d
}

// run lets the door tell the ledger until the test ends.
func (d *door) run() *door {
	var running sync.WaitGroup
	running.Go(func() { d.Run(d.t.Context()) })
	d.t.Cleanup(running.Wait)
	return d
}

func at(method, path, authorization string) *http.Request {
	r := httptest.NewRequest(method, "https://registry.test"+path, nil)
	if authorization != "" {
		r.Header.Set("Authorization", authorization)
	}
	return r
}

func post(form string) *http.Request {
	r := httptest.NewRequest(http.MethodPost, TokenPath, strings.NewReader(form))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded; charset=utf-8")
	return r
}

func (d *door) apply(r *http.Request) (g grant, w *httptest.ResponseRecorder) {
	w = httptest.NewRecorder()
	d.ServeHTTP(w, r)
	if err := json.Unmarshal(w.Body.Bytes(), &g); err != nil {
		d.t.Fatalf("%q: %v", w.Body, err)
	}
	return g, w
}

// bearer trades one Authorization for another, good for team/app and public/app.
func (d *door) bearer(authorization string) string {
	d.t.Helper()
	g, w := d.apply(at("GET", TokenPath+"?scope="+url.QueryEscape("repository:team/app:* repository:public/app:pull"), authorization))
	if w.Code != http.StatusOK {
		d.t.Fatalf("%d %s", w.Code, w.Body)
	}
	return "Bearer " + g.Token
}

// says checks that the answer has all the words: it is "yes NAME", or the kind, message and challenge of a refusal.
func (d *door) says(r *http.Request, asked []policy.Access, words ...string) {
	d.t.Helper()
	id, err := d.Authorize(r, asked...)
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

func (d *door) pulls(authorization string, words ...string) {
	d.t.Helper()
	d.says(at("GET", "/v2/team/app/manifests/v1", authorization), []policy.Access{pullApp}, words...)
}
