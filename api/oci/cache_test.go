package oci

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// withCache starts a registry with a layer cache that is ready for use. It also returns the cache directory.
func withCache(t *testing.T) (*rig, string) {
	t.Helper()
	dir, read, once := t.TempDir(), make(chan struct{}), new(sync.Once)
	c, err := cache.New(cache.Config{Dir: dir, Size: 64 << 20, Disk: func(verb string) error {
		if verb == "space" { // The cache checks for space after it has scanned its directory.
			once.Do(func() { close(read) })
		}
		return nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = c.Run(t.Context()) })
	t.Cleanup(running.Wait)
	<-read
	return newRigOn(t, mem.New(1<<18), func(config *Config) { config.Cache = c }), dir
}

func TestCachedLayerSkipsStoreButIsAuthorized(t *testing.T) {
	r, dir := withCache(t)
	data := content("x", 700_000)
	path := "/v2/a/blobs/" + r.pushBlob("a", data)
	pull := func() {
		t.Helper()
		if p := r.want(r.do("GET", path, nil), 200); !bytes.Equal(p.body, data) {
			t.Error("other bytes came back")
		}
	}
	pull()
	calls := r.store.calls.Load()
	pull()
	if p := r.want(r.do("GET", path, nil, "Range", "bytes=100-600000"), 206); !bytes.Equal(p.body, data[100:600001]) {
		t.Error("other bytes came back for a range")
	}
	p := r.want(r.do("GET", path, nil, "Range", "bytes=500000-500099,10-99"), 206)
	if !bytes.Contains(p.body, data[500000:500100]) || !bytes.Contains(p.body, data[10:100]) {
		t.Error("other bytes came back for two ranges")
	}
	if more := r.store.calls.Load() - calls; more > 0 {
		t.Errorf("the store had %d calls", more)
	}

	r.want(r.do("GET", "/v2/b/blobs/"+sha(data), nil), 404)
	r.access.reject = func(policy.Access) error {
		return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_UNSPECIFIED, "no")
	}
	r.want(r.do("GET", path, nil), 403)
	r.access.reject = nil

	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	if err := os.Truncate(files[0], 300_000); err != nil {
		t.Fatal(err)
	}
	pull()
	pull()
	r.want(r.do("DELETE", path, nil), 202)
	r.want(r.do("GET", path, nil), 404)
}

// corruptingStore keeps no checksums. On demand, its objects are missing or have a wrong first byte.
type corruptingStore struct {
	blobs.Store
	missing bool
	on      atomic.Bool
}

func (s *corruptingStore) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	switch {
	case !s.on.Load() || !s.missing && offset > 0:
		return s.Store.Open(ctx, key, offset, length)
	case s.missing:
		return nil, blobs.ErrNotFound
	}
	in, err := s.Store.Open(ctx, key, 1, length-1)
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader([]byte{0}), in), in}, err
}

func TestLostLayerIsDetectedAndRepairedThroughCache(t *testing.T) {
	for name, missing := range map[string]bool{"missing": true, "a wrong byte": false} {
		t.Run(name, func(t *testing.T) {
			r, _ := withCache(t)
			store := &corruptingStore{Store: r.store.Store, missing: missing}
			r.store.Store = store
			data := append([]byte{1}, content("x", 700_000)...)
			path := "/v2/a/blobs/" + r.pushBlob("a", data)
			store.on.Store(true)
			if res, err := r.client.Get(r.url + path); err == nil {
				if _, err := io.Copy(io.Discard, res.Body); err == nil && res.StatusCode != http.StatusNotFound {
					t.Errorf("a whole answer came, with status %d", res.StatusCode)
				}
				res.Body.Close()
			}
			r.waitNotFound(path)
			store.on.Store(false)
			r.pushBlob("b", data)
			if p := r.want(r.do("GET", path, nil), 200); !bytes.Equal(p.body, data) {
				t.Error("other bytes came back")
			}
		})
	}
}
