package console

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// cookies returns the cookies that the harness's client would send.
func (g *harness) cookies() []*http.Cookie {
	site, err := url.Parse(g.server.URL)
	g.must(err)
	return g.client.Jar.Cookies(site)
}

// direct requests a page without using the network.
func (g *harness) direct(ctx context.Context, path string, cookies ...*http.Cookie) int {
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, g.server.URL+path, nil)
	for _, c := range cookies {
		r.AddCookie(c)
	}
	g.console.ServeHTTP(w, r)
	return w.Code
}

func TestAnonymousAndUserSlotsAreSeparateAndLoginNeedsNone(t *testing.T) {
	g := newLoginHarness(t).logIn("ann")
	c, ann := g.console, g.cookies()
	synctest.Test(t, func(t *testing.T) {
		c.slots, c.anonymousSlots = make(chan struct{}, maxPages), make(chan struct{}, maxAnonymousPages) // synctest needs channels that were created in its bubble.
		release := make(chan struct{})
		c.get("/ui/slow", func(v *visit) error { <-release; return v.redirect(home) })
		c.get("/ui/quick", func(v *visit) error { return v.redirect(home) })
		hold := func(n int, cookies ...*http.Cookie) {
			for range n {
				go g.direct(t.Context(), "/ui/slow", cookies...)
			}
			synctest.Wait()
		}
		expect := func(stranger, user int) {
			t.Helper()
			got := [3]int{g.direct(t.Context(), "/ui/quick"), g.direct(t.Context(), "/ui/quick", ann...), g.direct(t.Context(), loginPath)}
			if want := [3]int{stranger, user, http.StatusOK}; got != want {
				t.Errorf("a stranger, a user and the login: got %v, expected %v", got, want)
			}
		}
		hold(maxPages)
		expect(http.StatusTooManyRequests, http.StatusSeeOther)
		hold(maxPages, ann...)
		expect(http.StatusTooManyRequests, http.StatusTooManyRequests)
		close(release)
		expect(http.StatusSeeOther, http.StatusSeeOther)
	})
}

// writeHook calls a function at the point where a slow client would block the server.
type writeHook struct {
	http.ResponseWriter
	meanwhile func()
}

func (r writeHook) Write(p []byte) (int, error) {
	r.meanwhile()
	return r.ResponseWriter.Write(p)
}

func TestSlowClientHoldsNoSlot(t *testing.T) {
	c, held := newHarness(t).console, -1
	c.ServeHTTP(writeHook{httptest.NewRecorder(), func() { held = len(c.slots) }}, httptest.NewRequest(http.MethodGet, home, nil))
	if held != 0 {
		t.Errorf("%d turns are held while the page is sent", held)
	}
}

func TestRateLimitAppliesToPagesButNotLogin(t *testing.T) {
	for _, logins := range []auth.Config{withUsers(t), {Mode: auth.ModeNone}} {
		logins.RequestsPerMinute, logins.RequestBurst = 1, 1
		g := newHarnessWith(t, logins)
		g.get(home).wantStatus(http.StatusOK)
		p := g.get(home).wantStatus(http.StatusTooManyRequests)
		if p.has("an address without a login may send 1"); p.header.Get("Retry-After") == "" {
			t.Error("no Retry-After")
		}
		if logins.Mode != auth.ModeNone {
			g.logInWith("ann", "ann").wantStatus(http.StatusOK).has("ann Log out")
			g.get(home).wantStatus(http.StatusTooManyRequests).has("user:ann may send 1")
		}
	}
}

func TestAnonymousFormSizeLimit(t *testing.T) {
	g, form := newLoginHarness(t), url.Values{"more": {strings.Repeat("x", maxAnonymousFormSize)}}
	g.post("/ui/language", form).wantStatus(http.StatusRequestEntityTooLarge).has("64.0 KiB")
	g.logIn("ann").post("/ui/language", form).wantStatus(http.StatusOK)

	copied := g.cookies()
	g.post("/ui/logout", nil)
	g.header.Set("Cookie", copied[0].String())
	p := g.post("/ui/delete", form)
	p.has("Your session has ended", "Your form was not processed")
	p.lacks("the session has ended")
}

// TestAnonymousFormsProposeNoCommands verifies that anonymous forms propose no commands. Even a rejected command is
// written to the Raft log on every node.
func TestAnonymousFormsProposeNoCommands(t *testing.T) {
	g := newLoginHarness(t)
	g.grant(policy.Anonymous, "viewer", policy.Everything)
	index := func() (at uint64) {
		g.must(g.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error { at = v.Index(); return nil }))
		return at
	}
	for _, pattern := range g.console.patterns {
		path, ok := strings.CutPrefix(pattern, "POST ")
		if !ok {
			continue
		}
		for _, more := range []string{"", "&tag=v1", "&digest=sha256:" + strings.Repeat("0", 64), "&tag=v1&digest=sha256:" + strings.Repeat("0", 64)} {
			before := index()
			g.send(http.MethodPost, path, anonymousForm+more)
			if index() != before {
				t.Errorf("%s with %q has written", path, more)
			}
		}
	}
}

const anonymousForm = "repository=a/b&repositories=a/b&confirm=a/b&name=ci&role=viewer&reason=x&description=x&tags=v1&for=1h&move=on&delete=on&scope=a/b&lifetime=1h&id=1"

func TestCanceledPageRequestIs499(t *testing.T) {
	ctx, leave := context.WithCancel(t.Context())
	leave()
	if status := newHarness(t).direct(ctx, home); status != statusClientClosed {
		t.Errorf("got %d", status)
	}
}

func TestTheErrorOfAFormHasTheVisitorsNavigation(t *testing.T) {
	g := newLoginHarness(t).logIn("ben")
	g.console.post("/ui/test", withRetryForm(func(*visit) error { return badRequest("frame.form.broken") }))
	g.post("/ui/test", nil).has("Pontoon Projects Security Tokens Denials Help ben")
}

func TestAPanicFailsItsPageAndIsReported(t *testing.T) {
	g := newHarness(t)
	causes := make(chan any, 1)
	g.console.cfg.OnPanic = func(_ *http.Request, cause any) { causes <- cause }
	broken := func(begun bool) apiClients {
		return newAPIClients(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if w.Header().Set("Content-Type", r.Header.Get("Content-Type")); begun {
				w.WriteHeader(http.StatusOK)
			}
			panic("a defect")
		}))
	}
	call := func(c apiClients) handler {
		return func(v *visit) error {
			_, err := invoke(v, c.Status.GetStatus, &adminv1.GetStatusRequest{})
			return err
		}
	}
	for name, h := range map[string]handler{
		"page": func(*visit) error { panic("a defect") },
		"call": call(broken(false)), "answer": call(broken(true)),
		"stream": func(v *visit) error {
			return invokeStream(v, broken(true).History.ListTrash, &adminv1.ListTrashRequest{}, func(*adminv1.ListTrashResponse) bool { return true })
		},
		"part": func(v *visit) error {
			var parts sync.WaitGroup
			v.goPart(&parts, func() { panic("a defect") })
			parts.Wait()
			return panicError()
		},
	} {
		g.console.get("/ui/"+name, h)
		g.get("/ui/"+name).wantStatus(http.StatusInternalServerError).has("see the node's log for the cause", "This is a bug")
		if len(causes) != 1 || <-causes != "a defect" || len(g.console.slots) != 0 {
			t.Errorf("%s: was not reported, or keeps its turn", name)
		}
	}
}

type brokenTitle struct{ errorPage }

func (brokenTitle) Title() string { panic("a defect") }

func TestTemplatePanicSendsNoPartialPage(t *testing.T) {
	g := newHarness(t)
	g.console.get("/ui/test", func(v *visit) error { return v.render("error", brokenTitle{}) })
	g.get("/ui/test").wantStatus(http.StatusInternalServerError).has("Internal error", "a defect")
}
