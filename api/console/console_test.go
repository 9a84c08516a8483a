package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (p testPage) wantStatus(status int) testPage {
	p.t.Helper()
	if p.status != status {
		p.t.Errorf("%s: got %d, expected %d:\n%s", p.url, p.status, status, p.text())
	}
	return p
}

func TestNotFoundPage(t *testing.T) {
	newHarness(t).get("/ui/nothing").wantStatus(http.StatusNotFound).has("Not found", "go to the project list")
}

func TestEveryResponseHasSecurityHeaders(t *testing.T) {
	g := newHarness(t)
	for _, path := range []string{"/ui", "/ui/", "/ui/nothing", "/ui/static/console.js", "/ui/static/nothing"} {
		res := httptest.NewRecorder()
		res.Header().Set("Access-Control-Allow-Origin", "https://other.example") // as if set by http.headers
		g.console.ServeHTTP(res, httptest.NewRequest(http.MethodGet, path, nil))
		h := res.Header()
		if policy := h.Get("Content-Security-Policy"); !strings.HasPrefix(policy, "default-src 'none'; script-src 'self';") ||
			strings.Contains(policy, "unsafe") || !strings.Contains(policy, "frame-ancestors 'none'") ||
			h.Get("X-Content-Type-Options") != "nosniff" || h.Get("Cache-Control") != "no-store" || h.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s: got %v", path, h)
		}
	}
}

func TestEveryFormRejectsOtherOrigins(t *testing.T) {
	g := newHarness(t)
	for _, from := range []http.Header{
		{"Sec-Fetch-Site": {"cross-site"}}, {"Sec-Fetch-Site": {"same-site"}}, {"Origin": {"https://other.example"}}, {"Origin": {"null"}},
	} {
		g.header = from
		for _, pattern := range g.console.patterns {
			if path, ok := strings.CutPrefix(pattern, "POST "); ok {
				g.post(path, nil).wantStatus(http.StatusForbidden).has("sent from another site")
			}
		}
	}
	g.header = http.Header{"Origin": {g.server.URL}}
	g.post("/ui/language", url.Values{"language": {"zh"}, "next": {"/ui/nothing"}}).has("未找到")
}

func TestAFormThatIsTooLargeOrBrokenDoesNothing(t *testing.T) {
	g := newHarness(t)
	g.post("/ui/language", url.Values{"language": {"zh"}, "more": {strings.Repeat("x", maxFormSize)}}).wantStatus(http.StatusRequestEntityTooLarge).has("1.0 MiB")
	g.send(http.MethodPost, "/ui/language", "language=zh&next=%zz").wantStatus(http.StatusBadRequest).has("form data was incomplete")
	g.get("/ui/nothing").has("Not found")
}

func TestOnlyCurrentAssetVersionIsCacheable(t *testing.T) {
	g := newHarness(t)
	files := regexp.MustCompile(`/ui/static/[^"]+`).FindAllString(g.get("/ui/nothing").body, -1)
	if len(files) < 3 {
		t.Fatalf("the page names %q", files)
	}
	for _, file := range files {
		named, other := g.get(file).wantStatus(http.StatusOK).header, g.get(file+"0").wantStatus(http.StatusOK).header
		if !strings.Contains(named.Get("Cache-Control"), "immutable") || other.Get("Cache-Control") != "no-store" || named.Get("Content-Type") == "" {
			t.Errorf("%s: got %v, and for another version %v", file, named, other)
		}
	}
}

func TestLanguageSelection(t *testing.T) {
	g := newHarness(t)
	wantLanguage := func(want string) {
		t.Helper()
		if body := g.get("/ui/nothing").body; !strings.Contains(body, `<html lang="`+want+`">`) {
			t.Errorf("with %q: expected %s, got %.50s", g.header.Get("Accept-Language"), want, body)
		}
	}
	for preference, want := range map[string]string{
		"": "en", "*": "en", "de": "en", "zh-CN,zh;q=0.9,en;q=0.8": "zh-Hans", "en-GB,zh": "en", "de, en;q=0.3, ZH ; q=0.5": "zh-Hans",
		"zh;q=0": "en", "zh;q=x": "en", ",;,": "en",
	} {
		g.header.Set("Accept-Language", preference)
		wantLanguage(want)
	}
	g.header.Set("Accept-Language", "zh")
	if p := g.post("/ui/language", url.Values{"language": {"en"}, "next": {"/ui/nothing?q=a"}}); p.url != "/ui/nothing?q=a" {
		t.Errorf("ended at %s", p.url)
	}
	wantLanguage("en")
}

func TestNoLinkLeadsOutOfTheConsole(t *testing.T) {
	for _, next := range []string{
		"", "/", "/v2/", "//other.example/ui/", "https://other.example/ui/", `/\other.example`, "/ui/../v2/", "/ui/%2e%2e/v2/", `/ui/..\..\/other.example`,
		"/ui/..//other.example", "/ui/\r\nSet-Cookie: a=b", "/ui/.\t./v2/", "javascript:alert(1)", "/uix",
		"/ui/a%2Fb/../../v2/",
	} {
		if got := localPath(next); got != home {
			t.Errorf("%q leads to %q", next, got)
		}
	}
	if next := "/ui/image?reference=v1&repository=a%2Fb"; localPath(next) != next {
		t.Errorf("%q leads to %q", next, localPath(next))
	}
}

func TestANoticeIsShownOnceAndAsText(t *testing.T) {
	g := newHarness(t)
	g.console.open("POST /ui/test", func(v *visit) error {
		return v.redirectWith("/ui/nothing", notice{Tone: good, Key: "frame.copy", Args: []string{v.form("name")}, Link: "//other.example", LinkKey: "frame.again"})
	})
	p := g.post("/ui/test", url.Values{"name": {`"><script>` + strings.Repeat("<", 5000)}})
	p.has(`Copy: "><script><<<`, "<… Try again")
	if strings.Contains(p.body, "other.example") {
		t.Error("the notice links to another site")
	}
	g.get("/ui/nothing").lacksWithStatus(http.StatusNotFound, "Copy:")
}

func TestErrorPageStatusAndAdvice(t *testing.T) {
	g := newHarness(t)
	var failure error
	g.console.open("/ui/test", func(*visit) error { return failure })
	message := errors.New("the <server> says so")
	for _, c := range []struct {
		err    error
		status int
		advice string
	}{
		{connect.NewWireError(connect.CodeNotFound, message), http.StatusNotFound, "trash"},
		{connect.NewWireError(connect.CodeInvalidArgument, message), http.StatusBadRequest, "Correct the input"},
		{connect.NewWireError(connect.CodeFailedPrecondition, message), http.StatusConflict, "see the current state"},
		{connect.NewWireError(connect.CodeUnavailable, message), http.StatusServiceUnavailable, "Run pontoon status on a node. Try again"},
		{meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, 0, "%s", message), http.StatusServiceUnavailable, "View cluster status"},
		{fmt.Errorf("%w: %w", message, context.DeadlineExceeded), http.StatusGatewayTimeout, "timed out"},
		{message, http.StatusInternalServerError, "This is a bug"},
	} {
		failure = c.err
		g.get("/ui/test").wantStatus(c.status).has(message.Error(), c.advice)
	}
	failure = connect.NewWireError(connect.CodeUnknown, message)
	g.post("/ui/test", nil).has("The result is unknown", "before you retry")
}

func TestCommandsInServerMessagesAreFormattedAsCode(t *testing.T) {
	g := newHarness(t)
	g.console.open("/ui/test", func(*visit) error { return errors.New("run `pontoon <verb>`, not `this") })
	if p := g.get("/ui/test"); !strings.Contains(p.body, "run <code>pontoon &lt;verb&gt;</code>, not `this") {
		t.Errorf("got %s", p.text())
	}
}

func TestEveryPageParses(t *testing.T) {
	for name, parsed := range newHarness(t).console.languages.named("en").pages {
		if page, err := parsed(); err != nil || page.Lookup("title") == nil || page.Lookup("main") == nil {
			t.Errorf("%s lacks a title or its main part: %v", name, err)
		}
	}
}

func TestNavigationFollowsPermissions(t *testing.T) {
	g := newLoginHarness(t)
	g.grant("user:ann", "admin", "shop/**")
	g.get("/ui/nothing").has("Pontoon Projects Help Log in")
	g.logIn("ben").get("/ui/").has("Pontoon Projects Security Tokens Denials Help ben Log out")
	g.logIn("ann").get("/ui/").has("Pontoon Projects Security Robot accounts Tokens Denials Help ann Log out")
	p := g.logIn("root").get("/ui/robots/new")
	p.has("Pontoon Projects Security Robot accounts Tokens Denials Administration Cluster Help root Log out")
	if !strings.Contains(p.body, `href="/ui/robots" aria-current`) || strings.Contains(p.body, `href="/ui/" aria-current`) {
		t.Error("another entry than Robots is marked")
	}
	newHarness(t).get("/ui/").has("Pontoon Projects Security Administration Cluster")
}
