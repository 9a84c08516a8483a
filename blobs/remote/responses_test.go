package remote_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

func respond(status int, contentType, body string) remotetest.Fault {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.Header().Set("Content-Type", contentType)
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func redirect(status int, to string) remotetest.Fault {
	return func(w http.ResponseWriter, req *http.Request, _ http.Handler) { http.Redirect(w, req, to, status) }
}

func TestErrorsQuoteTheRegistry(t *testing.T) {
	const words = "closed & locked"
	for contentType, body := range map[string]string{
		"application/json":         `{"errors":[{"code":"X","message":"no"},{"code":"Y","detail":"closed & locked"}]}`,
		"application/problem+json": `{"error":"x","error_description":"closed \u0026 locked token-1"}`,
		"text/plain":               "\x1b[2Jclosed &\r\nlocked token-1" + strings.Repeat(" x", 5000),
		"text/html":                "<html><style>hunter2</style><script>hunter2</script><h1>closed &amp;\n<b>locked</b> token-1</h1>",
		"application/xml":          "<Error><Message>closed &amp; locked</Message><SignatureProvided>hunter2</SignatureProvided></Error>",
	} {
		for _, status := range []int{200, 403, 412, 429, 502} {
			request := func(do func(*remote.Client) error) {
				up := remotetest.New(tokenAuthOptions())
				up.Fail("", "/a/b/", 0, respond(status, contentType, body))
				err := do(client(t, up, remote.Config{}))
				e, ok := errors.AsType[*remote.Error](err)
				if got := fmt.Sprint(err); !ok || !strings.Contains(e.Quote(), words) || !strings.Contains(got, words) ||
					len(got) > 500 || strings.ContainsAny(got, "\x1b\n<") ||
					strings.Contains(got, "hunter2") || strings.Contains(got, "token-1") || status == 429 && strings.Contains(got, "URL") {
					t.Errorf("%d %s: %q", status, contentType, got)
				}
			}
			request(func(c *remote.Client) error { _, err := collect(c.Tags(t.Context(), "a/b")); return err })
			if status < 429 {
				request(func(c *remote.Client) error { _, err := c.HeadManifest(t.Context(), "a/b", "1"); return err })
			}
		}
	}
}

func TestManifestIsFoundDespiteOddHeaders(t *testing.T) {
	up := remotetest.New(remotetest.Options{})
	index := up.AddIndex("a/b", "1", up.AddImage("a/b", "").Descriptor)
	check := func(name, method string, f remotetest.Fault) {
		defer up.Fail(method, "/manifests/", 0, f)()
		d, err := client(t, up, remote.Config{}).HeadManifest(t.Context(), "a/b", "1")
		if err != nil || d.Digest != index.Digest || d.Size != index.Size || d.MediaType != index.MediaType {
			t.Errorf("%s: %v, %v", name, d, err)
		}
	}
	for _, status := range []int{400, 403, 405, 501} {
		check(fmt.Sprint("HEAD ", status), "HEAD", respond(status, "text/html", ""))
	}
	for _, contentType := range []string{"", "text/html", "text/plain", v1.MediaTypeImageManifest, index.MediaType + "; charset"} {
		check(contentType, "", respond(200, contentType, string(index.Body)))
	}
	check("gzip", "", func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		var packed bytes.Buffer
		z := gzip.NewWriter(&packed)
		z.Write(index.Body)
		z.Close()
		w.Header().Set("Content-Encoding", "gzip")
		w.Header().Set("Content-Type", index.MediaType)
		w.Header().Set("Docker-Content-Digest", index.Digest.String())
		w.Header().Set("Content-Length", strconv.Itoa(packed.Len()))
		w.Write(packed.Bytes())
	})
}

func TestOnlyAFailedPreconditionIsAChange(t *testing.T) {
	up := remotetest.New(remotetest.Options{})
	image, c := up.AddImage("a/b", "1"), client(t, up, remote.Config{})
	up.Fail("PUT", "", 0, respond(412, "application/json", `{"errors":[{"code":"PRECONDITION","message":"immutable"}]}`))
	for i, try := range []struct {
		err     error
		changed bool
	}{
		{c.PutManifest(t.Context(), "a/b", "1", manifest(image)), false},
		{c.PutTag(t.Context(), "a/b", "1", manifest(image), image.Digest), false},
		{c.PutTag(t.Context(), "a/b", "2", manifest(image), ""), false},
		{c.PutTag(t.Context(), "a/b", "1", manifest(image), ""), true},
		{c.PutTag(t.Context(), "a/b", "1", manifest(image), digest.FromString("other")), true},
		{c.PutTag(t.Context(), "a/b", "2", manifest(image), image.Digest), true},
	} {
		if errors.Is(try.err, remote.ErrChanged) != try.changed || !strings.Contains(fmt.Sprint(try.err), "immutable") {
			t.Errorf("%d: %v, want a change: %v", i, try.err, try.changed)
		}
	}
}

func TestPullLimitSparesRepositoriesWithoutItsHeaders(t *testing.T) {
	limited, free := remotetest.New(remotetest.Options{PullLimit: 1}), remotetest.New(remotetest.Options{})
	limited.AddImage("a/b", "1")
	limited.AddImage("a/c", "1")
	free.AddImage("free", "1")
	c := client(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if strings.Contains(req.URL.Path, "/free/") {
			free.ServeHTTP(w, req)
		} else {
			limited.ServeHTTP(w, req)
		}
	}), remote.Config{})
	for i, repository := range []string{"a/b", "a/c", "free", "a/b"} {
		_, err := c.GetManifest(t.Context(), repository, "1")
		checkErrorKind(t, err, []error{nil, remote.ErrLimited}[i%2])
	}
	if limited.Count("GET", "/manifests/") != 1 {
		t.Errorf("requested %v", limited.Requests())
	}
}

func TestMissingReferrersAPIIsRecognized(t *testing.T) {
	page := respond(200, "text/html", "<html>console</html>")
	for name, c := range map[string]struct {
		fault remotetest.Fault
		want  error
	}{
		"401": {remotetest.Status(401), nil}, "403": {remotetest.Status(403), nil}, "501": {respond(501, "text/plain", "{}"), nil},
		"303 to a blocked site": {redirect(303, "https://site.test/-/v2/page"), nil},
		"302 to a blocked site": {redirect(302, "https://site.test/page"), nil},
		"page for any route":    {page, nil},
		"page for this route":   {page, remote.ErrUnavailable},
		"empty":                 {respond(200, v1.MediaTypeImageIndex, ""), remote.ErrUnavailable},
		"500":                   {remotetest.Status(500), remote.ErrUnavailable},
		"blocked registry":      {nil, remote.ErrUnavailable},
		"missing action": {func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
			deny(w, 401, `Bearer error="insufficient_scope",scope="repository:a/b:metadata_read"`)
		}, remote.ErrDenied},
	} {
		up := remotetest.New(tokenAuthOptions())
		image := up.AddImage("a/b", "1")
		up.AddIndex("a/b", remote.FallbackTag(image.Digest), up.AddImage("a/b", "", layer()).Descriptor)
		up.Fail("GET", "/referrers/", 0, c.fault)
		if name == "page for any route" {
			up.Fail("GET", "/no-such-route/", 0, page)
		}
		found, err := client(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			switch {
			case req.URL.Host == "site.test":
				panic(http.ErrAbortHandler)
			case name == "blocked registry" && strings.Contains(req.URL.Path, "/referrers/"):
				http.Redirect(w, req, "https://site.test"+req.URL.Path, http.StatusTemporaryRedirect)
			default:
				up.ServeHTTP(w, req)
			}
		}), remote.Config{}).Referrers(t.Context(), "a/b", image.Digest)
		if !errors.Is(err, c.want) || (len(found) == 1) != (c.want == nil) {
			t.Errorf("%s: %v, %v, want %v", name, found, err, c.want)
		}
	}
}

func TestDeniedReferrersAreAnErrorOnceTheAPIHasResponded(t *testing.T) {
	up := remotetest.New(remotetest.Options{})
	image, c := up.AddImage("a/b", "1"), client(t, up, remote.Config{})
	up.Fail("GET", "/referrers/", 1, remotetest.Slow(0))
	up.Fail("GET", "/referrers/", 1, remotetest.Status(403))
	for _, want := range []error{nil, remote.ErrDenied} {
		_, err := c.Referrers(t.Context(), "a/b", image.Digest)
		checkErrorKind(t, err, want)
	}
}

func TestDeniedFallbackTagIsMissingUnlessListed(t *testing.T) {
	up := remotetest.New(remotetest.Options{NoReferrers: true})
	signed, unsigned := up.AddImage("a/b", "1"), up.AddImage("a/b", "2", layer())
	up.AddIndex("a/b", remote.FallbackTag(signed.Digest), unsigned.Descriptor)
	up.Fail("GET", "/manifests/sha256-", 0, remotetest.Status(403))
	for subject, want := range map[digest.Digest]error{signed.Digest: remote.ErrDenied, unsigned.Digest: nil} {
		_, err := client(t, up, remote.Config{}).Referrers(t.Context(), "a/b", subject)
		checkErrorKind(t, err, want)
	}
}

func TestFallbackTagWrittenAfterItsDenialIsRead(t *testing.T) {
	up := remotetest.New(remotetest.Options{NoReferrers: true})
	subject, referrer := up.AddImage("a/b", "1"), up.AddImage("a/b", "2", layer())
	clearDenial := up.Fail("GET", "/manifests/sha256-", 0, remotetest.Status(403))
	up.Fail("GET", "/tags/list", 1, remotetest.Before(func() {
		up.AddIndex("a/b", remote.FallbackTag(subject.Digest), referrer.Descriptor)
		clearDenial()
	}))
	got, err := client(t, up, remote.Config{}).Referrers(t.Context(), "a/b", subject.Digest)
	if err != nil || len(got) != 1 || got[0].Digest != referrer.Digest {
		t.Errorf("got %v (%v), want the referrer %s", got, err, referrer.Digest)
	}
}

func TestEmptyAndBrokenListsDiffer(t *testing.T) {
	for body, want := range map[string]error{
		`{"tags":null}`: nil, `{"name":"a/b"}`: nil, "\ufeff" + `{"tags":[],"errors":[]}`: nil,
		"": remote.ErrUnavailable, "null": remote.ErrUnavailable, "{}": remote.ErrUnavailable, `{"tags":["a"`: remote.ErrUnavailable,
		`{"tags":null,"errors":[{"code":"UNKNOWN"}]}`: remote.ErrUnavailable,
	} {
		up := remotetest.New(remotetest.Options{})
		up.Fail("GET", "/tags/", 0, respond(200, "text/plain", body))
		if got, err := collect(client(t, up, remote.Config{}).Tags(t.Context(), "a/b")); len(got) > 0 || !errors.Is(err, want) {
			t.Errorf("%q: %v, %v", body, got, err)
		}
	}
}

func TestLinkSpellings(t *testing.T) {
	for _, link := range []string{
		`<?p=2>; rel=next`, `<?p=2>`, `?p=2; rel="next"`, `<?p=0>; rel="prev", <?p=2>; title="a, b"; REL="last Next"`,
		`</repository/x/v2/a/b/tags/list?p=2>; rel="next"`, `</v2/b/tags/list?p=2>; rel="next"`,
		`<http://internal.test:5000/v2/a/b/tags/list?p=2>; rel="next"`, `</broken?p=2>; rel="next"`, `</cursor/list>; rel="next"`,
	} {
		got, err := collect(client(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			switch req.URL.String() {
			case remotetest.URL + "/v2/":
			case remotetest.URL + "/v2/a/b/tags/list?n=1000":
				w.Header().Set("Link", link)
				fmt.Fprint(w, `{"tags":["1"]}`)
			case remotetest.URL + "/v2/a/b/tags/list?p=2", remotetest.URL + "/cursor/list":
				w.Header().Set("Link", `<?p=1>; rel="prev"`)
				fmt.Fprint(w, `{"tags":["2"]}`)
			case remotetest.URL + "/v2/b/tags/list?p=2":
				fmt.Fprint(w, `{"tags":["of-another-repository"]}`)
			default:
				w.WriteHeader(http.StatusBadRequest)
			}
		}), remote.Config{}).Tags(t.Context(), "a/b"))
		if err != nil || !slices.Equal(got, []string{"1", "2"}) {
			t.Errorf("%s: %v, %v", link, got, err)
		}
	}
}

func TestEndlessPagesAreAnError(t *testing.T) {
	pages := 0
	_, err := collect(client(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		pages++
		w.Header().Set("Link", fmt.Sprintf(`<?p=%d>; rel="next"`, pages))
		fmt.Fprint(w, `{"tags":["1"]}`)
	}), remote.Config{}).Tags(t.Context(), "a/b"))
	if checkErrorKind(t, err, remote.ErrUnavailable); pages > 200 {
		t.Errorf("read %d pages", pages)
	}
}

func TestListIsCompleteIfOnlyThePageSizeIsHonored(t *testing.T) {
	var all []string
	for i := range 1500 {
		all = append(all, fmt.Sprint("t", i))
	}
	got, err := collect(client(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		n, err := strconv.Atoi(req.FormValue("n"))
		if err != nil {
			n = len(all)
		}
		json.NewEncoder(w).Encode(map[string][]string{"tags": all[:n]})
	}), remote.Config{}).Tags(t.Context(), "a/b"))
	if err != nil || !slices.Equal(got, all) {
		t.Errorf("%d of %d tags, %v", len(got), len(all), err)
	}
}

func TestListContinuesAtTheFailedPage(t *testing.T) {
	for name, c := range map[string]struct {
		fault remotetest.Fault
		times int
		want  error
	}{
		"429": {remotetest.Limit(30 * time.Second), 2, nil}, "429 as a page": {remotetest.HTML(429), 2, nil},
		"503": {remotetest.Status(503), 2, nil}, "half": {remotetest.Half(), 2, nil},
		"429 for an hour": {remotetest.Limit(time.Hour), 1, remote.ErrLimited}, "503 forever": {remotetest.Status(503), 0, remote.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				up, want, pages := remotetest.New(remotetest.Options{PageSize: 1}), []string{"a", "b", "c"}, 0
				for _, tag := range want {
					up.AddImage("a/b", tag)
				}
				up.Fail("GET", "/tags/", 1, remotetest.Slow(0))
				up.Fail("GET", "/tags/", c.times, c.fault)
				got, err := collect(client(t, up, remote.Config{}).OnPage(func() { pages++ }).Tags(t.Context(), "a/b"))
				if checkErrorKind(t, err, c.want); err == nil && (!slices.Equal(got, want) || pages != 3 || up.Count("GET", "/tags/") != 5) {
					t.Errorf("got %v in %d pages after %v", got, pages, up.Requests())
				}
			})
		})
	}
}

func TestPagedReferrersAreCompleteOrAnError(t *testing.T) {
	for second, want := range map[int]error{200: nil, 404: remote.ErrUnavailable, 403: remote.ErrDenied} {
		a, b := digest.FromString("a"), digest.FromString("b")
		found, err := client(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if req.URL.RawQuery == "" {
				w.Header().Set("Link", `<?p=2>; rel="next"`)
				fmt.Fprintf(w, `{"manifests":[{"digest":%q}]}`, a)
				return
			}
			w.WriteHeader(second)
			fmt.Fprintf(w, `{"manifests":[{"digest":%q},{"digest":%q}]}`, a, b)
		}), remote.Config{}).Referrers(t.Context(), "a/b", digest.FromString("subject"))
		if checkErrorKind(t, err, want); (len(found) == 2) != (want == nil) {
			t.Errorf("%d: %v", second, found)
		}
	}
}
