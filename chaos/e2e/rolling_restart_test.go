package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// rollingClients is the number of writers, and of readers, during a rolling restart.
const rollingClients = 16

// TestRollingRestartFailsNoRequest restarts each node in turn, as an upgrade does, while clients push and pull through
// the balancer without retries. Half of them reuse connections. No request may fail. One upload outlasts
// http.draintimeout and must resume on another node.
func TestRollingRestartFailsNoRequest(t *testing.T) {
	t.Parallel()
	rounds := 1
	if harness.Long {
		rounds = 5
	}
	d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{DrainDelay: "5s", DrainTimeout: "4s"})
	const repo = "chaos/rolling"
	layer := harness.RandomBytes("rolling", 300_000)
	if err := harness.NewClient(d.URL()).PushBlob(t.Context(), repo, layer); err != nil {
		t.Fatal(err)
	}
	fixed := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/rolling", Config: new(harness.Describe(harness.MediaConfig, layer))}.Encode()
	if err := harness.NewClient(d.URL()).PutManifest(t.Context(), repo, "fixed", harness.MediaManifest, fixed); err != nil {
		t.Fatal(err)
	}

	working, stop := context.WithCancel(t.Context())
	defer stop()
	var group sync.WaitGroup
	var done, failed atomic.Int64
	for n := range 2 * rollingClients {
		r := &rollingClient{id: n, repo: repo, layer: layer, fixed: harness.DigestOf(fixed), caller: &caller{addr: d.BalancerAddr, keep: n%2 == 0}}
		work := r.read
		if n < rollingClients {
			work = r.write
		}
		group.Go(func() {
			defer r.caller.close()
			for i := 0; working.Err() == nil; i++ {
				// Use t.Context rather than working, so that a request in progress completes.
				began := time.Now()
				if err := work(t.Context(), i); err != nil && !harness.Stalls.ExcusesError(t, began, err) {
					if failed.Add(1) <= 20 {
						t.Errorf("client %d, kept connections %v: %v", n, r.caller.keep, err)
					}
				}
				done.Add(1)
				harness.Sleep(working, harness.FullOrBrief(10*time.Millisecond, 150*time.Millisecond))
			}
		})
	}
	u := &upload{registry: harness.NewClient(d.URL()), repo: repo, content: harness.RandomBytes("long upload", 48<<20), hurry: working}
	group.Go(func() {
		if err := u.run(t.Context()); err != nil {
			t.Errorf("long upload: %v", err)
		}
	})

	for range rounds {
		d.RollingRestart(d.WaitBalanced)
	}
	stop()
	group.Wait()
	t.Logf("%d rounds of work, %d failed; the long upload was cut %d times", done.Load(), failed.Load(), u.cuts)
	if u.cuts == 0 {
		t.Error("no restart cut the long upload: it proves nothing")
	}
	if err := harness.NewClient(d.URL()).PullBlob(t.Context(), repo, harness.DigestOf(u.content)); err != nil {
		t.Errorf("the long upload: %v", err)
	}
	d.WaitConverged()
}

// rollingClient is one client of the rolling restart test.
type rollingClient struct {
	id     int
	repo   string
	layer  []byte
	fixed  string
	caller *caller
}

// write pushes a manifest with a unique tag and reads it back. Every fourth push includes a new layer.
func (r *rollingClient) write(ctx context.Context, i int) error {
	tag := fmt.Sprintf("r%02d-%05d", r.id, i)
	config := harness.Describe(harness.MediaConfig, r.layer)
	if i%4 == 0 {
		own := harness.RandomBytes(tag, 20_000)
		if err := r.caller.push(ctx, r.repo, own); err != nil {
			return err
		}
		config = harness.Describe(harness.MediaConfig, own)
	}
	body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/rolling", Config: &config, Annotations: map[string]string{"tag": tag}}.Encode()
	path := "/v2/" + r.repo + "/manifests/" + tag
	if _, err := r.caller.want(ctx, http.StatusCreated, http.MethodPut, path, http.Header{"Content-Type": {harness.MediaManifest}}, body); err != nil {
		return err
	}
	a, err := r.caller.want(ctx, http.StatusOK, http.MethodHead, path, http.Header{"Accept": {harness.MediaManifest}}, nil)
	if got := a.Header.Get("Docker-Content-Digest"); err == nil && got != harness.DigestOf(body) {
		err = fmt.Errorf("tag %s resolves to %q, pushed as %s", tag, got, harness.DigestOf(body))
	}
	return err
}

// read pulls the fixed image.
func (r *rollingClient) read(ctx context.Context, _ int) error {
	a, err := r.caller.want(ctx, http.StatusOK, http.MethodGet, "/v2/"+r.repo+"/manifests/fixed", http.Header{"Accept": {harness.MediaManifest}}, nil)
	if err != nil {
		return err
	}
	if got := harness.DigestOf(a.Body); got != r.fixed {
		return fmt.Errorf("tag fixed has the digest %s, want %s", got, r.fixed)
	}
	a, err = r.caller.want(ctx, http.StatusOK, http.MethodGet, "/v2/"+r.repo+"/blobs/"+harness.DigestOf(r.layer), nil, nil)
	if err == nil && harness.DigestOf(a.Body) != harness.DigestOf(r.layer) {
		err = fmt.Errorf("layer has the digest %s (%d bytes)", harness.DigestOf(a.Body), len(a.Body))
	}
	return err
}

// upload sends one blob slowly in a single PATCH. After each interruption, it queries the saved offset and resumes from
// there.
type upload struct {
	registry *harness.Client
	repo     string
	content  []byte
	hurry    context.Context // when it is done, the rest is sent at full speed
	cuts     int
}

func (u *upload) run(ctx context.Context) error {
	location, err := u.registry.OpenUpload(ctx, u.repo)
	if err != nil {
		return err
	}
	u.registry.HTTP.Timeout = 10 * time.Minute
	defer u.registry.HTTP.CloseIdleConnections()
	for offset := 0; offset < len(u.content) && u.cuts < 100; {
		rest := u.content[offset:]
		header := http.Header{"Content-Range": {fmt.Sprintf("%d-%d", offset, len(u.content)-1)}}
		_, err := u.registry.Do(ctx, http.MethodPatch, location, header, io.MultiReader(&slowReader{rest, u.hurry}))
		if err != nil {
			u.cuts++
		}
		now, err := u.registry.UploadOffset(ctx, location)
		if err != nil {
			return fmt.Errorf("after %d bytes and %d cuts: %w", offset, u.cuts, err)
		}
		if now < offset {
			return fmt.Errorf("%d bytes are saved, there were %d", now, offset)
		}
		offset = now
	}
	return u.registry.CommitUpload(ctx, location, harness.DigestOf(u.content))
}

// slowReader returns 32 KiB every 40 ms until hurry is done.
type slowReader struct {
	rest  []byte
	hurry context.Context
}

func (d *slowReader) Read(p []byte) (int, error) {
	if len(d.rest) == 0 {
		return 0, io.EOF
	}
	harness.Sleep(d.hurry, 40*time.Millisecond)
	n := copy(p, d.rest[:min(len(d.rest), 32<<10)])
	d.rest = d.rest[n:]
	return n, nil
}
