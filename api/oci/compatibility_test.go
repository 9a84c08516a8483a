package oci

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// These tests cover behavior of distribution that clients and scripts rely on.

// manyTags creates n tags in a repository and returns their names in order.
func (r *rig) manyTags(repo string, n int) (names []string) {
	r.t.Helper()
	m := r.image(repo, nil)
	d := r.putManifest(repo, sha(m), m)
	for i := range n {
		names = append(names, fmt.Sprintf("v%06d", i))
	}
	for batch := range slices.Chunk(names, meta.MaxTags) {
		r.want(r.do("PUT", "/v2/"+repo+"/manifests/"+d+"?tag="+strings.Join(batch, "&tag="), bytes.NewReader(m), "Content-Type", typeImage), 201)
	}
	return names
}

func TestATagListWithoutNHasAllTags(t *testing.T) {
	r := newRig(t, func(c *Config) { c.TagsMax = 3 })
	names := r.manyTags("a", 2*tagBatchSize+1)
	for query, want := range map[string][]string{"": names, "?last=" + names[0]: names[1:], "?last=" + names[tagBatchSize]: names[tagBatchSize+1:]} {
		p := r.want(r.do("GET", "/v2/a/tags/list"+query, nil), 200)
		if got := listed(t, p); !slices.Equal(got, want) || p.Header.Get("Link") != "" || p.Header.Get("Content-Type") != "application/json" {
			t.Errorf("%q: %d tags, %v", query, len(got), p.Header)
		}
	}
	r.want(r.do("HEAD", "/v2/a/tags/list", nil), 200)
}

// failingLedger fails once the number of remaining views is used up.
type failingLedger struct {
	meta.Ledger
	views atomic.Int64
}

func (l *failingLedger) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	if l.views.Add(-1) < 0 {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum")
	}
	return l.Ledger.View(ctx, read, fn)
}

func TestTagListIsAbortedOnReadError(t *testing.T) {
	r := newRig(t, nil)
	r.manyTags("a", tagBatchSize+1)
	ledger := &failingLedger{Ledger: r.ledger.Ledger}
	ledger.views.Store(1)
	r.ledger.Ledger = ledger
	res, err := r.client.Get(r.url + "/v2/a/tags/list")
	if err != nil {
		return // aborted before the header was read
	}
	defer func() { _ = res.Body.Close() }()
	if body, err := io.ReadAll(res.Body); err == nil {
		t.Errorf("%d bytes came as a whole answer", len(body))
	}
}

// TestManifestIsNotServedAsBlob covers manifests of any size. containerd requests a digest from both the manifest and the
// blob endpoint, and keeps the first media type that it receives.
func TestManifestIsNotServedAsBlob(t *testing.T) {
	r := newRig(t, nil)
	for name, size := range map[string]int{"small": 1, "large": meta.MaxInlineBody} {
		m := r.image("a", map[string]any{"annotations": map[string]string{name: strings.Repeat("x", size)}})
		d := r.putManifest("a", name, m)
		r.wantError(r.do("GET", "/v2/a/blobs/"+d, nil), 404, "BLOB_UNKNOWN")
		r.want(r.do("HEAD", "/v2/a/blobs/"+d, nil), 404)
		r.wantError(r.do("DELETE", "/v2/a/blobs/"+d, nil), 404, "BLOB_UNKNOWN")
		for _, from := range []string{"", "&from=a"} {
			r.want(r.do("POST", "/v2/b/blobs/uploads/?mount="+d+from, nil), 202)
		}
		// After the same bytes are pushed as a layer, they are a blob.
		r.putManifest("a", "holder", r.image("a", nil, m))
		if p := r.want(r.do("GET", "/v2/a/blobs/"+d, nil), 200); !bytes.Equal(p.body, m) {
			t.Errorf("%s: other bytes came back", name)
		}
		r.want(r.do("POST", "/v2/b/blobs/uploads/?mount="+d+"&from=a", nil), 201)
	}
}

func TestInvalidMountFallsBackToUpload(t *testing.T) {
	r := newRig(t, nil)
	d := r.pushBlob("a", content("x", 10))
	for _, query := range []string{
		"mount=" + d + "&from=UPPER", "mount=" + d + "&from=a//b", "mount=" + d + "&from=registry.example:5000/a", "mount=" + d + "&from=" + strings.Repeat("a", 300),
		"mount=" + d + "&from=a%00b", "mount=&from=a", "mount=x&from=a", "mount=md5:" + strings.Repeat("0", 32) + "&from=a",
	} {
		p := r.want(r.do("POST", "/v2/b/blobs/uploads/?"+query, nil), http.StatusAccepted)
		r.want(r.do("PUT", p.Header.Get("Location")+"&digest="+sha([]byte(query)), strings.NewReader(query)), 201)
	}
}

// TestUploadLocationAcceptsAnyQueryForm covers scripts that append "&digest=" or "?digest=" to the upload location, and
// locations that have no query.
func TestUploadLocationAcceptsAnyQueryForm(t *testing.T) {
	r := newRig(t, nil)
	data := content("x", 10)
	for _, ns := range []string{"", "?ns=docker.io"} {
		for name, address := range map[string]func(location, path string) string{
			"and":      func(location, _ string) string { return location + "&digest=" + sha(data) },
			"question": func(location, _ string) string { return location + "?digest=" + sha(data) },
			"without":  func(_, path string) string { return path + "?digest=" + sha(data) },
			"before":   func(_, path string) string { return path + "?digest=" + sha(data) + "&_state=x" },
		} {
			p := r.want(r.do("POST", "/v2/a/blobs/uploads/"+ns, nil), 202)
			for _, step := range []struct {
				method, body string
				status       int
			}{{"PATCH", string(data[:5]), 202}, {"GET", "", 204}, {"PATCH", string(data[5:]), 202}} {
				location := p.Header.Get("Location")
				if !strings.Contains(location, "?_state=") || strings.Contains(location, "ns=docker.io") != (ns != "") {
					t.Errorf("%s: Location %q", name, location)
				}
				p = r.want(r.do(step.method, location, strings.NewReader(step.body)), step.status)
			}
			location := p.Header.Get("Location")
			path, _, _ := strings.Cut(location, "?")
			at := address(location, path)
			want := "/v2/a/blobs/" + sha(data)
			if strings.Contains(at, "ns=") {
				want += ns
			}
			if p = r.want(r.do("PUT", at, nil), 201); p.Header.Get("Location") != want {
				t.Errorf("%s: Location %q, want %q", name, p.Header.Get("Location"), want)
			}
		}
	}
}

func TestErrorMessagesMatchDistribution(t *testing.T) {
	r := newRig(t, nil)
	r.pushBlob("a", content("x", 10))
	missing := strings.Replace(string(r.image("a", nil)), sha([]byte("{}")), sha([]byte("nowhere")), 1)
	for _, c := range []struct{ method, path, body, words string }{
		{"GET", "/v2/none/manifests/v1", "", "manifest unknown"},
		{"GET", "/v2/none/tags/list", "", "repository name not known to registry"},
		{"GET", "/v2/a/blobs/" + sha(nil), "", "blob unknown to registry"},
		{"GET", "/v2/a/blobs/uploads/x", "", "blob upload unknown to registry"},
		{"PUT", "/v2/a/manifests/v1", missing, "blob unknown to registry"},
	} {
		p := r.want(r.do(c.method, c.path, strings.NewReader(c.body), "Content-Type", typeImage), 404)
		var e struct{ Errors []struct{ Message string } }
		if err := json.Unmarshal(p.body, &e); err != nil || !strings.HasPrefix(e.Errors[0].Message, c.words+": ") {
			t.Errorf("%s %s: %s, want %q", c.method, c.path, p.body, c.words)
		}
	}
}
