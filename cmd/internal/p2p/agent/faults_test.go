package agent

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

func TestLayersBeyondTheDownloadLimitWaitForTheirTurn(t *testing.T) {
	const layers = maxDownloads + 3
	f := newFixture(t, 1<<20)
	h := f.startHost(roomy)
	var group sync.WaitGroup
	for i := range layers {
		content := f.content[:len(f.content)-i]
		ticket, _ := f.api.Ticket(h.ID(), grant.Layer{Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(content)), Size: int64(len(content))})
		group.Go(func() {
			if status, body, err := h.get(ticket); err != nil || !bytes.Equal(body, content) {
				t.Errorf("layer %d: got status %d and %d bytes: %v", i, status, len(body), err)
			}
		})
	}
	f.await("all requests", func() bool { return h.cache.Figures().Filled == layers })
	f.awaitBytes(h, maxDownloads*f.layer.Size/2)
	if got := h.Status().Downloads; got != maxDownloads {
		t.Errorf("got %d downloads, want %d", got, maxDownloads)
	}
	close(f.secondHalf)
	group.Wait()
}

// While agents.enabled is rolled out, a load balancer sends some requests to nodes that respond with a plain 404.
func TestANodeWithoutTheAPIDoesNotEndADownload(t *testing.T) {
	f := newFixture(t, 1<<20)
	close(f.secondHalf)
	var requests atomic.Int64
	balancer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == grant.StripePath && requests.Add(1) <= grant.Stripes {
			http.NotFound(w, r)
			return
		}
		f.api.ServeHTTP(w, r)
	}))
	t.Cleanup(balancer.Close)
	f.url = balancer.URL
	f.pull(f.startHost(0))()
}

func TestADeletedLayerIsNotRetried(t *testing.T) {
	f := newFixture(t, 1<<20)
	var opened atomic.Int64
	f.open = func(context.Context, string, int64) (io.ReadCloser, error) {
		opened.Add(1)
		return nil, blobs.ErrNotFound
	}
	h := f.startHost(0)
	if status, body, _ := h.get(f.ticket(h)); status != http.StatusServiceUnavailable || opened.Load() > grant.Stripes {
		t.Errorf("got status %d after %d requests: %s", status, opened.Load(), body)
	}
}

// Only a node that serves a whole layer itself marks it as lost, so that the next push repairs it.
func TestACorruptLayerIsNoLongerRedirected(t *testing.T) {
	f := newFixture(t, 1<<20)
	f.open = func(context.Context, string, int64) (io.ReadCloser, error) {
		return io.NopCloser(readerFunc(func([]byte) (int, error) { return 0, blobs.ErrCorrupt })), nil
	}
	h := f.startHost(0)
	pull := httptest.NewRequest(http.MethodGet, "/", nil)
	pull.Header.Set(grant.RedirectHeader, h.ID()+"@"+strings.TrimPrefix(h.local, "http://"))
	if f.api.Redirect(pull, f.layer.Digest, f.layer.Size) == "" {
		t.Fatal("the first pull is not redirected")
	}
	_, _, _ = get(&http.Client{Transport: roundTripper{h.Client().Do}}, f.url+grant.StripePath+"?first=0", f.ticket(h))
	if f.api.Redirect(pull, f.layer.Digest, f.layer.Size) != "" || f.api.Redirect(pull, "sha256:other", f.layer.Size) == "" {
		t.Error("want redirects for other layers only")
	}
}

func TestAnInterruptedLayerIsResumedFromTheCache(t *testing.T) {
	f := newFixture(t, 16<<20) // the cache resumes no smaller layers
	f.layer.Digest = fmt.Sprintf("sha512:%x", sha512.Sum512(f.content))
	var repaired atomic.Bool
	f.open = func(_ context.Context, _ string, offset int64) (io.ReadCloser, error) {
		if repaired.Load() {
			return io.NopCloser(bytes.NewReader(f.content[offset:])), nil
		}
		if offset > 0 {
			<-f.secondHalf
			return nil, blobs.ErrNotFound
		}
		return io.NopCloser(bytes.NewReader(f.content[:1<<20])), nil
	}
	h := f.startHost(roomy)
	var first sync.WaitGroup
	first.Go(func() {
		if _, body, err := h.get(f.ticket(h)); !errors.Is(err, io.ErrUnexpectedEOF) { // containerd resumes after this error
			t.Errorf("got %d bytes: %v", len(body), err)
		}
	})
	f.awaitBytes(h, 1<<20)
	close(f.secondHalf)
	first.Wait()
	f.awaitIdle(h)
	repaired.Store(true)
	f.pull(h)()
	f.awaitIdle(h)
	if got := h.Status().FromRegistry; got >= f.layer.Size+1<<20 {
		t.Errorf("downloaded %d bytes, want the first MiB only once", got)
	}
}

func TestALayerIsServedIfItsCacheFileIsLost(t *testing.T) {
	f := newFixture(t, 2<<20)
	close(f.secondHalf)
	holder, child := f.startHost(roomy), f.startHost(roomy)
	f.pull(holder)()
	f.awaitIdle(holder)
	if err := os.RemoveAll(holder.cfg.Cache.Dir); err != nil {
		t.Fatal(err)
	}
	f.pull(child)()
	f.pull(holder)()
}
