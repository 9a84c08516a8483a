package oci

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
)

// partsOf returns the body and the Content-Range of each part of a multipart response.
func partsOf(t *testing.T, p reply) (bodies [][]byte, places []string) {
	t.Helper()
	kind, params, err := mime.ParseMediaType(p.Header.Get("Content-Type"))
	if err != nil || kind != "multipart/byteranges" {
		t.Fatalf("content type %q: %v", p.Header.Get("Content-Type"), err)
	}
	for in := multipart.NewReader(bytes.NewReader(p.body), params["boundary"]); ; {
		part, err := in.NextPart()
		if errors.Is(err, io.EOF) {
			return bodies, places
		}
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(part)
		if err != nil {
			t.Fatal(err)
		}
		bodies, places = append(bodies, body), append(places, part.Header.Get("Content-Range"))
	}
}

// TestMultipleRangesAreServedAsMultipart sends the requests of clients that pull parts of a layer. podman requests the
// zstd:chunked table of contents and then up to 1,024 chunks. The stargz snapshotter requests the files that a container
// opens.
func TestMultipleRangesAreServedAsMultipart(t *testing.T) {
	stores(t, func(t *testing.T, s blobs.Store) {
		r := newRigOn(t, s, func(c *Config) { c.Redirect = true })
		data := content("layer", 5<<20)
		d := r.pushBlob("a", data)
		r.store.url = "https://store.example.org/" // No redirect is expected, because the store would send the whole blob.
		var chunks []string
		for i := range maxRanges {
			chunks = append(chunks, fmt.Sprintf("%d-%d", i*4000, i*4000+99))
		}
		for ranges, opened := range map[string]int64{
			"5242000-5242099,5242200-5242879": 1,
			"0-50,3000000-3999999,4000000-":   2,
			"4000000-4000001,100-199":         2, // Parts come in request order.
			strings.Join(chunks, ","):         1,
		} {
			before := r.store.calls.Load()
			p := r.want(r.do("GET", "/v2/a/blobs/"+d, nil, "Range", "bytes="+ranges, "Accept-Encoding", "identity"), http.StatusPartialContent)
			if n := r.store.calls.Load() - before; n != opened {
				t.Errorf("%.40s: %d calls to the store, want %d", ranges, n, opened)
			}
			if p.ContentLength != int64(len(p.body)) || p.Header.Get("Content-Range") != "" {
				t.Errorf("%.40s: %v", ranges, p.Header)
			}
			bodies, places := partsOf(t, p)
			asked := strings.Split(ranges, ",")
			if len(bodies) != len(asked) {
				t.Fatalf("%.40s: %d parts", ranges, len(bodies))
			}
			for i, entry := range asked {
				var first, last int
				if n, _ := fmt.Sscanf(entry, "%d-%d", &first, &last); n == 1 {
					last = len(data) - 1
				}
				if want := fmt.Sprintf("bytes %d-%d/%d", first, last, len(data)); places[i] != want || !bytes.Equal(bodies[i], data[first:last+1]) {
					t.Errorf("%s: got %d bytes of %q", entry, len(bodies[i]), places[i])
				}
			}
		}
	})
}

func TestMultipartResponseIsAbortedOnShortRead(t *testing.T) {
	r := newRig(t, nil)
	d := r.pushBlob("a", content("x", 5<<20))
	r.store.Store = shortStore{r.store.Store}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, r.url+"/v2/a/blobs/"+d, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Range", "bytes=0-9,4000000-4000009")
	res, err := r.client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	if n, err := io.Copy(io.Discard, res.Body); err == nil {
		t.Errorf("%d bytes came as a whole answer", n)
	}
}

func TestMultipleRangesFailWhenStoreIsUnavailable(t *testing.T) {
	r := newRig(t, nil)
	d := r.pushBlob("a", content("x", 100))
	away := error(blobs.ErrUnavailable)
	r.store.fail.Store(&away)
	r.wantError(r.do("GET", "/v2/a/blobs/"+d, nil, "Range", "bytes=0-9,20-29"), http.StatusServiceUnavailable, "UNAVAILABLE")
}
