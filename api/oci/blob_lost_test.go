package oci

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/meta"
)

// truncatingStore truncates every object to size bytes while on is set.
type truncatingStore struct {
	blobs.Store
	size int64
	on   atomic.Bool
}

func (s *truncatingStore) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if !s.on.Load() {
		return s.Store.Open(ctx, key, offset, length)
	}
	if offset > s.size {
		return nil, fmt.Errorf("offset %d is outside its %d bytes", offset, s.size)
	}
	in, err := s.Store.Open(ctx, key, offset, length)
	if err != nil {
		return nil, err
	}
	short := io.MultiReader(io.LimitReader(in, min(length, s.size-offset)), &breakingReader{bytes.NewReader(nil), func() error { return io.ErrUnexpectedEOF }})
	return struct {
		io.Reader
		io.Closer
	}{short, in}, nil
}

func (s *truncatingStore) Stat(ctx context.Context, key string) (int64, error) {
	if !s.on.Load() {
		return s.Store.Stat(ctx, key)
	}
	return s.size, nil
}

// TestATruncatedBlobIsLost verifies that a blob that is shorter than its recorded size is marked as lost, whichever range
// was requested.
func TestATruncatedBlobIsLost(t *testing.T) {
	for name, get := range map[string]struct {
		size   int64
		ranged string
		status int // 0 means that the response is aborted.
	}{
		"some of it is there":         {1 << 19, "", 0},
		"nothing of it is there":      {0, "", 404},
		"its end is asked for":        {1 << 19, "bytes=-100", 404},
		"a range over what is there ": {1 << 19, "bytes=524280-524300", 0},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil)
			short := &truncatingStore{Store: r.store.Store, size: get.size}
			r.store.Store = short
			data := content("x", 1<<20)
			d := r.pushBlob("a", data)
			short.on.Store(true)
			header := []string{}
			if get.ranged != "" {
				header = append(header, "Range", get.ranged)
			}
			if get.status != 0 {
				r.wantError(r.do("GET", "/v2/a/blobs/"+d, nil, header...), get.status, "BLOB_UNKNOWN")
			} else {
				r.wantAborted("/v2/a/blobs/"+d, get.ranged)
			}
			r.waitNotFound("/v2/a/blobs/" + d)
			short.on.Store(false)
			r.want(r.do("POST", "/v2/b/blobs/uploads/?mount="+d+"&from=a", nil), 202) // A lost blob cannot be mounted.
			r.pushBlob("b", data)
			r.want(r.do("HEAD", "/v2/a/blobs/"+d, nil), 200) // The push has repaired the blob in all repositories.
			if p := r.want(r.do("GET", "/v2/a/blobs/"+d, nil), 200); !bytes.Equal(p.body, data) {
				t.Error("other bytes came back")
			}
		})
	}
}

// waitNotFound waits until HEAD responds with 404. A pull can end before the blob has been marked as lost.
func (r *rig) waitNotFound(path string) {
	r.t.Helper()
	for deadline := time.Now().Add(20 * time.Second); r.do("HEAD", path, nil).StatusCode != http.StatusNotFound; {
		if time.Now().After(deadline) {
			r.t.Fatalf("HEAD %s does not answer 404", path)
		}
	}
}

// wantAborted requests a blob and checks that the response is incomplete.
func (r *rig) wantAborted(path, ranged string) {
	r.t.Helper()
	req, err := http.NewRequestWithContext(r.t.Context(), http.MethodGet, r.url+path, nil)
	if err != nil {
		r.t.Fatal(err)
	}
	if ranged != "" {
		req.Header.Set("Range", ranged)
	}
	res, err := r.client.Do(req)
	if err != nil {
		return // aborted before the header
	}
	defer func() { _ = res.Body.Close() }()
	if n, err := io.Copy(io.Discard, res.Body); err == nil {
		r.t.Errorf("%d bytes came as a whole answer, status %d", n, res.StatusCode)
	}
}

// TestTransientStoreErrorDoesNotMarkBlobLost verifies that the blob is served again as soon as the store recovers.
func TestTransientStoreErrorDoesNotMarkBlobLost(t *testing.T) {
	for name, c := range map[string]struct {
		err    error
		status int
	}{
		"down":             {blobs.ErrUnavailable, 503},
		"refused":          {errors.Join(blobs.ErrRefused, blobs.ErrUnavailable), 503},
		"denied":           {errors.New("AccessDenied: wrong credentials"), 500},
		"a proxy's 404":    {fmt.Errorf("%w: a 404 that is not S3's", blobs.ErrUnavailable), 503},
		"cut on the way":   {io.ErrUnexpectedEOF, 500},
		"corrupted on way": {blobs.ErrCorrupt, 500},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil)
			d := r.pushBlob("a", content("x", 1000))
			r.store.fail.Store(&c.err)
			before := r.ledger.proposals.Load()
			p := r.want(r.do("GET", "/v2/a/blobs/"+d, nil), c.status)
			if c.status == 503 && p.Header.Get("Retry-After") == "" {
				t.Error("no Retry-After")
			}
			if n := r.ledger.proposals.Load() - before; n != 0 {
				t.Errorf("%d proposals", n)
			}
			r.want(r.do("HEAD", "/v2/a/blobs/"+d, nil), 200)
			r.store.fail.Store(nil)
			r.want(r.do("GET", "/v2/a/blobs/"+d, nil), 200)
		})
	}
}

// extendedStore reports one extra byte for every object, and fails all reads.
type extendedStore struct{ blobs.Store }

func (s extendedStore) Stat(ctx context.Context, key string) (int64, error) {
	size, err := s.Store.Stat(ctx, key)
	return size + 1, err
}

func (s extendedStore) Open(context.Context, string, int64, int64) (io.ReadCloser, error) {
	return nil, io.ErrUnexpectedEOF
}

func TestAFailedReadDoesNotMarkABlobWithExtraBytesLost(t *testing.T) {
	r := newRig(t, nil)
	d := r.pushBlob("a", content("x", 1000))
	r.store.Store = extendedStore{r.store.Store}
	r.want(r.do("GET", "/v2/a/blobs/"+d, nil), 500)
	r.want(r.do("HEAD", "/v2/a/blobs/"+d, nil), 200)
}

// TestCorruptLargeManifestIsNotServed verifies that a manifest stored as a blob is checked against its digest before any
// byte is sent.
func TestCorruptLargeManifestIsNotServed(t *testing.T) {
	for _, same := range []bool{true, false} {
		r := newRig(t, nil)
		s := &bitFlipStore{Store: r.store.Store, same: same}
		r.store.Store = s
		m := r.image("a", map[string]any{"annotations": map[string]string{"x": strings.Repeat("y", meta.MaxInlineBody)}})
		d := r.putManifest("a", "big", m)
		s.on.Store(true)
		for _, ref := range []string{"big", d} {
			want := http.StatusServiceUnavailable // Corruption in transit may be temporary.
			if same {
				want = http.StatusNotFound // marked as lost
			}
			r.want(r.do("GET", "/v2/a/manifests/"+ref, nil), want)
		}
		if same {
			continue
		}
		s.on.Store(false)
		r.want(r.do("GET", "/v2/a/manifests/"+d, nil), 200)
	}
}

// bitFlipStore simulates a store with checksums that returns corrupt data. If same is set, every read has the same wrong
// byte.
type bitFlipStore struct {
	blobs.Store
	same  bool
	on    atomic.Bool
	opens atomic.Int64
}

func (s *bitFlipStore) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	in, err := s.Store.Open(ctx, key, offset, length)
	if err != nil || !s.on.Load() {
		return in, err
	}
	defer func() { _ = in.Close() }()
	data, err := io.ReadAll(in)
	if err != nil {
		return nil, err
	}
	at := len(data) / 2
	if n := int(s.opens.Add(1)); !s.same {
		at = n % len(data)
	}
	data[at] ^= 1
	return io.NopCloser(&breakingReader{bytes.NewReader(data), func() error { return blobs.ErrCorrupt }}), nil
}

// TestCorruptBlobResponseIsNeverComplete verifies that a checksum failure never yields a complete response, and that the
// blob is marked as lost only if it is corrupt at rest.
func TestCorruptBlobResponseIsNeverComplete(t *testing.T) {
	for _, size := range []int{1, 20, 128 << 10, 128<<10 + 1, 1 << 20} {
		for _, same := range []bool{true, false} {
			t.Run(fmt.Sprintf("%d bytes, the same each time: %v", size, same), func(t *testing.T) {
				if size == 1 && !same {
					return // A single byte cannot be corrupted in different places.
				}
				r := newRig(t, nil)
				wrong := &bitFlipStore{Store: r.store.Store, same: same}
				r.store.Store = wrong
				data := content("x", size)
				d := r.pushBlob("a", data)
				wrong.on.Store(true)
				req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, r.url+"/v2/a/blobs/"+d, nil)
				if err != nil {
					t.Fatal(err)
				}
				res, err := r.client.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				got, err := io.ReadAll(res.Body)
				_ = res.Body.Close()
				if res.StatusCode == http.StatusOK && (err == nil || len(got) == len(data)) {
					t.Errorf("%d wrong bytes of %d came, %v", len(got), len(data), err)
				}
				if same {
					r.waitNotFound("/v2/a/blobs/" + d)
					return
				}
				if small := size <= 128<<10; small && (res.StatusCode != http.StatusServiceUnavailable || res.Header.Get("Retry-After") == "") {
					t.Errorf("answered %d, Retry-After %q", res.StatusCode, res.Header.Get("Retry-After"))
				}
				for deadline := time.Now().Add(20 * time.Second); wrong.opens.Load() < 3; { // one read for the response, and two verification reads that differ
					if r.want(r.do("HEAD", "/v2/a/blobs/"+d, nil), 200); time.Now().After(deadline) {
						t.Fatalf("it was read %d times", wrong.opens.Load())
					}
				}
				wrong.on.Store(false)
				r.want(r.do("HEAD", "/v2/a/blobs/"+d, nil), 200)
				if p := r.want(r.do("GET", "/v2/a/blobs/"+d, nil), 200); !bytes.Equal(p.body, data) {
					t.Error("other bytes came back")
				}
			})
		}
	}
}

func TestAPushReplacesAnUnreadableBlob(t *testing.T) {
	var denied atomic.Bool
	r := newRig(t, func(c *Config) {
		c.Owned = func(context.Context) error {
			if denied.Load() {
				return errors.New("access denied")
			}
			return nil
		}
	})
	store := blobstest.NewFaulty(r.store.Store)
	r.store.Store = store
	data := content("x", 1000)
	d := r.pushBlob("old", data)
	path := "/v2/old/blobs/" + d
	store.Set(blobstest.Fault{Action: "open", Before: errors.New("the encryption key does not exist")})
	denied.Store(true)
	r.do("GET", path, nil)
	r.want(r.do("HEAD", path, nil), 200)

	denied.Store(false)
	r.do("GET", path, nil)
	r.want(r.do("HEAD", path, nil), 404)
	r.want(r.do("POST", "/v2/new/blobs/uploads/?from=old&mount="+d, nil), 202)
	store.Set()
	r.want(r.do("GET", path, nil), 200) // It was not marked as lost.

	for object := range store.List(t.Context(), "", "") {
		if err := store.Delete(t.Context(), object.Key); err != nil {
			t.Fatal(err)
		}
	}
	r.pushBlob("new", data)
	r.want(r.do("HEAD", path, nil), 200)
	r.want(r.do("GET", path, nil), 200)
}

// badSectorStore fails in the middle of every read.
type badSectorStore struct {
	blobs.Store
	sendfile bool
}

func (s badSectorStore) Open(_ context.Context, _ string, _, length int64) (io.ReadCloser, error) {
	in := io.NopCloser(io.MultiReader(bytes.NewReader(make([]byte, length/2)), iotest.ErrReader(syscall.EIO)))
	if s.sendfile {
		return sendfileStream{in}, nil
	}
	return in, nil
}

// sendfileStream reports read errors as a TCP connection does.
type sendfileStream struct{ io.ReadCloser }

func (s sendfileStream) SendFile(w io.Writer, n int64) (int64, error) {
	sent, err := io.CopyN(w, s.ReadCloser, n)
	if err != nil {
		err = &net.OpError{Op: "readfrom", Err: err}
	}
	return sent, err
}

func TestAReadErrorInTheMiddleOfAPullIsRecorded(t *testing.T) {
	for _, sendfile := range []bool{false, true} {
		r := newRig(t, func(c *Config) { c.Owned = func(context.Context) error { return nil } })
		path := "/v2/app/blobs/" + r.pushBlob("app", content("x", 2<<20))
		r.store.Store = badSectorStore{r.store.Store, sendfile}
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, r.url+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		res, err := r.client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, res.Body); err == nil {
			t.Error("the response is complete")
		}
		_ = res.Body.Close()
		r.want(r.do("HEAD", path, nil), 404)
	}
}
