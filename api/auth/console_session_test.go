package auth

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// The names of the session cookie for the cluster ID of meta.Solo.
const (
	localCookie  = "pontoon-session-5364f2f2"
	secureCookie = "__Host-" + localCookie
)

// browser keeps the cookies of https://registry.test.
type browser map[string]string

func (b browser) at(path string) *http.Request {
	r := newRequest(http.MethodGet, path, "")
	for name, value := range b {
		r.AddCookie(&http.Cookie{Name: name, Value: value})
	}
	return r
}

// do calls act and stores the cookies that it sets. It returns "<yes>" or the error.
func (b browser) do(path string, act func(http.ResponseWriter, *http.Request) error) string {
	w := httptest.NewRecorder()
	err := act(w, b.at(path))
	for _, line := range w.Header()["Set-Cookie"] {
		c, _ := http.ParseSetCookie(line)
		if b[c.Name] = c.Value; c.MaxAge < 0 {
			delete(b, c.Name)
		}
	}
	if err != nil {
		return fmt.Sprint(meta.KindOf(err), " ", err)
	}
	return "<yes>"
}

func (b browser) logIn(d *testNode, user, password string) string {
	return b.do("/ui/login", func(w http.ResponseWriter, r *http.Request) error { return d.LogIn(w, r, user, password) })
}

func (d *testNode) browser(user, password string) browser {
	d.t.Helper()
	b := browser{}
	d.expect(b.logIn(d, user, password), "<yes>")
	return b
}

// visitor returns "is SUBJECT", followed by the reason if the session has ended.
func (d *testNode) visitor(b browser) string {
	v, err := d.Visitor(b.at("/ui/"))
	return fmt.Sprint("is ", v.Subject, " ", errors.Join(v.Ended, err))
}

func TestSessionIsValidOnAllNodesUntilLogout(t *testing.T) {
	for _, rules := range [][]string{nil, {someRules}} {
		l := newLedger(t, rules...)
		one, two := l.newNode(t, "n1"), l.newNode(t, "n2") // Their password hashes have different salts.
		before := l.State().View()
		t.Cleanup(before.Close)
		ann, other := one.browser("ann", "ann"), one.browser("ann", "ann")
		l.behind = before
		two.expect(two.visitor(ann), "is user:ann")
		l.behind = nil
		stolen := browser{secureCookie: ann[secureCookie]}
		two.expect(two.visitor(stolen), "is user:ann")
		two.expect(ann.do("/ui/logout", two.LogOut), "<yes>")
		if len(ann) != 0 {
			t.Errorf("the browser keeps %v", ann)
		}
		one.expect(one.visitor(stolen), "is anonymous authentication required: the session has ended")
		one.expect(stolen.do("/ui/logout", one.LogOut), "<yes>")
		one.expect(one.visitor(other), "is user:ann")
	}
}

func TestALoginEndsTheSessionThatItReplaces(t *testing.T) {
	d := newLedger(t).newNode(t, "n1")
	b := d.browser("ann", "ann")
	former := browser{secureCookie: b[secureCookie]}
	d.expect(b.logIn(d, "ben", "wrong"), "is wrong")
	d.expect(d.visitor(b), "is user:ann")
	d.expect(b.logIn(d, "ben", "ben"), "<yes>")
	d.expect(d.visitor(b), "is user:ben")
	d.expect(d.visitor(former), "is anonymous")
}

func TestSessionEndsWithItsCredential(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		other := l.newNode(t, "n2")
		secret := l.issue("user:ben", "")
		ann, token, ben := d.run().browser("ann", "ann"), d.browser("ben", secret), d.browser("ben", "ben")
		carla, dan, fay, eve := d.browser("carla", "c"), d.browser("dan", "d"), d.browser("fay", "f"), d.browser("eve", "e")

		rewrite(t, d.cfg.Path, entry(t, "ann", "new")+strings.TrimSpace("ben:"+string(d.users.snapshot().hashes["ben"]))+"\n")
		time.Sleep(2 * flushInterval)
		synctest.Wait()
		other.expect(other.visitor(ann), "is anonymous") // This node's own file has not changed.

		_, sum, _ := policy.ParseSecret(secret)
		d.expect(d.visitor(token), "is user:ben")
		l.do(`revoke_secret {subject: 'user:ben' id: '` + meta.SecretID(sum) + `'}`)
		d.expect(d.visitor(token), "was revoked")

		l.do(`note_account {subject: 'user:carla' account {source: 'ldap' id: 'c' absent: true}}`)
		d.expect(d.visitor(carla), "no longer in the directory")
		d.expect(carla.do("/ui/logout", d.LogOut), "<yes>")
		l.do(`disable_subject {subject: 'user:dan' disabled: true}`)
		l.do(`disable_subject {subject: 'user:dan'}`)
		d.expect(d.visitor(dan), "is anonymous")
		l.do(`revoke_secret {subject: 'user:fay'}`)
		d.expect(d.visitor(fay), "is anonymous")
		l.do(`forget_account {subject: 'user:eve'}`)
		d.expect(d.visitor(eve), "is anonymous")

		time.Sleep(12*time.Hour - time.Minute)
		d.expect(d.visitor(ben), "is user:ben")
		time.Sleep(time.Minute)
		d.expect(d.visitor(ben), "the session has ended")
	})
}

func TestPasswordChangeEndsSessionWhileLoginNodeIsDown(t *testing.T) {
	withProviders(t, func(down *testNode, l *ledger, _ *fakeProviders) {
		d := l.newNode(t, "n2") // Its password hashes have different salts.
		ann, ben := down.browser("ann", "ann"), down.browser("ben", "ben")
		kept := entry(t, "ann", "new") + "ben:" + string(d.users.snapshot().hashes["ben"]) + "\n"
		for _, content := range []string{kept, kept + entry(t, "carla", "c")} {
			time.Sleep(time.Minute)
			rewrite(t, d.cfg.Path, content)
			time.Sleep(time.Minute)
			d.expect(d.visitor(ann), "the password of user:ann has changed")
			d.expect(d.visitor(ben), "is user:ben")
		}
		rewrite(t, down.cfg.Path, entry(t, "ann", "new"))
		time.Sleep(time.Minute)
		d.expect(d.visitor(down.browser("ann", "new")), "is user:ann")
	})
}

func TestCookieAuthenticatesOnlyTheConsole(t *testing.T) {
	l := newLedger(t, someRules)
	d := l.newNode(t, "n1")
	b := d.browser("ann", "ann")
	value := b[secureCookie]
	d.wantResult(b.at("/v2/team/app/manifests/v1"), []policy.Access{pullApp}, "UNAUTHENTICATED")
	d.wantResult(b.at("/pontoon.admin.v1.AccessService/ListTokens"), nil, "UNAUTHENTICATED")
	d.wantPull(as("ann", value), "UNAUTHENTICATED")
	d.wantPull("Bearer "+value, "UNAUTHENTICATED")
	g, _ := d.requestToken(b.at(TokenPath + "?scope=repository:team/app:pull"))
	d.wantPull("Bearer "+g.Token, "UNAUTHENTICATED", "anonymous")

	if v, err := d.Visitor(newRequest(http.MethodGet, "/ui/", as("ann", "ann"))); err != nil || v.Subject != policy.Anonymous {
		t.Errorf("Basic, which a browser repeats by itself, is %q: %v", v.Subject, err)
	}
	name, random, _ := strings.Cut(value, ".")
	for _, wrong := range []string{"", ".", name, name + ".", value + "A", base64.RawURLEncoding.EncodeToString([]byte("user:ben")) + "." + random, "AA." + random} {
		d.expect(d.visitor(browser{secureCookie: wrong}), "is anonymous")
	}
	d.expect(d.visitor(browser{localCookie: value}), "is anonymous") // A sibling subdomain could set this cookie.
}

func TestLoginFormIsThrottledAndAudited(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, w *fakeProviders) {
		var failures []string
		d.cfg.OnFailure = func(_ context.Context, id policy.Identity) { failures = append(failures, id.Method+" "+id.Subject) }
		b := browser{}
		d.expect(b.logIn(d, "ci", l.issue("robot:ci", "")), "for people")
		d.expect(b.logIn(d, "ci", idToken("app:main", nil)), "for people")
		d.expect(b.logIn(d, "ann", strings.Repeat("x", maxPassword+1)), "UNAUTHENTICATED")
		for i := range 10 {
			d.expect(b.logIn(d, "ann", fmt.Sprint("guess ", i)), "is wrong")
		}
		d.expect(b.logIn(d, "ann", "ann"), "QUOTA")
		d.wantPull(as("ann", "another guess"), "QUOTA") // The form and Basic authentication share one limit.
		d.expect(failures, "[unknown  unknown  unknown  htpasswd user:ann")
		if len(b) != 0 || w.binds != 0 {
			t.Errorf("the browser has %v, and the directory was asked %d times", b, w.binds)
		}
	})
}

func TestConsoleLoginRequiresHTTPSOrLoopback(t *testing.T) {
	const secure, local, refused = secureCookie + "; Path=/; HttpOnly; Secure; SameSite=Lax", localCookie + "; Path=/ui/; HttpOnly; SameSite=Lax", "KIND_PRECONDITION"
	d := newLedger(t).newNode(t, "n1")
	for _, c := range []struct{ at, host, header, value, want string }{
		{at: "https://registry.test", want: secure},
		{at: "https://registry.test", host: "http://registry.test", want: secure},
		{at: "http://localhost:5000", want: local},
		{at: "http://[::1]:5000", header: "Origin", value: "http://[::1]:5000", want: local},
		{at: "http://registry.test", want: refused},
		{at: "http://localhost.test", want: refused},
		{at: "http://localhost", host: "http://registry.test", want: local},
		{at: "http://localhost", host: "http://registry.test", header: "X-Forwarded-For", value: "192.0.2.1", want: refused},
		{at: "http://registry.test", host: "http://localhost", header: "Upgrade-Insecure-Requests", value: "1", want: refused},
		{at: "http://registry.test", host: "https://registry.test", header: "Upgrade-Insecure-Requests", value: "1", want: refused},
		{at: "https://registry.test", header: "Upgrade-Insecure-Requests", value: "1", want: secure},
		{at: "http://127.0.0.1:5000", header: "Origin", value: "https://registry.test", want: refused},
		{at: "http://192.0.2.7:5000", host: "https://registry.test", want: secure},
		{at: "http://192.0.2.7:5000", host: "https://registry.test", header: "Origin", value: "http://192.0.2.7:5000", want: refused},
		{at: "http://registry.test", header: "X-Forwarded-Proto", value: "HTTPS, http", want: secure},
		{at: "http://127.0.0.1:5000", header: "X-Forwarded-Proto", value: "http", want: refused},
		{at: "http://127.0.0.1:5000", header: "X-Forwarded-For", value: "192.0.2.1", want: refused},
		{at: "http://127.0.0.1:5000", header: "Origin", value: "http://registry.test", want: refused},
	} {
		d.cfg.Host = c.host
		r, w := httptest.NewRequest(http.MethodPost, c.at+"/ui/login", nil), httptest.NewRecorder()
		if c.header != "" {
			r.Header.Set(c.header, c.value)
		}
		err := d.LogIn(w, r, "ann", "ann")
		name, rest, _ := strings.Cut(w.Header().Get("Set-Cookie"), "=")
		_, attributes, _ := strings.Cut(rest, ";")
		got := name + ";" + attributes
		if err != nil && name == "" {
			got = meta.KindOf(err).String()
		}
		if got != c.want || (d.Entrance(r) == nil) != (err == nil) {
			t.Errorf("%+v: got %s, and %v at the entrance", c, got, d.Entrance(r))
		}
	}
}

func TestWithoutQuorumSessionsWorkButLoginAndLogoutFail(t *testing.T) {
	l := newLedger(t, someRules)
	d := l.newNode(t, "n1")
	ann := d.browser("ann", "ann")
	l.noQuorum = true
	d.expect(d.visitor(ann), "is user:ann <nil>")
	d.expect(browser{}.logIn(d, "ann", "ann"), "UNAVAILABLE")
	d.expect(ann.do("/ui/logout", d.LogOut), "UNAVAILABLE")
	d.expect(len(ann), "0")
}

// Begin and Redeem make fakeProviders an issuer that uses ID tokens as authorization codes.
func (*fakeProviders) Begin(_ context.Context, t Trip) (string, error) {
	return "https://id.test/?" + url.Values{"state": {t.State}, "nonce": {t.Nonce}, "back": {t.Redirect}}.Encode(), nil
}

func (w *fakeProviders) Redeem(_ context.Context, _ Trip, code string) (string, error) {
	return code, w.fault
}

// startOIDCLogin returns the callback URL that the issuer redirects the browser to. It contains a token for gil, modified
// by change.
func (b browser) startOIDCLogin(d *testNode, change func(*IDToken)) (back string) {
	d.t.Helper()
	d.expect(b.do("/ui/login/oidc", func(w http.ResponseWriter, r *http.Request) error {
		to, err := d.Depart(w, r, "corp", "/ui/image?a=b;c")
		required, _ := url.ParseQuery(strings.TrimPrefix(to, "https://id.test/?"))
		token := IDToken{
			Issuer: "corp", Expires: time.Now().Add(time.Minute), Lifetime: time.Hour,
			Person: &Person{"gil", "1", []string{"dev"}}, Claims: map[string][]string{"nonce": required["nonce"]},
		}
		change(&token)
		back = strings.TrimPrefix(required.Get("back"), "https://registry.test") + "?" + url.Values{"state": required["state"], "code": {pack(token)}}.Encode()
		return err
	}), "<yes>")
	return back
}

func (b browser) finishOIDCLogin(d *testNode, back string) (result string) {
	var next string
	result = b.do(back, func(w http.ResponseWriter, r *http.Request) (err error) {
		next, err = d.Return(w, r, strings.TrimPrefix(r.URL.Path, CallbackPath))
		return err
	})
	return result + " " + next
}

func TestOIDCCallbackIsBoundToBrowser(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, w *fakeProviders) {
		other := l.newNode(t, "n2")
		d.cfg.Elsewhere.CodeFlow = w
		other.cfg.Elsewhere = d.cfg.Elsewhere
		gil, stranger, good := browser{}, browser{}, func(*IDToken) {}
		back := gil.startOIDCLogin(d, good)
		d.expect(stranger.finishOIDCLogin(d, back), "started in another browser")
		d.expect(stranger.finishOIDCLogin(d, CallbackPath+"corp?code=x&state="+site{}.newTrip("corp", "").State), "started in another browser")
		stranger.startOIDCLogin(d, good)
		d.expect(stranger.finishOIDCLogin(d, back), "started in another browser")
		d.expect(gil.finishOIDCLogin(d, CallbackPath+"corp?state=other&error=access_denied"), "started in another browser")
		d.expect(gil.finishOIDCLogin(d, strings.Replace(back, "corp", "ci", 1)), "INVALID")
		d.expect(gil.finishOIDCLogin(other, back), "<yes> /ui/image?a=b;c")
		d.expect(gil.finishOIDCLogin(d, back), "started in another browser")

		for want, corrupt := range map[string]func(*IDToken){
			"nonce differs":  func(t *IDToken) { t.Claims["nonce"] = []string{"another"} },
			"another login":  func(t *IDToken) { t.Claims = nil },
			"its issuer":     func(t *IDToken) { t.Issuer = "other" },
			"audience":       func(t *IDToken) { t.Person = nil },
			"expired":        func(t *IDToken) { t.Expires = time.Time{} },
			"htpasswd file":  func(t *IDToken) { t.Person.Name = "ann" },
			"another user, ": func(t *IDToken) { t.Person.ID = "2" },
		} {
			d.expect(stranger.finishOIDCLogin(d, stranger.startOIDCLogin(d, corrupt)), want)
		}
		d.expect(stranger.finishOIDCLogin(d, strings.Replace(stranger.startOIDCLogin(d, good), "code=", "error=access_denied&x=", 1)), `corp denied the login: "access_denied"`)
		w.fault = ErrUnavailable
		d.expect(stranger.finishOIDCLogin(d, stranger.startOIDCLogin(d, good)), "UNAVAILABLE")
		d.expect(len(stranger), "0")

		d.wantPull(d.exchange(idToken("", &Person{"gil", "1", []string{"dev"}})), "yes user:gil") // `pontoon login` uses the same account.
		v, err := d.Visitor(gil.at("/ui/"))
		if err != nil || !v.MakesTokens() || !d.Allows(v.Identity, pushApp) || v.TokensUntil != time.Now().Add(time.Hour).UnixNano() {
			t.Errorf("got %+v, %v", v, err)
		}
		time.Sleep(time.Hour) // the session lifetime configured for the issuer
		d.expect(d.visitor(gil), "the session has ended")
	})
}
