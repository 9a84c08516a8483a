package console

import (
	"context"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"regexp"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// harness runs the console over the real admin API and state machine, with an HTTP client that keeps cookies.
type harness struct {
	t       testing.TB
	ledger  *meta.Solo
	clock   atomic.Int64
	audit   memoryAudit
	console *Console
	logins  *auth.Authenticator
	server  *httptest.Server
	client  *http.Client
	// header is sent with every request.
	header http.Header
}

// stubNode is the node of a harness. It provides only its status and trust information.
type stubNode struct{}

func (stubNode) Status(context.Context) (*adminv1.GetStatusResponse, error) {
	return &adminv1.GetStatusResponse{Node: &adminv1.NodeStatus{Id: "n1", Ready: true}}, nil
}

func (stubNode) Trust(context.Context) (*adminv1.GetTrustResponse, error) {
	return &adminv1.GetTrustResponse{}, nil
}

// sharedLanguages returns languages that mark missing texts. All tests share them, so that each page is parsed only once.
var sharedLanguages = sync.OnceValues(func() (languages, error) {
	files, err := readAssets()
	if err != nil {
		return nil, err
	}
	all, err := readLanguages(files)
	for _, l := range all {
		l.fallback = func(key string) string { return "⟦" + key + "⟧" }
	}
	return all, err
})

func newHarnessWith(t testing.TB, logins auth.Config, changes ...func(*admin.Config)) *harness {
	t.Helper()
	g := &harness{t: t, header: http.Header{}}
	g.clock.Store(time.Now().UnixNano())
	g.ledger = metatest.NewSolo(t, g.clock.Load)
	services := admin.Config{
		Ledger: g.ledger, Members: stubNode{}, Trust: stubNode{}, Audit: &g.audit,
		Membership: struct{ admin.Membership }{}, Collector: idleCollector{}, Backups: struct{ admin.Backups }{},
	}
	services.Signatures = anySigner()
	services.ProjectCreators = []string{"user:ben"}
	services.Remotes, services.Mirrors = storedRemotes{}, storedMirrors{}
	services.Denials = oneDenialEach{}
	services.Notifier = storedWebhooks{}
	for _, change := range changes {
		change(&services)
	}
	g.openLogins(logins, &services)
	operators, err := admin.New(services)
	g.must(err)
	g.console, err = New(Config{Logins: g.logins, Operators: operators, Memory: services.Memory, OnPanic: func(r *http.Request, cause any) {
		t.Errorf("%s panics: %v\n%s", r.URL, cause, debug.Stack())
	}})
	g.must(err)
	g.console.languages, err = sharedLanguages()
	g.must(err)
	g.server = httptest.NewTLSServer(g.console)
	t.Cleanup(g.server.Close)
	g.client = g.server.Client()
	g.client.Jar, err = cookiejar.New(nil)
	g.must(err)
	return g
}

func (g *harness) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// testPage is the final response to a request, after redirects.
type testPage struct {
	t      testing.TB
	status int
	header http.Header
	// url is its path and query.
	url, body string
}

func (g *harness) get(path string) testPage {
	g.t.Helper()
	return g.send(http.MethodGet, path, "")
}

func (g *harness) post(path string, form url.Values) testPage {
	g.t.Helper()
	return g.send(http.MethodPost, path, form.Encode())
}

func (g *harness) send(method, path, body string) testPage {
	g.t.Helper()
	req, err := http.NewRequest(method, g.server.URL+path, strings.NewReader(body))
	g.must(err)
	req.Header = g.header.Clone()
	if method == http.MethodPost {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	res, err := g.client.Do(req)
	g.must(err)
	defer res.Body.Close()
	content, err := io.ReadAll(res.Body)
	g.must(err)
	p := testPage{g.t, res.StatusCode, res.Header, res.Request.URL.RequestURI(), string(content)}
	if strings.HasPrefix(res.Header.Get("Content-Type"), "text/html") && res.StatusCode/100 != 3 {
		p.check()
		for _, pattern := range unfilled {
			if found := pattern.FindString(p.body); found != "" {
				g.t.Errorf("%s shows %s", p.url, found)
			}
		}
	}
	return p
}

var (
	anyTag = regexp.MustCompile(`<[^>]*>`)
	quoted = regexp.MustCompile(`"[^"]*"`)
	inline = regexp.MustCompile(`(?i)^<style|^<script>|\s(style|on[a-z]+)=`)
	// unfilled matches a missing translation, a placeholder without an argument, and a URL that html/template rejected.
	// Patterns with a literal prefix are much faster than one alternation.
	unfilled = []*regexp.Regexp{regexp.MustCompile(`⟦[^⟧]*⟧`), regexp.MustCompile(`\{[0-9]\}`), regexp.MustCompile(`ZgotmplZ`)}
	// checkedMarkup holds the pieces of pages that passed check. Most pieces are the same on every page.
	checkedMarkup sync.Map
)

// check fails the test if the page contains anything that no page may contain.
func (p testPage) check() {
	p.t.Helper()
	for piece := range strings.SplitAfterSeq(p.body, ">") {
		if _, passed := checkedMarkup.Load(piece); passed {
			continue
		}
		tag := anyTag.FindString(piece)
		if inline.MatchString(quoted.ReplaceAllString(tag, `""`)) {
			p.t.Errorf("%s has inline script or style: %s", p.url, tag)
			continue
		}
		checkedMarkup.Store(strings.Clone(piece), true)
	}
	if h1, scripts := strings.Count(p.body, "<h1"), strings.Count(p.body, "<script"); h1 != 1 || scripts != 1 {
		p.t.Errorf("%s has %d h1 and %d scripts, expected one of each", p.url, h1, scripts)
	}
}

// text returns the visible text with white space collapsed.
func (p testPage) text() string {
	var visible strings.Builder
	for piece := range strings.SplitAfterSeq(p.body, ">") {
		text, tag, opened := strings.Cut(piece, "<")
		if !opened || !strings.HasSuffix(tag, ">") {
			visible.WriteString(piece)
			continue
		}
		visible.WriteString(text)
		name, _, _ := strings.Cut(strings.Trim(tag, "</>"), " ")
		if name != "code" && name != "strong" && name != "bdi" && name != "time" {
			visible.WriteByte(' ')
		}
	}
	return strings.Join(strings.Fields(html.UnescapeString(visible.String())), " ")
}

func (p testPage) has(texts ...string) {
	p.t.Helper()
	visible := p.text()
	for _, text := range texts {
		if !strings.Contains(visible, text) {
			p.t.Errorf("%s (%d) lacks %q:\n%s", p.url, p.status, text, visible)
		}
	}
}

// lacks checks that the page has the status 200 and shows none of the texts.
func (p testPage) lacks(texts ...string) {
	p.t.Helper()
	p.lacksWithStatus(http.StatusOK, texts...)
}

// lacksWithStatus is like lacks for any status. The status is required, because an unexpected error page lacks nearly every text.
func (p testPage) lacksWithStatus(status int, texts ...string) {
	p.t.Helper()
	p.wantStatus(status)
	visible := p.text()
	for _, text := range texts {
		if strings.Contains(visible, text) {
			p.t.Errorf("%s (%d) has %q:\n%s", p.url, p.status, text, visible)
		}
	}
}
