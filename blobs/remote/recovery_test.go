package remote_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

// The challenge for an expired token follows https://github.com/NVIDIA/nvidia-container-toolkit/issues/1945.
func TestExpiredTokenIsReplacedIfItsChallengeNamesAnUnusableServer(t *testing.T) {
	for _, c := range []struct {
		parameter string
		status    int
	}{{`,error="invalid_token"`, 401}, {`,error="invalid_token"`, 404}, {"", 401}} {
		g := newTokenGate()
		used := map[string]bool{}
		g.intercept = func(w http.ResponseWriter, req *http.Request, token string) bool {
			expired := token != "" && used[token]
			used[token] = true
			switch {
			case req.URL.Host == "other.test":
				deny(w, c.status)
			case expired:
				deny(w, 401, `Bearer realm="https://other.test/token",service="registry"`+c.parameter)
			default:
				return false
			}
			return true
		}
		registry := client(t, g, remote.Config{Login: anonymous})
		for i := range 3 {
			if _, err := registry.GetManifest(t.Context(), "a/b", "1"); err != nil {
				t.Errorf("%+v, request %d: %v", c, i, err)
			}
		}
	}
}

func TestMountThatFailsWithAnInternalErrorLeadsToAPush(t *testing.T) {
	for status, want := range map[int]error{500: nil, 503: remote.ErrUnavailable} {
		r := remotetest.New(remotetest.Options{})
		blob := r.AddBlob("a/b", []byte("layer"))
		r.Fail(http.MethodPost, "/blobs/uploads/", 1, remotetest.Status(status))
		if mounted, err := client(t, r, remote.Config{}).MountBlob(t.Context(), "a/c", "a/b", blob.Digest); mounted || !errors.Is(err, want) {
			t.Errorf("status %d: got %v, %v, expected false, %v", status, mounted, err, want)
		}
	}
}

// The locations follow https://github.com/distribution/distribution/issues/996 and
// https://github.com/distribution/distribution/issues/2862.
func TestUploadLocationThatLostItsSchemeOrPortIsCorrected(t *testing.T) {
	const registry = "https://upstream.test:8443"
	for named, want := range map[string]string{
		"http://upstream.test:8443":  registry,
		"http://upstream.test":       registry,
		"https://upstream.test":      registry,
		"https://upstream.test:9000": "https://upstream.test:9000",
		"https://storage.test":       "https://storage.test",
	} {
		r := remotetest.New(remotetest.Options{})
		c := client(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if got := req.URL.Scheme + "://" + req.URL.Host; req.Method == http.MethodPut && got != want {
				t.Errorf("location at %s: uploaded to %s, expected %s", named, got, want)
			}
			if req.Method != http.MethodPost {
				r.ServeHTTP(w, req)
				return
			}
			started := httptest.NewRecorder()
			r.ServeHTTP(started, req)
			location := started.Header().Get("Location")
			w.Header().Set("Location", named+location[strings.Index(location, "/v2/"):])
			w.WriteHeader(started.Code)
		}), remote.Config{URL: registry})
		content := []byte("layer")
		if err := c.PushBlob(t.Context(), "a/b", digest.FromBytes(content), int64(len(content)), bytes.NewReader(content)); err != nil {
			t.Errorf("location at %s: %v", named, err)
		}
	}
}

// The 416 follows the description of go-containerregistry's registry in https://github.com/anchore/stereoscope/pull/695.
func TestDownloadResumesAtARegistryThatRejectsOpenRanges(t *testing.T) {
	r := remotetest.New(remotetest.Options{})
	blob := r.AddBlob("a/b", []byte("0123456789"))
	r.Fail(http.MethodGet, "/blobs/", 0, func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		if strings.HasSuffix(req.Header.Get("Range"), "-") {
			w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
			return
		}
		next.ServeHTTP(w, req)
	})
	stream, size, err := client(t, r, remote.Config{}).OpenBlob(t.Context(), "a/b", blob.Digest, 4)
	must(t, err)
	rest, err := io.ReadAll(stream)
	must(t, errors.Join(err, stream.Close()))
	if string(rest) != "456789" || size != blob.Size {
		t.Errorf("got %q of %d bytes", rest, size)
	}
}
