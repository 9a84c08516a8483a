package remote_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

// redirecting redirects requests whose path contains part to another host, which is served by then.
func redirecting(up http.Handler, part string, then http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		switch {
		case req.URL.Host == "other.test":
			then(w, req)
		case strings.Contains(req.URL.Path, part):
			http.Redirect(w, req, "https://other.test"+req.URL.Path, http.StatusTemporaryRedirect)
		default:
			up.ServeHTTP(w, req)
		}
	}
}

func TestRedirected404IsNotFoundOnlyFromRegistry(t *testing.T) {
	up := remotetest.New(remotetest.Options{})
	for want, then := range map[error]http.HandlerFunc{remote.ErrNotFound: up.ServeHTTP, remote.ErrUnavailable: http.NotFound} {
		_, err := client(t, redirecting(up, "/a/b/", then), remote.Config{}).HeadManifest(t.Context(), "a/b", "1")
		checkErrorKind(t, err, want)
	}
}

func TestUnusableHeadFallsBackToGet(t *testing.T) {
	up := remotetest.New(remotetest.Options{})
	image := up.AddImage("a/b", "1", layer())
	heads := func(status int, length string) http.HandlerFunc {
		return func(w http.ResponseWriter, req *http.Request) {
			if req.Method != http.MethodHead {
				up.ServeHTTP(w, req)
				return
			}
			w.Header().Set("Content-Length", length)
			w.WriteHeader(status)
		}
	}
	signed := redirecting(up, "/a/b/", heads(403, "0"))
	for name, h := range map[string]http.Handler{
		"denied": heads(401, "0"), "not implemented": heads(501, "0"), "no route": heads(404, "0"),
		"length 0": heads(200, "0"), "no length": heads(200, ""), "signed for GET": signed,
	} {
		if size, err := client(t, h, remote.Config{}).StatBlob(t.Context(), "a/b", image.Layers[0].Digest); err != nil || size != int64(len(layer())) {
			t.Errorf("%s: %d, %v", name, size, err)
		}
	}
	if d, err := client(t, signed, remote.Config{}).HeadManifest(t.Context(), "a/b", "1"); d.Digest != image.Digest {
		t.Errorf("manifest: %v, %v", d, err)
	}
}

func TestTokenRejectedWithoutChallengeIsRenewedOnce(t *testing.T) {
	for _, status := range []int{400, 401} {
		up := remotetest.New(tokenAuthOptions())
		up.AddImage("a/b", "1")
		bare := func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { w.WriteHeader(status) }
		c := client(t, up, remote.Config{})
		undo := up.Fail("", "/manifests/", 0, bare)
		_, twice := c.HeadManifest(t.Context(), "a/b", "1")
		undo()
		up.Fail("HEAD", "", 1, bare)
		if _, once := c.HeadManifest(t.Context(), "a/b", "1"); twice == nil || once != nil || up.Logins() != 3 {
			t.Errorf("%d: %v, then %v, after %d logins", status, twice, once, up.Logins())
		}
	}
}

func TestLoginsRespectRateLimit(t *testing.T) {
	for _, limited := range []string{"/manifests/", "/token"} {
		synctest.Test(t, func(t *testing.T) {
			up := remotetest.New(tokenAuthOptions())
			up.Fail("", limited, 1, remotetest.Limit(time.Minute))
			c := client(t, up, remote.Config{})
			for i := range 5 {
				_, err := c.HeadManifest(t.Context(), fmt.Sprint("made/up", i), "1")
				checkErrorKind(t, err, remote.ErrLimited)
			}
			if up.Count("", "/token") != 1 {
				t.Errorf("after a 429 for %s: %v", limited, up.Requests())
			}
		})
	}
}

func TestManifestByDigestFallsBackToTag(t *testing.T) {
	for status, want := range map[int]error{404: remote.ErrNotFound, 500: remote.ErrUnavailable} {
		up := remotetest.New(remotetest.Options{})
		image, c := up.AddImage("a/b", "1"), client(t, up, remote.Config{})
		up.Fail("GET", "/manifests/sha256:", 0, remotetest.Status(status))
		_, err := c.HeadManifest(t.Context(), "a/b", "1")
		must(t, err)
		_, err = c.GetManifest(t.Context(), "a/b", image.Digest.String())
		must(t, err)
		up.AddImage("a/b", "1", layer())
		_, err = c.GetManifest(t.Context(), "a/b", image.Digest.String())
		checkErrorKind(t, err, want)
	}
}

func TestReferrersFallbackIgnoresHTMLAndSubjectPlatforms(t *testing.T) {
	up := remotetest.New(remotetest.Options{NoReferrers: true})
	signed, platform := up.AddImage("a/b", "1"), up.AddImage("a/b", "", layer())
	up.AddIndex("a/b", remote.FallbackTag(signed.Digest), platform.Descriptor, platform.Descriptor)
	index := up.AddIndex("a/b", "2", platform.Descriptor)
	up.AddManifest("a/b", remote.FallbackTag(index.Digest), index.MediaType, index.Body)
	c := client(t, redirecting(up, "/referrers/", func(w http.ResponseWriter, req *http.Request) { remotetest.HTML(429)(w, req, nil) }), remote.Config{})
	for subject, want := range map[digest.Digest]int{signed.Digest: 2, index.Digest: 0} {
		if found, err := c.Referrers(t.Context(), "a/b", subject); err != nil || len(found) != want {
			t.Errorf("got %v, %v, want %d", found, err, want)
		}
	}
}

func TestPaginationContinuesWithoutLinkHeader(t *testing.T) {
	for name, n := range map[string]int{"pages": 2100, "ignores last": 1000, "refuses last": 1000} {
		var all []string
		for i := range n {
			all = append(all, fmt.Sprintf("t%04d", i))
		}
		got, err := collect(client(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			rest, last := all, req.URL.Query().Get("last")
			if name == "pages" {
				rest = all[slices.Index(all, last)+1:]
			} else if name == "refuses last" && last != "" {
				w.WriteHeader(http.StatusMethodNotAllowed)
			}
			json.NewEncoder(w).Encode(map[string]any{"tags": rest[:min(len(rest), 1000)]})
		}), remote.Config{}).Tags(t.Context(), "a/b"))
		if err != nil || !slices.Equal(got, all) {
			t.Errorf("%s: %d of %d, %v", name, len(got), n, err)
		}
	}
}

func TestOversizedListIsRejected(t *testing.T) {
	c := client(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if strings.Contains(req.URL.Path, "/tags/") {
			fmt.Fprintf(w, `{"tags":[%s""]}`, strings.Repeat(`"",`, 1_000_000))
		} else if strings.Contains(req.URL.Path, "/referrers/") {
			fmt.Fprintf(w, `{"manifests":[%s{}]}`, strings.Repeat("{},", 200_000))
		}
	}), remote.Config{})
	_, err := c.Referrers(t.Context(), "a/b", digest.FromString("subject"))
	checkErrorKind(t, err, remote.ErrUnsupported)
	_, err = collect(c.Tags(t.Context(), "a/b"))
	checkErrorKind(t, err, remote.ErrUnsupported)
}
