package auth

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// fakeProviders implements all three external providers, so that they can misbehave or hang on demand, in simulated time.
// Packages oidc and ldap have tests against real servers.
type fakeProviders struct {
	mu     sync.Mutex // guards all below
	people map[string]Person
	fault  error
	// errs has the results of searches for single names or IDs.
	errs  map[string]error
	hangs bool
	binds int
	// unpinned makes CheckTrust reject every trust mapping as too broad.
	unpinned bool
}

func (w *fakeProviders) change(fn func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fn()
}

func (w *fakeProviders) Lookup(_ context.Context, name string) (Person, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.errs[name]; err != nil {
		return Person{}, err
	}
	p, found := w.people[strings.ToLower(strings.TrimSpace(name))]
	if !found {
		return p, cmp.Or(w.fault, ErrAbsent)
	}
	return p, w.fault
}

func (w *fakeProviders) LookupID(_ context.Context, id string) (Person, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.people {
		if p.ID == id && w.errs[id] == nil {
			return p, w.fault
		}
	}
	return Person{}, cmp.Or(w.fault, w.errs[id], ErrAbsent)
}

// Login accepts the person's ID as the password.
func (w *fakeProviders) Login(ctx context.Context, username, password string) (Person, error) {
	var hangs bool
	if w.change(func() { w.binds, hangs = w.binds+1, w.hangs }); hangs {
		time.Sleep(5 * time.Second)
		return Person{}, ErrUnavailable
	}
	p, err := w.Lookup(ctx, username)
	if err == nil && password != p.ID {
		return Person{}, errors.New("wrong")
	}
	return p, err
}

func (w *fakeProviders) Verify(_ context.Context, token string) (*IDToken, error) {
	t, err := unpack[IDToken](token)
	if err == nil && time.Now().After(t.Expires) {
		err = errors.New("expired")
	}
	if err == nil && t.Person != nil && slices.Contains(t.Person.Groups, "former") {
		return nil, &NotAdmittedError{Issuer: t.Issuer, IDs: []string{t.Person.ID}, Message: "not admitted"}
	}
	return t, err
}

func (w *fakeProviders) CheckTrust(string, map[string][]string) error {
	if w.unpinned {
		return errors.New("unpinned")
	}
	return nil
}

func (*fakeProviders) Providers() []Provider { return []Provider{{Name: "corp"}} }

type foreignServer struct{}

func (foreignServer) Verify(token string) (*ForeignToken, error) { return unpack[ForeignToken](token) }
func (foreignServer) Challenge(*http.Request) (string, string) {
	return "https://tokens.test/auth", "theirs"
}
func (foreignServer) Repositories() []string { return []string{"team/**"} }

func pack(claims any) string {
	raw, _ := json.Marshal(claims)
	return "eyJhbGciOiJSUzI1NiJ9." + base64.RawURLEncoding.EncodeToString(raw) + ".sig"
}

func unpack[T any](token string) (t *T, err error) {
	raw, _ := base64.RawURLEncoding.DecodeString(strings.Split(token, ".")[1])
	err = json.Unmarshal(raw, &t)
	return t, err
}

func idToken(sub string, p *Person) string {
	t := IDToken{Issuer: "ci", Expires: time.Now().Add(5 * time.Minute), Lifetime: time.Hour, Person: p, Claims: map[string][]string{"sub": {sub}, "jti": {rand.Text()}}}
	if p != nil {
		t.Issuer = "corp"
	}
	return pack(t)
}

func as(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

// withProviders runs a test on a node that has external providers and only the initial rule.
func withProviders(t *testing.T, test func(*testNode, *ledger, *fakeProviders)) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedger(t, `apply_policy {sections: ['rules', 'robots'] policy {
			rules {name: 'team' who: ['group:dev', 'robot:ci'] role: 'developer' repositories: 'team/**'}
			rules {name: 'base' who: 'everybody' role: 'viewer' repositories: 'base/**'}
			robots {name: 'ci' trust {issuer: 'ci' claims {name: 'sub' values: 'app:*'}}}
			robots {name: 'release' trust {issuer: 'ci' claims {name: 'sub' values: 'app:tag'}}}}}`)
		d, w := l.newNode(t, "n1"), &fakeProviders{people: map[string]Person{"eve": {"eve", "e", nil}}}
		for _, name := range []string{"ann", "carla", "dan", "fay"} {
			w.people[name] = Person{name, name[:1], []string{"dev"}}
		}
		d.cfg.Elsewhere = Elsewhere{Issuers: w, Directory: w}
		test(d, l, w)
	})
}

// exchange exchanges an ID token for a session. It returns the Authorization header, or the status and body of the error.
func (d *testNode) exchange(token string) string {
	r, w := post("id_token="+url.QueryEscape(token)), httptest.NewRecorder()
	r.URL.Path = LoginPath
	var s Session
	if d.ServeHTTP(w, r); json.Unmarshal(w.Body.Bytes(), &s) != nil || w.Code != http.StatusOK {
		return fmt.Sprint(w.Code, " ", w.Body)
	}
	return as(s.Username, s.Password)
}

func (d *testNode) expect(got any, want string) {
	d.t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		d.t.Errorf("got %v, expected %q in it", got, want)
	}
}

func (d *testNode) logOut(authorization string) int {
	_, w := d.requestToken(newRequest("DELETE", LoginPath, authorization))
	return w.Code
}

func TestIDTokenAuthenticatesAsTrustingRobot(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, w *fakeProviders) {
		main := as("ann", idToken("app:main", nil)+"\n")
		d.wantPull(main, "yes robot:ci")
		d.wantPull(as("release", idToken("app:main", nil)), "yes robot:ci")
		d.wantPull(as("any", idToken("app:tag", nil)), "UNAUTHENTICATED", "several robots")
		d.wantPull(as("release", idToken("app:tag", nil)), "DENIED robot:release")
		d.wantResult(newRequest("GET", "/v2/", as("ci", idToken("fork:main", nil))), nil, "UNAUTHENTICATED", "no robot trusts")
		d.wantPull(as("any", idToken("app:main", &Person{Name: "p", ID: "1"})), "pontoon login")
		bearer, job := d.bearer(main), d.exchange(idToken("app:main", nil))
		w.unpinned = true
		for _, login := range []string{main, bearer, job} {
			d.wantPull(login, "UNAUTHENTICATED")
		}
		w.unpinned = false
		time.Sleep(10 * time.Minute)
		d.wantPull(main, "expired")
		d.wantPull(bearer, "yes")
		l.do(`apply_policy {revision: 1 sections: 'robots' policy {robots {name: 'ci' trust {issuer: 'ci' claims {name: 'sub' values: 'app:other'}}}}}`)
		d.wantPull(bearer, "has changed or was removed")
		d.wantPull(job, "has changed or was removed")
		l.do(`apply_policy {revision: 2 sections: 'robots' policy {robots {name: 'ci' trust {issuer: 'ci' claims {name: 'sub' values: 'app:*'}}}}}`)
		d.wantPull(job, "has changed or was removed")
		l.do(`apply_policy {revision: 3 sections: 'robots' policy {robots {name: 'ci' trust {issuer: 'ci' claims {name: 'sub' values: 'app:*'}}}
			robots {name: 'a-rival' trust {issuer: 'ci' since: 1 claims {name: 'sub' values: 'app:main'}}
				trust {issuer: 'ci' claims {name: 'sub' values: 'toy'} claims {name: 'ref' values: 'main'}}}}}`)
		d.wantPull(as("any", idToken("app:main", nil)), "yes robot:ci")
		d.wantPull(as("any", idToken("toy", nil)), `robot:a-rival does not take ref ""`)
		d.expect(w.binds, "0")
	})
}

func TestIDTokenIsExchangedOnceForJobSession(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		token := idToken("app:main", nil)
		job, other, shared := d.exchange(token), d.exchange(idToken("app:main", nil)), as("ci", l.issue("robot:ci", ""))
		d.expect(d.exchange(token), "already exchanged")
		d.expect(d.exchange(strings.Replace(token, ".", ".\n", 1)+"other"), "already exchanged")
		d.expect(d.exchange(idToken("fork", nil)), "401")
		time.Sleep(59 * time.Minute)
		bearer := d.bearer(other)
		d.expect([]int{d.logOut(other), d.logOut(other), d.logOut(shared), d.logOut("")}, "200 401 400 400")
		d.wantPull(bearer, "has ended")
		d.wantPull(job, "yes robot:ci")
		time.Sleep(time.Minute)
		d.wantPull(job, "expired on")
	})
}

func TestTokensAndSecretsMayHaveBOMAndCRLF(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		saved := func(s string) string { return "\ufeff" + s + "\r\n" }
		d.wantPull(as("any", saved(idToken("app:main", nil))), "yes robot:ci")
		d.wantPull(d.exchange(saved(idToken("app:main", nil))), "yes robot:ci")
		d.wantPull(as("ci", saved(l.issue("robot:ci", ""))), "yes robot:ci")
	})
}

func TestUsernameBelongsToOneProvider(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, w *fakeProviders) {
		d.wantPull(as(" CARLA", "c"), "yes user:carla")
		d.wantPull(as("eve", "e"), "DENIED") // The initial rule covers only htpasswd users.
		d.wantPull(d.bearer(as("eve", "e")), "DENIED")
		d.wantPull(as("ann", "a"), "is wrong")
		d.wantPull(as("ANN", "a"), "belongs to a user of the htpasswd file")
		d.expect(d.exchange(idToken("", &Person{Name: "ben", ID: "1"})), "htpasswd file")
		d.expect(d.exchange(idToken("", &Person{Name: "carla", ID: "c"})), "another user, from ldap")
		first := d.exchange(idToken("", &Person{"gil", "1", []string{"dev", "\xff"}}))
		d.wantPull(first, "yes user:gil")
		d.expect(d.exchange(idToken("", &Person{Name: "gil", ID: "2"})), "another user, from corp")
		d.wantPull(d.exchange(idToken("", &Person{Name: "gil", ID: "1"})), "DENIED")
		d.wantPull(first, "DENIED") // Groups belong to the account, not to the session.
		l.newNode(d.t, "n2").wantPull(first, "not in this node's configuration")

		bearer := d.bearer(as("carla", "c"))
		w.people["carla"] = Person{"carla", "new", []string{"dev"}}
		d.wantPull(as("carla", "new"), "yes")
		d.wantPull(bearer, "no longer exists")
		d.wantPull(as("carla", "c"), "is wrong")
	})
}

func TestExternalIdentityHasOneUsername(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		under := func(name string) string { return d.exchange(idToken("", &Person{name, "1", []string{"dev"}})) }
		old := under("old")
		for range meta.MaxSecrets + 1 {
			d.wantPull(under("new"), "yes user:new")
		}
		d.wantPull(old, "UNAUTHENTICATED")
		l.do("disable_subject {subject: 'user:new' disabled: true}")
		d.expect(under("New"), "the same person")
		d.expect(under("old"), "the same person")
	})
}

func TestDisablingBeforeFirstLoginIgnoresCase(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		d.wantPull(as("dan", "d"), "yes")
		for _, name := range []string{"Carla", "gil", "DAN"} {
			l.do("disable_subject {subject: 'user:" + name + "' disabled: true}")
		}
		d.wantPull(as("carla", "c"), "user:Carla is disabled")
		d.expect(d.exchange(idToken("", &Person{Name: "Gil", ID: "1"})), "user:gil is disabled")
		time.Sleep(time.Hour)
		d.wantPull(as("dan", "d"), "yes")
	})
}

func TestAccountsSurviveIssuerChange(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		trade := func(name, id string, former ...string) string {
			token, _ := unpack[IDToken](idToken("", &Person{name, id, []string{"dev"}}))
			token.FormerIDs = former
			return d.exchange(pack(token))
		}
		before := trade("gil", "old#1")
		d.expect(trade("gil", "new#1"), "people.formerissuers")
		d.expect(trade("gil", "new#2", "old#2"), "another user")
		d.wantPull(trade("gil", "new#1", "older#1", "old#1"), "yes user:gil")
		d.wantPull(before, "yes user:gil")
		d.wantPull(trade("hal", "new#3"), "yes user:hal")
		d.wantPull(trade("hal", "new#3", "old#3"), "yes user:hal")
		l.do("disable_subject {subject: 'user:gil' disabled: true}")
		d.expect(trade("other", "new#1", "old#1"), "the same person")
	})
}

func TestDirectoryBindsAreFilteredAndCached(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, w *fakeProviders) {
		d.wantPull(as("carla", ""), "is wrong")
		for _, token := range []string{"pontoontokenCUT", "ghp_" + rand.Text(), idToken("", nil)[:40]} {
			for _, form := range []string{"%s", `"%s"`, "\ufeff%s", "Bearer %s", "TOKEN=%s"} {
				d.wantPull(as("carla", fmt.Sprintf(form, token)), "is wrong")
			}
		}
		d.expect(w.binds, "0")
		for range 7 {
			d.wantPull(as("carla", "c"), "yes")
			d.wantPull(as("carla", "old"), "is wrong")
			time.Sleep(11 * time.Second)
		}
		d.expect(w.binds == 4, "true")
		d.flushUses(d.t.Context())
		d.viewLocal(func(v *meta.View) error { d.expect(v.Access().Account("user:carla"), "last_used"); return nil })
		for i := range 10 {
			d.wantPull(as("Dan"+strings.Repeat(" ", i), "guess"), "is wrong")
		}
		d.wantPull(as("dan", "guess"), "QUOTA")
	})
}

func TestHangingDirectoryDoesNotBlockOtherLogins(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, w *fakeProviders) {
		bearer := d.bearer(as("carla", "c"))
		w.hangs = true
		var waiting sync.WaitGroup
		for i := range 3 * maxBinds {
			waiting.Go(func() { d.wantPull(as(fmt.Sprint("user", i), "x"), "UNAVAILABLE") })
		}
		synctest.Wait()
		began := time.Now()
		for _, login := range []string{bearer, as("ann", "ann"), as("any", idToken("app:main", nil))} {
			d.wantPull(login, "yes")
		}
		d.expect(time.Since(began) == 0, "true")
		waiting.Wait()
		d.wantPull(as("dan", "d"), "UNAVAILABLE")
		w.hangs = false
		d.wantPull(as("dan", "d"), "yes")
	})
}

func TestRecheckRevokesRemovedUsersButToleratesOutages(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, w *fakeProviders) {
		for _, name := range []string{"carla", "dan", "fay"} {
			d.wantPull(as(name, name[:1]), "yes")
		}
		secret, sum := policy.NewSecret("user:dan", [32]byte{1})
		l.do("issue_secret {subject: 'user:dan' secret {source: 'ldap'}}", func(c *metav1.Command) { c.GetIssueSecret().Secret.Sha256 = sum[:] })
		go d.Recheck(d.t.Context())
		all := w.people
		after := func(wait time.Duration, token, problem string, change func()) {
			d.t.Helper()
			w.change(func() { w.people, w.fault = maps.Clone(all), nil; change() })
			time.Sleep(wait)
			d.wantPull(as("dan", secret), token)
			d.expect(d.Rechecked(d.t.Context()), problem)
		}
		after(time.Hour, "yes", "is unavailable", func() { w.fault = ErrUnavailable })
		after(time.Hour, "yes", "entryUUID", func() { w.people["dan"] = Person{"dan", ByDN, nil} })
		d.wantPull(as("dan", ByDN), "UNAVAILABLE")
		after(time.Hour, "no longer in the directory", "3 of 3", func() { clear(w.people) })
		after(time.Hour, "yes", "nil", func() {})
		after(10*time.Minute, "DENIED", "2 of 3", func() { w.people["dan"], w.people["fay"] = Person{"dan", "d", nil}, Person{"fay", "f", nil} })
		after(time.Hour, "DENIED", "nil", func() { w.people["dan"] = Person{"dan", "d", nil} })
		after(time.Hour, "no longer in the directory", "including dan", func() { w.people["dan"] = Person{"dan", "namesake", []string{"dev"}} })
		after(time.Hour, "yes", "nil", func() {})
		after(time.Hour, "no longer in the directory", "nil", func() { delete(w.people, "dan") })
		after(forgetAfter, "is wrong", "nil", func() { delete(w.people, "dan") })
		after(time.Hour, "is wrong", "nil", func() {})
	})
}

func TestExternalTokenGrantsOnlyItsAccessClaim(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, _ *fakeProviders) {
		d.cfg.Elsewhere.TokenServer = foreignServer{}
		token := "Bearer " + pack(ForeignToken{"ann", time.Now(), []Resource{
			{"repository", "team/app", []string{"pull"}}, {"repository", "base/os", []string{"*"}}, {"repository", "team/**", []string{"*"}}, {"registry", "catalog", nil},
		}})
		r := newRequest("GET", "/v2/", token)
		d.wantPull("", `[Bearer realm="https://tokens.test/auth",service="theirs",scope="repository:team/app:pull"]`)
		d.wantPull(token, "yes foreign:ann")
		d.wantResult(r, []policy.Access{pushApp}, "insufficient_scope")
		d.wantResult(r, []policy.Access{{Verb: policy.List}}, "insufficient_scope")
		d.wantResult(r, []policy.Access{{Repository: "base/os", Verb: policy.Pull}}, "DENIED", "auth.token.repositories")
		d.wantPull(d.bearer(as("ann", "ann")), "yes user:ann")
		time.Sleep(Leeway + time.Second)
		d.wantPull(token, "invalid_token")
	})
}

// TestExternalLoginRequiresFinalizedUpgrade verifies that external logins need the new cluster version. A node of an
// older release would authorize an external token's commands by the rules for everybody.
func TestExternalLoginRequiresFinalizedUpgrade(t *testing.T) {
	store, _ := kv.OpenMemory()
	defer store.Close()
	state, _ := meta.Open(store)
	defer state.Close()
	var entry metav1.Entry
	prototext.Unmarshal([]byte("format: 1 commands {init_cluster {cluster_id: 'solo' epoch: 'e' incarnation: 1 version: 6}}"), &entry)
	data, _ := proto.Marshal(&entry)
	if _, err := state.Apply([]meta.LogEntry{{Index: 1, Term: 1, Data: data}}); err != nil {
		t.Fatal(err)
	}
	v := state.View()
	defer v.Close()
	l, _ := byForeignToken(foreignServer{}, pack(ForeignToken{Expires: time.Now()}))
	old := newLedger(t)
	d := old.newNode(t, "n1")
	d.expect(d.evaluate(v, newRequest("GET", "/v2/", ""), l, nil), "the cluster has 6: finalize")
	old.behind = v
	d.expect(d.Entrance(newRequest("GET", "/ui/login", "")), "the cluster has 6: finalize") // The login form is not offered either.
}
