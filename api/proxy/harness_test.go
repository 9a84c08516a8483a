package proxy_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/api/proxy"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const fresh = 30 * time.Second

// testCluster is three nodes that share a ledger and a store. Its proxy hub/** has an in-memory upstream. It runs in a
// synctest bubble.
type testCluster struct {
	*testing.T
	rows  *kv.Store
	solo  *meta.Solo
	store *blobstest.Faulty
	up    *remotetest.Registry
	nodes []*node
	// trustedVEX is Config.TrustedVEX.
	trustedVEX []string
	// memory is shared by all nodes.
	memory budget.Budget
	// login returns the proxy's upstream credentials. It may be nil.
	login func(context.Context) (remote.Login, error)
	// transit is each node's cache.Config.Transit, and saveBytes its push.Config.SaveBytes.
	transit, saveBytes int64
	// writes counts proposals other than AddPulls. noQuorum simulates the loss of the quorum.
	writes   atomic.Int64
	noQuorum atomic.Bool
	// slowLeader makes the reads that may fall back to stale state do so, although there is a quorum.
	slowLeader atomic.Bool
	// rateLimited puts all clients over their rate limit.
	rateLimited atomic.Bool
	// reject, if set, can fail a proposal before it reaches the ledger.
	reject atomic.Pointer[func(*metav1.Command) error]
}

type node struct {
	w      *testCluster
	id     string
	cache  *cache.Cache
	proxy  *proxy.Proxy
	oci    *oci.Handler
	client *http.Client
	// dead is true if the node neither responds nor renews or releases locks.
	dead atomic.Bool
	ctx  context.Context
	stop func()
	runs sync.WaitGroup
}

func run(t *testing.T, test func(w *testCluster), changes ...func(*testCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { runInBubble(t, test, changes...) })
}

func runInBubble(t *testing.T, test func(w *testCluster), changes ...func(*testCluster)) {
	w := &testCluster{T: t, store: blobstest.NewFaulty(mem.New(1 << 20)), up: remotetest.New(remotetest.Options{}), transit: 1 << 30}
	for _, change := range changes {
		change(w)
	}
	var err error
	w.rows, err = kv.OpenMemory()
	w.must(err)
	w.openLedger()
	defer func() { w.must(errors.Join(w.solo.Close(), w.rows.Close())) }()
	for i := range 3 {
		w.nodes = append(w.nodes, w.start(fmt.Sprint("n", i), nil))
	}
	defer func() {
		for _, n := range w.nodes {
			n.stop()
		}
		synctest.Wait() // A handler can still hold a view after its client has returned.
	}()
	w.must(w.propose(&metav1.Command{Kind: &metav1.Command_PutRemote{PutRemote: &metav1.PutRemote{Remote: &metav1.Remote{Name: "hub", Url: remotetest.URL}}}}))
	w.must(w.setProxy(func(*metav1.Proxy) {}))
	test(w)
}

func (w *testCluster) openLedger() {
	var err error
	w.solo, err = meta.NewSolo(w.rows, func() int64 { return time.Now().UnixNano() })
	w.must(err)
}

func (w *testCluster) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *testCluster) start(id string, configured *metav1.Proxy) *node {
	n := &node{w: w, id: id}
	var err error
	n.cache, err = cache.New(cache.Config{
		Dir: filepath.Join(w.TempDir(), "cache"), Transit: w.transit, Peers: n,
		Find: func(context.Context, string) (blobs.Layer, error) { return blobs.Layer{}, blobs.ErrNotFound },
	})
	w.must(err)
	client, err := remote.New(remote.Config{URL: remotetest.URL, Transport: w.up.Transport(), Login: w.login})
	w.must(err)
	c := oci.Config{Ledger: n, Store: w.store, StoreName: "main", Access: headerAccess{}, Delete: true, SaveBytes: w.saveBytes, Memory: w.memory}
	n.proxy, err = proxy.New(proxy.Config{
		Ledger: n, Locks: n, Push: c.ForPush(), Cache: n.cache, Configured: configured, Memory: w.memory, TrustedVEX: w.trustedVEX,
		Source:   func(string) (blobs.Source, error) { return w.store, nil },
		Upstream: func(context.Context, string) (*remote.Client, error) { return client, nil },
	})
	w.must(err)
	c.Proxy, c.Limit = n.proxy, func(*http.Request, policy.Identity) error {
		if w.rateLimited.Load() {
			return overLimit{meta.Refuse(metav1.Kind_KIND_QUOTA, metav1.Noun_NOUN_UNSPECIFIED, "too many")}
		}
		return nil
	}
	c.Owned = func(context.Context) error { return nil }
	c.AgentRedirect = func(r *http.Request, _ string, _ int64) string { return r.Header.Get("Agent") }
	handler, err := oci.New(c)
	w.must(err)
	n.oci, n.client = handler, &http.Client{
		Transport:     remotetest.Transport(handler),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.ctx, n.stop = ctx, func() { cancel(); n.runs.Wait() }
	for _, part := range []func(context.Context) error{n.cache.Run, n.proxy.Run, handler.Run} {
		n.runs.Go(func() { _ = part(ctx) })
	}
	synctest.Wait()
	return n
}

type overLimit struct{ error }

func (overLimit) RetryAfter() string { return "1" }

func (n *node) kill() { n.dead.Store(true); n.stop() }

func (n *node) lead() { n.runs.Go(func() { _ = n.proxy.Lead(n.ctx) }) }

var errNoQuorum = meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum")

// View implements meta.Ledger.
func (n *node) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	alone := n.w.noQuorum.Load() && !read.Local
	if alone && !read.Content {
		return errNoQuorum
	}
	return n.w.solo.View(ctx, read, func(v *meta.View) error {
		if alone || read.Content && n.w.slowLeader.Load() {
			v.MarkStale()
		}
		return fn(v)
	})
}

// Propose implements meta.Ledger.
func (n *node) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if n.dead.Load() || n.w.noQuorum.Load() {
		return nil, errNoQuorum
	}
	if refuse := n.w.reject.Load(); refuse != nil {
		if err := (*refuse)(c); err != nil {
			return nil, err
		}
	}
	if c.GetAddPulls() == nil {
		n.w.writes.Add(1)
	}
	return n.w.solo.Propose(ctx, c)
}

// Lock implements proxy.Locks with the ledger's lock commands.
func (n *node) Lock(ctx context.Context, name string, ttl time.Duration) (context.Context, uint64, func() error, error) {
	granted, err := n.Propose(ctx, &metav1.Command{Kind: &metav1.Command_AcquireLock{AcquireLock: &metav1.AcquireLock{Name: name, Holder: n.id + "/x", Ttl: int64(ttl)}}})
	if err != nil {
		return nil, 0, nil, err
	}
	token := granted.GetLock().GetToken()
	held, end := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for {
			select {
			case <-held.Done():
				return
			case <-time.After(ttl / 3):
				n.Propose(held, &metav1.Command{Kind: &metav1.Command_RenewLock{RenewLock: &metav1.RenewLock{Name: name, Token: token, Ttl: int64(ttl)}}})
			}
		}
	})
	return held, token, func() error {
		end()
		renewing.Wait()
		_, err := n.Propose(context.WithoutCancel(ctx), &metav1.Command{Kind: &metav1.Command_ReleaseLock{ReleaseLock: &metav1.ReleaseLock{Name: name, Token: token}}})
		return err
	}, nil
}

// Nodes implements cache.Peers.
func (n *node) Nodes() (string, []string) { return n.id, nil }

// Ask implements cache.Peers.
func (n *node) Ask(ctx context.Context, id string, q cache.Question) ([]byte, error) {
	other := n.w.nodes[slices.IndexFunc(n.w.nodes, func(n *node) bool { return n.id == id })]
	if other.dead.Load() {
		return nil, errors.New("connection refused")
	}
	return other.cache.Answer(ctx, q)
}

// headerAccess leaves authorization to the ledger. The header As names the subject; without it, the caller is
// unrestricted.
type headerAccess struct{}

func (headerAccess) Authorize(r *http.Request, _ ...policy.Access) (policy.Identity, error) {
	return policy.Identity{Name: r.Header.Get("As"), Subject: r.Header.Get("As"), Method: r.Header.Get("By"), Image: r.Header.Get("Image")}, nil
}

func (headerAccess) Allows(_ policy.Identity, a policy.Access) bool { return a.Verb == policy.Pull }

func (w *testCluster) propose(c *metav1.Command) error {
	_, err := w.solo.Propose(w.Context(), c)
	return err
}

func (w *testCluster) view(fn func(*meta.View)) {
	w.must(w.solo.View(w.Context(), meta.Read{}, func(v *meta.View) error { fn(v); return nil }))
}

// setProxy modifies the proxy hub/**. If change sets another pattern, it creates or modifies that proxy instead.
func (w *testCluster) setProxy(change func(*metav1.Proxy)) error {
	p := &metav1.Proxy{Repositories: "hub/**", Remote: "hub", Allow: []string{"**"}, Fresh: int64(fresh)}
	change(p)
	set := &metav1.SetProxy{Proxy: p}
	w.view(func(v *meta.View) {
		all, _ := v.Proxies().All()
		for _, old := range all {
			if old.GetRepositories() == p.GetRepositories() {
				set.Proxy, set.Revision = proto.CloneOf(old), old.GetSet().GetIndex()
				change(set.Proxy)
			}
		}
	})
	return w.propose(&metav1.Command{Kind: &metav1.Command_SetProxy{SetProxy: set}})
}

func (w *testCluster) applyPolicy(p *metav1.Policy) {
	apply := &metav1.ApplyPolicy{Policy: p, Sections: []string{"rules", "protect"}, EndInitial: true}
	w.view(func(v *meta.View) { apply.Revision = v.Access().Rules().Policy().GetRevision() })
	w.must(w.propose(&metav1.Command{Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: apply}}))
}

// has reports whether hub/app has the manifest.
func (w *testCluster) has(d ocispec.Descriptor) (has bool) {
	digest, err := meta.ParseDigest(d.Digest.String())
	w.must(err)
	w.view(func(v *meta.View) { _, err := v.Manifest("hub/app", digest); has = err == nil })
	return has
}

func (w *testCluster) equal(item string, got, want any) {
	w.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.Errorf("%s: got %v, want %v", item, got, want)
	}
}

// randomLayer returns a layer that spans several cache blocks.
func randomLayer(seed byte) []byte {
	content := make([]byte, 1<<20+77)
	rand.NewChaCha8([32]byte{seed}).Read(content)
	return content
}

type response struct {
	*http.Response
	body []byte
	// truncated is true if the body is incomplete.
	truncated bool
}

func (a response) digest() string { return a.Header.Get("Docker-Content-Digest") }

// begin sends a request and returns as soon as the header has arrived. path is relative to /v2/.
func (n *node) begin(method, path string, body []byte, header ...string) *http.Response {
	req, err := http.NewRequestWithContext(n.w.Context(), method, "http://here/v2/"+path, bytes.NewReader(body))
	n.w.must(err)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := n.client.Do(req)
	n.w.must(err)
	return res
}

func finish(res *http.Response, first []byte) response {
	defer res.Body.Close()
	rest, err := io.ReadAll(res.Body)
	a := response{Response: res, body: append(first, rest...)}
	length := res.Header.Get("Content-Length")
	a.truncated = err != nil || res.Request.Method != http.MethodHead && length != "" && length != fmt.Sprint(len(a.body))
	return a
}

func (n *node) do(method, path string, header ...string) response {
	return finish(n.begin(method, path, nil, header...), nil) //nolint:bodyclose // finish does
}

// want fails the test unless the response is complete and has the status.
func (n *node) want(status int, method, path string, header ...string) response {
	n.w.Helper()
	a := n.do(method, path, header...)
	if a.StatusCode != status || a.truncated {
		n.w.Errorf("%s %s on %s: got %d (cut: %v) %.200q, want %d", method, path, n.id, a.StatusCode, a.truncated, a.body, status)
	}
	return a
}

func (n *node) get(path string, header ...string) response {
	n.w.Helper()
	return n.want(http.StatusOK, http.MethodGet, path, header...)
}

func blobPath(repository string, d ocispec.Descriptor) string {
	return repository + "/blobs/" + d.Digest.String()
}

func manifestPath(d ocispec.Descriptor) string { return "hub/app/manifests/" + d.Digest.String() }

// pull pulls and verifies a whole image from hub/app, and waits until it is stored.
func (n *node) pull(reference string, image remotetest.Image) {
	n.w.Helper()
	if a := n.get("hub/app/manifests/" + reference); !bytes.Equal(a.body, image.Body) {
		n.w.Errorf("%s: got the manifest %s, want %s", reference, a.digest(), image.Digest)
	}
	for _, d := range append([]ocispec.Descriptor{image.Config}, image.Layers...) {
		n.layer("hub/app", d)
	}
	synctest.Wait()
}

func (n *node) layer(repository string, d ocispec.Descriptor) {
	n.w.Helper()
	if a := n.get(blobPath(repository, d)); d.Digest.Algorithm().FromBytes(a.body) != d.Digest {
		n.w.Errorf("layer %s on %s: got other bytes, %d of them", d.Digest, n.id, len(a.body))
	}
}

func (a response) isStale() bool {
	return strings.Contains(a.Header.Get("Warning"), "Response is Stale: ")
}

// concurrently calls fn the given number of times for each node, all in parallel.
func (w *testCluster) concurrently(times int, fn func(*node)) {
	var group sync.WaitGroup
	for i := range times * len(w.nodes) {
		group.Go(func() { fn(w.nodes[i%len(w.nodes)]) })
	}
	group.Wait()
	synctest.Wait()
}
