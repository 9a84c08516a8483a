package console

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/api/auth"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// calling adds a page that makes an API call, and returns a function that visits it and returns the call's error.
func (g *harness) calling(path string, call func(*visit) error) func() error {
	errs := make(chan error, 1)
	g.console.get(path, func(v *visit) error {
		errs <- call(v)
		return newConsoleError(http.StatusNotFound, "frame.nopage")
	})
	return func() error {
		g.get(path)
		return <-errs
	}
}

func TestLoginReturnsToRequestedPage(t *testing.T) {
	g := newLoginHarness(t)
	const wanted = "/ui/repositories/team/app?q=v1"
	p := g.get(wanted)
	if p.url != link(loginPath, "next", wanted) || !strings.Contains(p.body, `name="next" value="`+wanted+`"`) {
		t.Fatalf("a stranger is at %s: %s", p.url, p.body)
	}
	p = g.post(loginPath, url.Values{"user": {"root"}, "password": {"a wrong password"}, "next": {wanted}})
	p.has("Login failed", "The username or password is incorrect")
	p.lacksWithStatus(http.StatusForbidden, "authentication required")
	if p.status != http.StatusForbidden || strings.Contains(p.body, "a wrong password") || !strings.Contains(p.body, `value="root"`) {
		t.Errorf("got %d: %s", p.status, p.body)
	}
	if p = g.post(loginPath, url.Values{"user": {" root "}, "password": {"root"}, "next": {wanted}}); p.url != wanted {
		t.Errorf("root is at %s", p.url)
	}
	p.has("root Log out", "Log out")

	site, err := url.Parse(g.server.URL)
	g.must(err)
	copied := g.client.Jar.Cookies(site)
	p = g.post("/ui/logout", nil)
	p.has("You are logged out.")
	p.lacks("root Log out", "Your session has ended")
	g.client.Jar.SetCookies(site, []*http.Cookie{{Name: copied[0].Name, Value: copied[0].Value}})
	g.get(wanted).has("Your session has ended")
}

func TestLoginHasNoOpenRedirect(t *testing.T) {
	g := newLoginHarness(t)
	g.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	for _, next := range []string{"", "https://other.test/ui/", "//other.test/ui/", `/\other.test`, "/ui/../v2/", "/ui/%2e%2e/v2/", "/ui/..//other.test", "javascript:1", "/ui/\n"} {
		if got := g.post(loginPath, url.Values{"user": {"ann"}, "password": {"ann"}, "next": {next}}).header.Get("Location"); got != home {
			t.Errorf("%q leads to %q", next, got)
		}
	}
}

func TestCrossSiteLoginAndLogoutAreRejected(t *testing.T) {
	g := newLoginHarness(t).logIn("root")
	g.header.Set("Sec-Fetch-Site", "same-site")
	g.logInWith("ann", "ann").has("sent from another site")
	g.post("/ui/logout", nil).has("sent from another site")
	g.get("/ui/logout")
	g.get(home).has("root Log out")
}

func TestPlainHTTPGetsNoFormForAPassword(t *testing.T) {
	g := newLoginHarness(t)
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		r, w := httptest.NewRequest(method, "http://registry.test"+loginPath, strings.NewReader("user=ann&password=ann")), httptest.NewRecorder()
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		g.console.ServeHTTP(w, r)
		if body := w.Body.String(); strings.Contains(body, `type="password"`) || !strings.Contains(body, "appears to use plain HTTP") || w.Header()["Set-Cookie"] != nil {
			t.Errorf("%s: got %v: %s", method, w.Header(), body)
		}
	}
}

func TestFailedLogoutIsReported(t *testing.T) {
	w := httptest.NewRecorder()
	newLoginHarness(t).console.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "http://registry.test/ui/logout", nil))
	if w.Code != http.StatusConflict || w.Header()["Set-Cookie"] != nil {
		t.Errorf("got %d %v", w.Code, w.Header())
	}
}

func TestSessionHasOnlyPermissionsOfItsToken(t *testing.T) {
	g := newLoginHarness(t).logIn("root")
	secrets := make(chan string, 2)
	create := g.calling("/ui/create", func(v *visit) error {
		res, err := invoke(v, g.console.api.Access.CreateToken, &adminv1.CreateTokenRequest{Role: "viewer"})
		secrets <- res.GetIssued().GetSecret()
		return err
	})
	status := g.calling("/ui/status", func(v *visit) error {
		_, err := invoke(v, g.console.api.Status.GetStatus, &adminv1.GetStatusRequest{})
		return err
	})
	g.must(status())
	g.must(create())
	g.logInWith("root", <-secrets+"\r\n").has("root Log out")
	if made, flash := create(), status(); connect.CodeOf(made) != connect.CodePermissionDenied || connect.CodeOf(flash) != connect.CodePermissionDenied {
		t.Errorf("a viewer's token makes a token: %v; and reads the status: %v", made, flash)
	}
}

func TestWithoutAuthVisitorCannotAdminister(t *testing.T) {
	g := newHarness(t)
	if p := g.get(loginPath); p.url != home {
		t.Errorf("the login leads to %s", p.url)
	}
	g.must(g.calling("/ui/status", func(v *visit) error {
		_, err := invoke(v, g.console.api.Status.GetStatus, &adminv1.GetStatusRequest{})
		return err
	})())
	err := g.calling("/ui/robot", func(v *visit) error {
		_, err := invoke(v, g.console.api.Access.CreateRobot, &adminv1.CreateRobotRequest{Name: "ci", Role: "admin", Repositories: []string{"**"}})
		return err
	})()
	if connect.CodeOf(err) != connect.CodePermissionDenied || !strings.Contains(err.Error(), "requires the admin socket of a node") {
		t.Errorf("got %v", err)
	}
}

// slowIssuer is the identity provider corp. It signals each request, and fails on demand.
type slowIssuer struct {
	auth.Issuers
	asked, fail chan struct{}
}

func (slowIssuer) Providers() []auth.Provider { return []auth.Provider{{Name: "corp"}} }

func (slowIssuer) Redeem(context.Context, auth.Trip, string) (string, error) {
	return "", auth.ErrUnavailable
}

func (s slowIssuer) Begin(context.Context, auth.Trip) (string, error) {
	s.asked <- struct{}{}
	<-s.fail
	return "", auth.ErrUnavailable
}

//test:race
func TestHangingIssuerHoldsNoSlot(t *testing.T) {
	issuer := slowIssuer{asked: make(chan struct{}), fail: make(chan struct{})}
	g := newHarnessWith(t, auth.Config{Mode: auth.ModeElsewhere, Realm: "Pontoon", Elsewhere: auth.Elsewhere{Issuers: issuer, CodeFlow: issuer}})
	p := g.get(loginPath)
	p.has("Log in with corp", "Personal access token")
	p.lacks("Password")
	held := make(chan int, 1)
	go func() {
		<-issuer.asked
		held <- len(g.console.slots)
		close(issuer.fail)
	}()
	g.get("/ui/login/oidc?provider=corp").has("Login failed", "is unavailable", "Log in with corp")
	if n := <-held; n != 0 {
		t.Errorf("%d turns were held", n)
	}
}

func TestCrossSiteRequestCannotStartOIDCLogin(t *testing.T) {
	issuer := slowIssuer{asked: make(chan struct{}, 1), fail: make(chan struct{})}
	close(issuer.fail)
	g := newHarnessWith(t, auth.Config{Mode: auth.ModeElsewhere, Realm: "Pontoon", Elsewhere: auth.Elsewhere{Issuers: issuer, CodeFlow: issuer}})
	g.header.Set("Sec-Fetch-Site", "cross-site")
	if p := g.get("/ui/login/oidc?provider=corp&next=/ui/tokens"); p.url != link(loginPath, "next", "/ui/tokens") || len(issuer.asked) != 0 {
		t.Errorf("the browser is at %s", p.url)
	}
	if p := g.get(auth.CallbackPath + "corp?state=a&code=secret"); strings.Contains(p.body, "code=secret") {
		t.Error("the page repeats the code")
	}
}

func TestPageMarksInferredHostForScript(t *testing.T) {
	for host, want := range map[string]bool{"": true, "https://registry.test": false} {
		g := newHarnessWith(t, auth.Config{Mode: auth.ModeNone, Host: host})
		if got := strings.Contains(g.get(home).body, `data-site="`+g.server.URL+`"`); got != want {
			t.Errorf("with http.host %q: got %t", host, got)
		}
	}
}
