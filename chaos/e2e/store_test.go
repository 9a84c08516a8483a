package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// outage is a cluster whose store fails.
type outage struct {
	t      *testing.T
	d      *harness.Cluster
	b      *harness.Bucket
	node   *harness.Node
	repo   string
	layer  []byte
	digest string
}

func newOutage(t *testing.T, extra string) *outage {
	t.Helper()
	o := &outage{t: t, b: harness.NewBucket(t), repo: "chaos/outage", layer: harness.RandomBytes("outage", 400_000)}
	o.d = harness.NewCluster(t, &storeWithSettings{o.b, extra}, harness.Options{})
	o.node, o.digest = o.d.Nodes[0], harness.DigestOf(o.layer)
	if err := harness.NewClient(o.d.URL()).PushBlob(t.Context(), o.repo, o.layer); err != nil {
		t.Fatal(err)
	}
	body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/outage", Config: new(harness.Describe(harness.MediaConfig, o.layer))}.Encode()
	if err := harness.NewClient(o.d.URL()).PutManifest(t.Context(), o.repo, "v1", harness.MediaManifest, body); err != nil {
		t.Fatal(err)
	}
	return o
}

// storeWithSettings is a store with additional settings.
type storeWithSettings struct {
	harness.Store
	extra string
}

func (s *storeWithSettings) YAML() string {
	return strings.TrimRight(s.Store.YAML(), "\n") + "\n" + s.extra
}

// get requests the layer from one node.
func (o *outage) get(n *harness.Node) (harness.Response, time.Duration, error) {
	began := time.Now()
	r := harness.NewClient(n.URL())
	defer r.HTTP.CloseIdleConnections()
	a, err := r.Do(o.t.Context(), http.MethodGet, "/v2/"+o.repo+"/blobs/"+o.digest, nil, nil)
	return a, harness.Stalls.Elapsed(began), err
}

// metadata verifies that reads and a tag push that do not need the store succeed on a node.
func (o *outage) metadata(n *harness.Node) {
	o.t.Helper()
	r := harness.NewClient(n.URL())
	defer r.HTTP.CloseIdleConnections()
	for _, path := range []string{"/manifests/v1", "/tags/list", "/blobs/" + o.digest} {
		method := http.MethodGet
		if strings.HasPrefix(path, "/blobs/") {
			method = http.MethodHead
		}
		began := time.Now()
		if _, err := r.Expect(o.t.Context(), http.StatusOK, method, "/v2/"+o.repo+path, http.Header{"Accept": {harness.MediaManifest}}, nil); err != nil {
			o.t.Error(err)
		}
		if took := harness.Stalls.Elapsed(began); took > 5*time.Second { // far above a busy machine's latency, far below the store's timeout
			o.t.Errorf("%s took %v without a store", path, took)
		}
	}
	body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/outage", Config: new(harness.Describe(harness.MediaConfig, o.layer)),
		Annotations: map[string]string{"at": time.Now().String()}}.Encode()
	if err := r.PutManifest(o.t.Context(), o.repo, "during", harness.MediaManifest, body); err != nil {
		o.t.Error(err)
	}
}

// expectBreakerOpens requests the layer concurrently until the node's circuit breaker opens. Every response must be a 503 with
// Retry-After.
func (o *outage) expectBreakerOpens(n *harness.Node, within time.Duration) {
	o.t.Helper()
	ctx, cancel := context.WithTimeout(o.t.Context(), within)
	defer cancel()
	var group sync.WaitGroup
	var open atomic.Bool
	for range 8 {
		group.Go(func() {
			for !open.Load() && ctx.Err() == nil {
				a, took, err := o.get(n)
				if err != nil || a.Status != http.StatusServiceUnavailable || a.Header.Get("Retry-After") == "" {
					o.t.Errorf("layer from an unavailable store: %d %v %v after %v", a.Status, a.Header, err, took)
					return
				}
				if v, err := n.Metric("pontoon_storage_breaker_open"); err == nil && v == 1 {
					open.Store(true)
				}
			}
		})
	}
	group.Wait()
	if !open.Load() && !o.t.Failed() {
		o.t.Errorf("%s: the breaker did not open within %v", n.Name, within)
	}
}

// expectFailFast verifies that an open circuit breaker fails fast. Most requests must be quick, because only one every three
// seconds probes the store.
func (o *outage) expectFailFast(n *harness.Node) {
	o.t.Helper()
	quick := 0
	for range 20 {
		a, took, err := o.get(n)
		if err != nil || a.Status != http.StatusServiceUnavailable {
			o.t.Errorf("open breaker: %d %v", a.Status, err)
		}
		if took < time.Second {
			quick++
		}
	}
	if quick < 17 {
		o.t.Errorf("%d of 20 requests failed fast", quick)
	}
	if v, err := n.Metric("pontoon_storage_refused_total"); err != nil || v < 1 {
		o.t.Errorf("pontoon_storage_refused_total is %v, %v", v, err)
	}
	harness.Eventually(o.t, 10*time.Second, "health to be 200 and to name the store", func() error { // health results are cached for a second
		health, err := harness.HTTPGet("http://"+n.DebugAddr+"/debug/health", 10*time.Second)
		if err == nil && (!strings.Contains(string(health), `"name": "store"`) || !strings.Contains(string(health), `"ok": false`)) {
			err = fmt.Errorf("it says %s", health)
		}
		return err
	})
}

// waitRecovered waits until a node serves the layer again.
func (o *outage) waitRecovered(n *harness.Node) {
	o.t.Helper()
	began := time.Now()
	harness.Eventually(o.t, 20*time.Second, n.Name+" to serve layers again", func() error {
		a, _, err := o.get(n)
		if err == nil && (a.Status != http.StatusOK || harness.DigestOf(a.Body) != o.digest) {
			err = fmt.Errorf("responded with %d", a.Status)
		}
		return err
	})
	o.t.Logf("%s served layers %v after the store was back", n.Name, time.Since(began).Round(time.Millisecond))
}

// TestStoreOutageFailsFastForLayersOnly verifies that when the store hangs or dies, layer requests fail quickly with
// 503, metadata requests keep working, and the nodes recover afterwards.
func TestStoreOutageFailsFastForLayersOnly(t *testing.T) {
	t.Parallel()
	o := newOutage(t, "    calltimeout: 3s")
	r := harness.NewClient(o.d.Nodes[1].URL())
	half := harness.RandomBytes("outage upload", 9<<20) // one full part and a remainder
	location, err := r.OpenUpload(t.Context(), o.repo)
	if err == nil {
		location, err = r.Patch(t.Context(), location, 0, half[:len(half)-1000])
	}
	if err != nil {
		t.Fatal(err)
	}
	ends := map[string]struct{ take, give func() }{
		"hangs": {o.b.Server.Pause, o.b.Server.Resume},
		"dies":  {o.b.Server.Kill, o.b.Restart},
	}
	for _, how := range []string{"hangs", "dies"} {
		t.Run("it "+how, func(t *testing.T) {
			o.t = t
			o.node.Proc.ResetPeakMemory()
			ends[how].take()
			o.expectBreakerOpens(o.node, time.Minute)
			o.expectFailFast(o.node)
			o.expectPushesRejected(o.node)
			for _, n := range o.d.Nodes {
				o.metadata(n)
			}
			// Retry in case an election is in progress. The store stays down meanwhile.
			harness.Eventually(t, 20*time.Second, "all nodes to be ready without a store", o.ready)
			if peak := o.node.Proc.PeakMemory(); peak > 500<<20 {
				t.Errorf("%d MiB were used without a store", peak>>20)
			}
			ends[how].give()
			o.waitRecovered(o.node)
			for _, n := range o.d.Nodes {
				o.waitRecovered(n)
			}
		})
	}
	o.t = t
	if _, err := r.Patch(t.Context(), location, len(half)-1000, half[len(half)-1000:]); err != nil {
		t.Errorf("an upload that was saved before: %v", err)
	}
	if err := r.CommitUpload(t.Context(), location, harness.DigestOf(half)); err != nil {
		t.Errorf("an upload that was saved before: %v", err)
	}
	if err := r.PullBlob(t.Context(), o.repo, harness.DigestOf(half)); err != nil {
		t.Error(err)
	}
	o.d.WaitConverged()
}

// expectPushesRejected pushes many large layers at once while the store is down. None may succeed or hang.
func (o *outage) expectPushesRejected(n *harness.Node) {
	o.t.Helper()
	content := harness.RandomBytes("refused", 12<<20)
	var group sync.WaitGroup
	for range 16 {
		group.Go(func() {
			r := harness.NewClient(n.URL())
			defer r.HTTP.CloseIdleConnections()
			if err := r.PushBlob(o.t.Context(), o.repo, content); err == nil {
				o.t.Error("a push was acknowledged while the store was unavailable")
			}
		})
	}
	group.Wait()
}

// ready returns nil if every node reports ready on the endpoint that the balancer checks.
func (o *outage) ready() error {
	var errs []error
	for _, n := range o.d.Nodes {
		_, err := harness.HTTPGet(n.URL()+"/readyz", 10*time.Second)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// TestSlowStoreIsStillUsed verifies that a slow store delays requests but neither fails them nor opens the circuit
// breaker.
func TestSlowStoreIsStillUsed(t *testing.T) {
	t.Parallel()
	b := harness.NewBucket(t)
	line := harness.NewLine(t, strings.TrimPrefix(b.Endpoint, "http://"), proxy.Mode{Down: proxy.Flow{Delay: 700 * time.Millisecond}})
	b.Endpoint = "http://" + line.Addr()
	d := harness.NewCluster(t, b, harness.Options{})
	var group sync.WaitGroup
	for n := range 12 {
		group.Go(func() {
			r, content := harness.NewClient(d.URL()), harness.RandomBytes(fmt.Sprint("slow", n), int64(100_000+n))
			if err := r.PushBlob(t.Context(), "chaos/slow", content); err != nil {
				t.Error(err)
			}
			if err := r.PullBlob(t.Context(), "chaos/slow", harness.DigestOf(content)); err != nil {
				t.Error(err)
			}
			r.HTTP.CloseIdleConnections()
		})
	}
	group.Wait()
	for _, n := range d.Nodes {
		if v, err := n.Metric("pontoon_storage_refused_total"); err == nil && v != 0 {
			t.Errorf("%s rejected %v calls to an available store", n.Name, v)
		}
	}
}

// flipBit changes one bit of a file. The store has a checksum for single-part layers, so the change is detectable.
func flipBit(file string) error {
	content, err := os.ReadFile(file)
	if err == nil {
		content[len(content)/2] ^= 1
		f, oerr := os.OpenFile(file, os.O_WRONLY, 0) // in place, to keep the S3 server's file attributes
		if oerr != nil {
			return oerr
		}
		_, err = f.WriteAt(content, 0)
		err = errors.Join(err, f.Close())
	}
	return err
}

// TestALostLayerIsHealedByTheNextPush deletes, truncates or corrupts a layer in the store, and verifies that the next
// push repairs it.
func TestALostLayerIsHealedByTheNextPush(t *testing.T) {
	t.Parallel()
	b := harness.NewBucket(t)
	d := harness.NewCluster(t, b, harness.Options{ExtraYAML: noAutomaticScrub})
	damage := map[string]func(string) error{
		"deleted":   os.Remove,
		"truncated": func(f string) error { return os.Truncate(f, 1000) },
		"emptied":   func(f string) error { return os.Truncate(f, 0) },
		"flipped":   flipBit,
	}
	i := 0
	for how, do := range damage {
		i++
		repo, other, content := fmt.Sprintf("chaos/lost%d", i), fmt.Sprintf("chaos/other%d", i), harness.RandomBytes("lost "+how, int64(70_000+i))
		digest := harness.DigestOf(content)
		t.Run(how, func(t *testing.T) {
			a, c := harness.NewClient(d.Nodes[0].URL()), harness.NewClient(d.Nodes[2].URL())
			if err := a.PushBlob(t.Context(), repo, content); err != nil {
				t.Fatal(err)
			}
			body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/lost", Config: new(harness.Describe(harness.MediaConfig, content))}.Encode()
			if err := a.PutManifest(t.Context(), repo, "v1", harness.MediaManifest, body); err != nil {
				t.Fatal(err)
			}
			if err := do(b.FileOfSize(t, len(content))); err != nil {
				t.Fatal(err)
			}
			if err := a.PullBlob(t.Context(), repo, digest); err == nil {
				t.Fatal("a damaged layer was served")
			}
			// Every node must now report the layer as missing, so that clients upload it again and cannot mount it.
			for _, n := range d.Nodes {
				// Corruption is detected after the last byte is sent, so the response may end before the loss is
				// recorded.
				harness.Eventually(t, 10*time.Second, n.Name+" to report the layer as missing", func() error {
					_, err := harness.NewClient(n.URL()).Expect(t.Context(), http.StatusNotFound, http.MethodHead, "/v2/"+repo+"/blobs/"+digest, nil, nil)
					return err
				})
			}
			if _, err := c.Expect(t.Context(), http.StatusAccepted, http.MethodPost, "/v2/"+other+"/blobs/uploads/?from="+repo+"&mount="+digest, nil, nil); err != nil {
				t.Error(err)
			}
			if err := c.PushBlob(t.Context(), other, content); err != nil {
				t.Fatal(err)
			}
			for _, n := range d.Nodes {
				for _, r := range []string{repo, other} {
					if err := harness.NewClient(n.URL()).PullBlob(t.Context(), r, digest); err != nil {
						t.Errorf("%s, %s: %v", n.Name, r, err)
					}
				}
			}
			if lost, err := d.Nodes[0].Metric("pontoon_blobs_lost_total"); err != nil || lost < 1 {
				t.Errorf("pontoon_blobs_lost_total is %v, %v", lost, err)
			}
		})
	}
	d.WaitConverged()
}

// TestUnusableStoreMarksNoLayerLost verifies that layers are not marked as lost when the store rejects the
// credentials, or when the bucket is replaced with an empty one.
func TestUnusableStoreMarksNoLayerLost(t *testing.T) {
	t.Parallel()
	o := newOutage(t, "")
	logs, program := filepath.Dir(o.b.Server.Log.Name()), o.b.Server.Cmd.Path
	right := slices.Clone(o.b.Server.Cmd.Args[1:])
	empty := t.TempDir()
	if err := os.Mkdir(filepath.Join(empty, o.b.Name), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, says string
		args       []string
	}{
		{"other credentials", "object store rejected the request", replaced(right, harness.SecretKey, "rotated-away")},
		{"an empty bucket", "", replaced(right, right[len(right)-1], empty)},
	} {
		o.b.Server.Kill()
		o.b.Server = harness.StartProcess(t, logs, "versitygw", nil, program, c.args...)
		asked := 0
		harness.Eventually(t, 30*time.Second, c.name+" to be reported in five responses", func() error {
			a, _, err := o.get(o.node)
			if err != nil || a.Status < 500 {
				t.Errorf("%s: responded with %d, %v", c.name, a.Status, err)
			}
			// While the S3 server is starting, the 503 has a different cause.
			if a.Status == http.StatusServiceUnavailable && strings.Contains(string(a.Body), c.says) && !strings.Contains(string(a.Body), `"message":"service unavailable"`) {
				asked++
			}
			if asked < 5 {
				return fmt.Errorf("last response %d %s, %d as wanted", a.Status, a.Body, asked)
			}
			return nil
		})
		o.metadata(o.node)
	}
	o.b.Server.Kill()
	o.b.Server = harness.StartProcess(t, logs, "versitygw", nil, program, right...)
	for _, n := range o.d.Nodes {
		o.waitRecovered(n)
		if lost, err := n.Metric("pontoon_blobs_lost_total"); err != nil || lost != 0 {
			t.Errorf("%s marked %v lost, %v", n.Name, lost, err)
		}
	}
}

func replaced(args []string, one, by string) []string {
	args = slices.Clone(args)
	for i, a := range args {
		if a == one {
			args[i] = by
		}
	}
	return args
}
