package remote_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

const user, password = "ada", "correct-horse"

func layer() []byte { return bytes.Repeat([]byte("0123456789abcdef"), 4096) }

func tokenAuthOptions() remotetest.Options {
	return remotetest.Options{User: user, Password: password, Tokens: true}
}

func client(t *testing.T, h http.Handler, c remote.Config) *remote.Client {
	t.Helper()
	if c.URL == "" {
		c.URL = remotetest.URL
	}
	if c.Login == nil {
		c.Login = remote.Password(user, password)
	}
	if c.Transport == nil {
		c.Transport = remotetest.Transport(h)
	}
	made, err := remote.New(c)
	must(t, err)
	return made
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// checkErrorKind checks that err matches the same sentinel errors as want, and no others.
func checkErrorKind(t *testing.T, err, want error) {
	t.Helper()
	for _, kind := range []error{
		remote.ErrNotFound, remote.ErrDenied, remote.ErrLimited, remote.ErrUnavailable, remote.ErrNoRoom, remote.ErrCorrupt,
		remote.ErrUnsupported, remote.ErrRejected, context.Canceled, context.DeadlineExceeded,
	} {
		if errors.Is(err, kind) != errors.Is(want, kind) {
			t.Errorf("got %v, want %v", err, want)
			return
		}
	}
}

func collect(list iter.Seq2[string, error]) (names []string, err error) {
	for name, err := range list {
		if err != nil {
			return names, err
		}
		names = append(names, name)
	}
	return names, nil
}

func fetch(ctx context.Context, c *remote.Client, d digest.Digest, offset int64) ([]byte, error) {
	r, _, err := c.OpenBlob(ctx, "a/b", d, offset)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

func manifest(i remotetest.Image) remote.Manifest {
	return remote.Manifest{MediaType: i.MediaType, Digest: i.Digest, Body: i.Body}
}

func runInBubble(t *testing.T, name string, f func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, f) })
}

func TestImageRoundTrip(t *testing.T) {
	for name, o := range map[string]remotetest.Options{"open": {}, "password": {User: user, Password: password}, "tokens": tokenAuthOptions()} {
		t.Run(name, func(t *testing.T) {
			ctx, up := t.Context(), remotetest.New(o)
			image := up.AddImage("a/b", "1", layer(), []byte{})
			server := httptest.NewTLSServer(up)
			defer server.Close()
			c := client(t, nil, remote.Config{URL: server.URL, Transport: server.Client().Transport})
			must(t, c.Ping(ctx))
			if d, err := c.HeadManifest(ctx, "a/b", "1"); err != nil || d.Digest != image.Digest || d.Size != image.Size || up.Count("GET", "/manifests/") > 0 {
				t.Fatalf("HEAD: %v, %v, after %v", d, err, up.Requests())
			}
			m, err := c.GetManifest(ctx, "a/b", "1")
			must(t, err)
			for _, l := range image.Layers {
				r, size, err := c.OpenBlob(ctx, "a/b", l.Digest, 0)
				must(t, err)
				must(t, c.PushBlob(ctx, "copy", l.Digest, size, r))
				r.Close()
				if size, err := c.StatBlob(ctx, "copy", l.Digest); err != nil || size != l.Size {
					t.Errorf("the copy has %d bytes, want %d: %v", size, l.Size, err)
				}
			}
			checkErrorKind(t, c.PutManifest(ctx, "copy", "2", m), remote.ErrRejected)
			if mounted, err := c.MountBlob(ctx, "copy", "a/b", image.Config.Digest); err != nil || !mounted {
				t.Fatalf("mounted: %v, %v", mounted, err)
			}
			must(t, c.PutManifest(ctx, "copy", "2", m))
			if got := up.Tag("copy", "2"); got != image.Digest {
				t.Errorf("the copy is %s, want %s", got, image.Digest)
			}
			must(t, c.DeleteManifest(ctx, "copy", "2"))
			if up.Tag("copy", "2") != "" || !up.Has("copy", image.Digest) {
				t.Error("deleting a tag must take the tag and leave the manifest")
			}
		})
	}
}

func TestOnlyTheRegistrysOwn404IsNotFound(t *testing.T) {
	bare := func(w http.ResponseWriter, req *http.Request, _ http.Handler) { http.NotFound(w, req) }
	for name, c := range map[string]struct {
		path  string
		fault remotetest.Fault
		want  error
	}{
		"404":                  {"/a/b/", remotetest.Status(404), remote.ErrNotFound},
		"404 without words":    {"/a/b/", bare, remote.ErrNotFound},
		"balancer, no route":   {"", bare, remote.ErrUnavailable},
		"page with 404":        {"/a/b/", remotetest.HTML(404), remote.ErrUnavailable},
		"page with 200":        {"/a/b/", remotetest.HTML(200), remote.ErrUnavailable},
		"401":                  {"/a/b/", remotetest.Status(401), remote.ErrDenied},
		"429":                  {"/a/b/", remotetest.Limit(time.Minute), remote.ErrLimited},
		"500":                  {"/a/b/", remotetest.Status(500), remote.ErrUnavailable},
		"broken":               {"/a/b/", remotetest.Down(), remote.ErrUnavailable},
		"silent":               {"/a/b/", remotetest.Hang(), remote.ErrUnavailable},
		"token server, 404":    {"/token", remotetest.Status(404), remote.ErrUnavailable},
		"token server, 401":    {"/token", remotetest.Status(401), remote.ErrDenied},
		"token server, 429":    {"/token", remotetest.Limit(time.Minute), remote.ErrLimited},
		"token server, a page": {"/token", remotetest.HTML(200), remote.ErrUnavailable},
	} {
		runInBubble(t, name, func(t *testing.T) {
			ctx, up := t.Context(), remotetest.New(tokenAuthOptions())
			image, registry := up.AddImage("a/b", "1", layer()), client(t, up, remote.Config{})
			must(t, registry.Ping(ctx))
			up.Fail("", c.path, 0, c.fault)
			_, head := registry.HeadManifest(ctx, "a/b", "1")
			_, get := registry.GetManifest(ctx, "a/b", "1")
			_, stat := registry.StatBlob(ctx, "a/b", image.Config.Digest)
			_, open := fetch(ctx, registry, image.Config.Digest, 0)
			_, tags := collect(registry.Tags(ctx, "a/b"))
			for _, err := range []error{head, get, stat, open, tags, registry.PutManifest(ctx, "a/b", "2", manifest(image))} {
				checkErrorKind(t, err, c.want)
			}
			if _, err := registry.Referrers(ctx, "a/b", image.Digest); !errors.Is(c.want, remote.ErrNotFound) {
				checkErrorKind(t, err, c.want)
			}
		})
	}
}

func TestCorruptOrTruncatedContentFails(t *testing.T) {
	unmeasured := func(f remotetest.Fault) remotetest.Fault {
		return func(w http.ResponseWriter, req *http.Request, next http.Handler) {
			answer := httptest.NewRecorder()
			f(answer, req, next)
			w.Write(answer.Body.Bytes())
		}
	}
	trickle := func(w http.ResponseWriter, req *http.Request, _ http.Handler) {
		for req.Context().Err() == nil {
			w.Write([]byte(" "))
			time.Sleep(20 * time.Second)
		}
	}
	for name, c := range map[string]struct {
		fault remotetest.Fault
		want  error
	}{
		"lie": {remotetest.Lie(), remote.ErrCorrupt}, "lie without a length": {unmeasured(remotetest.Lie()), remote.ErrCorrupt},
		"half": {remotetest.Half(), remote.ErrUnavailable}, "stall": {remotetest.Stall(nil), remote.ErrUnavailable},
		"slow": {remotetest.Slow(20 * time.Second), nil}, "no length": {unmeasured(remotetest.Slow(0)), nil},
	} {
		runInBubble(t, name, func(t *testing.T) {
			up := remotetest.New(tokenAuthOptions())
			image, registry := up.AddImage("a/b", "1", layer()), client(t, up, remote.Config{})
			up.Fail("GET", "/a/b/", 2, c.fault)
			_, err := registry.GetManifest(t.Context(), "a/b", image.Digest.String())
			checkErrorKind(t, err, c.want)
			got, err := fetch(t.Context(), registry, image.Layers[0].Digest, 0)
			if checkErrorKind(t, err, c.want); (len(got) == len(layer())) != (c.want == nil) {
				t.Errorf("got %d of %d bytes with the error %v", len(got), len(layer()), err)
			}
			up.Fail("GET", "/a/b/", 1, remotetest.Lie())
			_, err = registry.GetManifest(t.Context(), "a/b", "1")
			checkErrorKind(t, err, remote.ErrCorrupt)
			up.Fail("GET", "/a/b/", 1, trickle)
			_, err = registry.GetManifest(t.Context(), "a/b", "1")
			checkErrorKind(t, err, remote.ErrUnavailable)
			time.Sleep(time.Minute) // let the trickle handler return
		})
	}
}

func TestOpenBlobSupportsOffsetsAndSlowReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		up := remotetest.New(tokenAuthOptions())
		d, c := up.AddBlob("a/b", layer()).Digest, client(t, up, remote.Config{})
		for _, offset := range []int{1000, len(layer())} {
			if got, err := fetch(t.Context(), c, d, int64(offset)); err != nil || !bytes.Equal(got, layer()[offset:]) {
				t.Errorf("from %d: %d bytes, %v", offset, len(got), err)
			}
		}
		up.Fail("GET", "/blobs/", 1, func(w http.ResponseWriter, req *http.Request, next http.Handler) {
			req.Header.Del("Range")
			next.ServeHTTP(w, req)
		})
		ctx, cancel := context.WithCancel(t.Context())
		r, size, err := c.OpenBlob(ctx, "a/b", d, 1001)
		must(t, err)
		defer r.Close()
		time.Sleep(time.Hour)
		got := make([]byte, 40_000)
		if _, err := io.ReadFull(r, got); err != nil || size != int64(len(layer())) || !bytes.HasPrefix(layer()[1001:], got) {
			t.Errorf("from a registry that ignores Range, after an hour: size %d, %v", size, err)
		}
		cancel()
		synctest.Wait()
		_, err = io.ReadAll(r)
		checkErrorKind(t, err, context.Canceled)
	})
}

func TestPushErrorsAreClassified(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		up := remotetest.New(remotetest.Options{NoMount: true, NoTagDelete: true})
		image, c, d := up.AddImage("other", "1"), client(t, up, remote.Config{}), digest.FromBytes(layer())
		push := func(r io.Reader) error { return c.PushBlob(t.Context(), "a/b", d, int64(len(layer())), r) }
		broken := errors.New("the disk broke")
		if err := push(iotest.ErrReader(broken)); !errors.Is(err, broken) || errors.Is(err, remote.ErrUnavailable) {
			t.Errorf("got %v, want the source's error", err)
		}
		checkErrorKind(t, push(bytes.NewReader(layer()[1:])), remote.ErrCorrupt)
		checkErrorKind(t, push(bytes.NewReader(bytes.ToUpper(layer()))), remote.ErrCorrupt)
		up.Fail("PUT", "", 1, remotetest.Full())
		checkErrorKind(t, push(bytes.NewReader(layer())), remote.ErrNoRoom)
		up.Fail("PUT", "", 1, remotetest.Hang())
		checkErrorKind(t, push(bytes.NewReader(layer())), remote.ErrUnavailable)
		if mounted, err := c.MountBlob(t.Context(), "a/b", "other", image.Config.Digest); mounted || err != nil {
			t.Errorf("mounted: %v, %v", mounted, err)
		}
		if begun, ended := up.Count("POST", ""), up.Count("DELETE", "/uploads/"); begun != ended || up.Has("a/b", d) {
			t.Errorf("%d uploads were begun, and %d cancelled", begun, ended)
		}
		checkErrorKind(t, c.DeleteManifest(t.Context(), "other", "1"), remote.ErrUnsupported)
		up.Fail("PUT", "", 1, func(w http.ResponseWriter, req *http.Request, _ http.Handler) {
			if req.Header.Get("If-Match") == `"`+d.String()+`"` {
				w.WriteHeader(http.StatusPreconditionFailed)
			}
		})
		if err := c.PutTag(t.Context(), "other", "1", manifest(image), d); !errors.Is(err, remote.ErrChanged) {
			t.Errorf("a tag that has moved: %v", err)
		}
		up.Fail("PUT", "", 1, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
			w.Header().Set("Docker-Content-Digest", d.String())
		})
		checkErrorKind(t, c.PutManifest(t.Context(), "other", "1", manifest(image)), remote.ErrCorrupt)
	})
}

func TestPaginationTerminates(t *testing.T) {
	up := remotetest.New(remotetest.Options{PageSize: 2})
	want := []string{"a", "b", "c", "d", "e"}
	for _, name := range want {
		up.AddImage("team/a", name)
		up.AddImage("team/"+name, "a")
		up.AddImage(name, "a")
	}
	up.AddImage("team/a", "\x1b[2J")
	c := client(t, http.StripPrefix("/behind", up), remote.Config{URL: remotetest.URL + "/behind/v2/team/"})
	up.Fail("GET", "_catalog", 1, remotetest.Status(400))
	for _, list := range []iter.Seq2[string, error]{c.Tags(t.Context(), "a"), c.Catalog(t.Context())} {
		if got, err := collect(list); err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	up.Fail("GET", "/tags/", 1, remotetest.Slow(0))
	up.Fail("GET", "/tags/", 1, remotetest.Status(404))
	_, err := collect(c.Tags(t.Context(), "a"))
	checkErrorKind(t, err, remote.ErrUnavailable)
	up.Fail("GET", "/tags/", 0, func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		req.URL.RawQuery = ""
		next.ServeHTTP(w, req)
	})
	got, err := collect(c.Tags(t.Context(), "a"))
	if checkErrorKind(t, err, remote.ErrUnavailable); len(got) > 4 {
		t.Errorf("a list that goes round gave %d tags", len(got))
	}
}

func TestReferrersAreKeptWithAndWithoutTheAPI(t *testing.T) {
	for _, without := range []bool{false, true} {
		ctx, up := t.Context(), remotetest.New(remotetest.Options{NoReferrers: without})
		image, c := up.AddImage("a/b", "1"), client(t, up, remote.Config{})
		wants := func(n int) {
			t.Helper()
			if got, err := c.Referrers(ctx, "a/b", image.Digest); err != nil || len(got) != n || n > 0 && got[n-1].ArtifactType != "a/sbom" {
				t.Fatalf("without the API: %v: got %v, %v, want %d", without, got, err, n)
			}
		}
		wants(0)
		var last remotetest.Image
		for _, payload := range []string{"one", "two", "two"} {
			last = up.AddReferrer("other", image.Descriptor, "a/sbom", []byte(payload))
			up.AddBlob("a/b", []byte(payload))
			up.AddBlob("a/b", []byte("{}"))
			must(t, c.PutManifest(ctx, "a/b", last.Digest.String(), manifest(last)))
		}
		wants(2)
		must(t, c.DeleteManifest(ctx, "a/b", last.Digest.String()))
		wants(1)
		if tagged := up.Tag("a/b", remote.FallbackTag(image.Digest)) != ""; tagged != without {
			t.Errorf("without the API: %v, and with a fallback tag: %v", without, tagged)
		}
	}
}

func TestCommonURLFormsAreAccepted(t *testing.T) {
	for text, want := range map[string]string{
		"docker.io":                        "https://registry-1.docker.io/v2/library/alpine/manifests/3",
		" https://Index.Docker.io/v2/\r\n": "https://registry-1.docker.io/v2/library/alpine/manifests/3",
		"http://a.test:5000/":              "http://a.test:5000/v2/alpine/manifests/3",
		"localhost:5000":                   "https://localhost:5000/v2/alpine/manifests/3",
		"https://a.test/x/y":               "https://a.test/x/y/v2/alpine/manifests/3",
		"https://a.test/v2/hub":            "https://a.test/v2/hub/alpine/manifests/3",
	} {
		var asked string
		c := client(t, http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) { asked = req.URL.String() }), remote.Config{URL: text})
		if c.HeadManifest(t.Context(), "alpine", "3"); asked != want {
			t.Errorf("%q: asked %s, want %s", text, asked, want)
		}
		for _, bad := range [][2]string{{"../x", "3"}, {"a", "../../x"}, {"a", "3?x"}, {"A", "3"}} {
			_, err := c.GetManifest(t.Context(), bad[0], bad[1])
			checkErrorKind(t, err, remote.ErrRejected)
		}
	}
	for _, text := range []string{"", "ftp://a.test", "https://u:hunter2@a.test", "u:hunter2@a.test:x", "a.test?hunter2", "a.test:70000", "a.test/v2/UP"} {
		if _, err := remote.ParseURL(text); err == nil || strings.Contains(fmt.Sprint(err), "hunter2") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
