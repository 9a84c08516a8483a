package storage

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/seal"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// legacyCluster is a cluster without Raft whose directory is shared with an earlier registry. It runs on synctest's
// clock.
type legacyCluster struct {
	*meta.Solo
	t      *testing.T
	root   string
	own    *fs.Store
	faulty *blobstest.Faulty
	nodes  []*legacyNode
	// beforePropose, if set, can reject each command before it is applied. Set it only while no job runs.
	beforePropose func(*metav1.Command) error
	// markErr is returned by Raise, in place of an ownership marker.
	markErr error
}

// legacyNode holds one node's legacy stores and registry handler, connected as in the program.
type legacyNode struct {
	batch *seal.Batch
	*adopted.Stores
	name    string
	handler *oci.Handler
	service clusterv1.AdoptedServiceServer
	grpc.ClientConnInterface
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func withLegacyCluster(t *testing.T, test func(*testing.T, *legacyCluster, *legacyNode)) {
	synctest.Test(t, func(t *testing.T) {
		state, err := kv.OpenMemory()
		must(t, err)
		w := &legacyCluster{t: t, root: t.TempDir()}
		w.Solo, err = meta.NewSolo(state, func() int64 { return time.Now().UnixNano() })
		must(t, err)
		w.own, err = fs.Open(t.Context(), fs.Config{Root: w.root})
		must(t, err)
		w.faulty = blobstest.NewFaulty(w.own)
		t.Cleanup(func() { must(t, errors.Join(w.own.Close(), w.Close(), state.Close())) })
		test(t, w, w.addNode("a", "[{name: old}]", true))
	})
}

func (w *legacyCluster) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if w.beforePropose != nil {
		if err := w.beforePropose(c); err != nil {
			return nil, err
		}
	}
	return w.Solo.Propose(ctx, c)
}

func (w *legacyCluster) Raise(context.Context, uint64) error { return w.markErr }

func (w *legacyCluster) mustPropose(c *metav1.Command) {
	w.t.Helper()
	_, err := w.Solo.Propose(w.t.Context(), c)
	must(w.t, err)
}

type nopStoreWatcher struct{ *blobstest.Watch }

func (nopStoreWatcher) Observe(blobs.Call) {}

type allowAll struct{}

func (allowAll) Allows(policy.Identity, policy.Access) bool { return true }
func (allowAll) Authorize(*http.Request, ...policy.Access) (policy.Identity, error) {
	return policy.Identity{}, nil
}

// addNode adds a node with the given stores setting. If links is true, the node can migrate layers with hard links.
func (w *legacyCluster) addNode(name, stores string, links bool) *legacyNode {
	w.t.Helper()
	c, err := config.Parse("config.yml", fmt.Appendf(nil, "version: 0.1\nstorage: {filesystem: {rootdirectory: %q}}\nstores: %s\n", w.root, stores), config.Host{Name: name})
	must(w.t, err)
	own := OwnDriver{}
	if links {
		own.Directory = w.own
	}
	opened, err := OpenLegacyStores(w.t.Context(), c.Stores, own, func(string) StoreWatcher { return nopStoreWatcher{new(blobstest.Watch)} })
	must(w.t, err)
	n := &legacyNode{name: name}
	n.batch = seal.NewBatch(w)
	n.Stores = adopted.New(adopted.Config{
		Attempts: n.batch.Begin,
		Ledger:   w, Stores: opened.Stores, Own: w.faulty, OwnName: config.OwnStore, Node: name, Log: slog.New(slog.DiscardHandler),
		Admit: func(context.Context) error { return nil },
		Peers: func(context.Context) (peers []adopted.Peer) {
			for _, other := range w.nodes {
				if other != n {
					peers = append(peers, adopted.Peer{Name: other.name, Conn: other})
				}
			}
			return peers
		},
	})
	n.Serve(n)
	n.handler, err = oci.New(oci.Config{Ledger: w, Store: w.own, StoreName: config.OwnStore, Adopted: n.Stores, Access: allowAll{}, Delete: true})
	must(w.t, err)
	w.nodes = append(w.nodes, n)
	return n
}

// replaceNodes removes all nodes and adds a new one.
func (w *legacyCluster) replaceNodes(stores string, links bool) *legacyNode {
	w.nodes = nil
	return w.addNode("a", stores, links)
}

func storesSetting(root string) string {
	return fmt.Sprintf("[{name: old, filesystem: {rootdirectory: %q}}]", root)
}

func (n *legacyNode) RegisterService(_ *grpc.ServiceDesc, service any) {
	n.service = service.(clusterv1.AdoptedServiceServer)
}

func (n *legacyNode) Invoke(ctx context.Context, _ string, req, reply any, _ ...grpc.CallOption) error {
	seen, err := n.service.LookAtAdopted(ctx, req.(*clusterv1.LookAtAdoptedRequest))
	proto.Merge(reply.(proto.Message), seen)
	return err
}

func digestOf(content string) meta.Digest {
	sum := sha256.Sum256([]byte(content))
	d, _ := meta.PackDigest(meta.SHA256, sum[:])
	return d
}

func keyOf(content string) string {
	name := strings.TrimPrefix(digestOf(content).String(), "sha256:")
	return blobs.OldFolder + "blobs/sha256/" + name[:2] + "/" + name + "/data"
}

func (w *legacyCluster) write(root, key, content string) {
	w.t.Helper()
	path := filepath.Join(root, key)
	must(w.t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(w.t, os.WriteFile(path, []byte(content), 0o644))
}

func (w *legacyCluster) remove(layer string) {
	must(w.t, os.Remove(filepath.Join(w.root, keyOf(layer))))
}

func (w *legacyCluster) oldHas(layer string) bool {
	content, _ := os.ReadFile(filepath.Join(w.root, keyOf(layer)))
	return string(content) == layer
}

// adopt writes an image for each layer into the earlier registry, and imports them in place.
func (w *legacyCluster) adopt(layers ...string) {
	w.t.Helper()
	w.write(w.root, blobs.OldFolder+"repositories/app/_layers/link", "a link")
	for _, layer := range layers {
		w.write(w.root, keyOf(layer), layer)
	}
	w.importLayers(layers...)
}

// importLayers imports layers that are already in the store. Each call creates new images.
func (w *legacyCluster) importLayers(layers ...string) {
	w.t.Helper()
	must(w.t, w.nodes[0].Adopt(w.t.Context(), nil, "old"))
	for _, layer := range layers {
		d, body := digestOf(layer).Bytes(), rand.Text()
		_, err := w.Solo.Propose(w.t.Context(), &metav1.Command{Kind: &metav1.Command_AdoptContent{AdoptContent: &metav1.AdoptContent{
			Store: "old", Repository: "app", Manifests: []*metav1.AdoptManifest{image(body, layer, &metav1.AdoptBlob{Digest: d, Key: keyOf(layer), Size: int64(len(layer))})},
		}}})
		if meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN { // expected for a layer that remains lost
			must(w.t, err)
		}
	}
}

func image(salt, layer string, blob *metav1.AdoptBlob) *metav1.AdoptManifest {
	const mediaType = "application/vnd.oci.image.manifest.v1+json"
	body := fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,"config":{"mediaType":"a/b","digest":%q,"size":%d},"layers":[],"salt":%q}`,
		mediaType, digestOf(layer), len(layer), salt)
	return &metav1.AdoptManifest{
		Digest: digestOf(body).Bytes(), Body: []byte(body), Blobs: []*metav1.AdoptBlob{blob},
		Facts: &metav1.Manifest{MediaType: mediaType, Size: int64(len(body)), ArtifactType: "a/b", Blobs: [][]byte{blob.GetDigest()}},
	}
}

// deleteImages deletes the images that reference a layer.
func (w *legacyCluster) deleteImages(layer string) {
	w.t.Helper()
	var users []meta.Digest
	w.view(func(v *meta.View) (err error) { users, err = v.Users("app", digestOf(layer), 10); return err })
	for _, d := range users {
		w.mustPropose(&metav1.Command{Kind: &metav1.Command_DeleteManifest{DeleteManifest: &metav1.DeleteManifest{Repository: "app", Digest: d.Bytes()}}})
	}
}

func (w *legacyCluster) view(fn func(*meta.View) error) {
	w.t.Helper()
	must(w.t, w.View(w.t.Context(), meta.Read{}, fn))
}

// checkCounts checks the numbers of served, unverified, lost and migrated layers, and of unused objects.
func (w *legacyCluster) checkCounts(want string) {
	w.t.Helper()
	w.view(func(v *meta.View) error {
		s, err := v.AdoptedStore("old")
		got := fmt.Sprintf("served %d unverified %d lost %d settled %d unused %d",
			s.GetServed().GetBlobs(), s.GetUnverified().GetBlobs(), s.GetFaulty().GetBlobs(), s.GetSettled().GetBlobs(), s.GetUnused().GetBlobs())
		if got != want {
			w.t.Errorf("got %s, expected %s", got, want)
		}
		return err
	})
}

// checkResponses checks the status of a request for each layer, and the body of a successful GET.
func (w *legacyCluster) checkResponses(n *legacyNode, method string, status int, layers ...string) {
	w.t.Helper()
	for _, layer := range layers {
		got := httptest.NewRecorder()
		n.handler.ServeHTTP(got, httptest.NewRequest(method, "/v2/app/blobs/"+digestOf(layer).String(), nil))
		if got.Code != status || method == "GET" && status == 200 && got.Body.String() != layer {
			w.t.Errorf("%s of %.20q on %s: got %d %.200s, expected %d", method, layer, n.name, got.Code, got.Body, status)
		}
	}
}

func (w *legacyCluster) push(n *legacyNode, layer string) {
	w.t.Helper()
	must(w.t, n.handler.Pusher().Into("other", push.Caller{}).Blob(w.t.Context(), digestOf(layer), -1, strings.NewReader(layer)))
}

func (w *legacyCluster) decide(n *legacyNode, verdict metav1.StoreVerdict) {
	w.t.Helper()
	must(w.t, n.Decide(w.t.Context(), nil, "old", verdict))
}

// start runs a leader job until stop is called.
func (w *legacyCluster) start(job func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = job(ctx) })
	return func() { cancel(); running.Wait() }
}

func (w *legacyCluster) run(job func(context.Context) error, d time.Duration) {
	defer w.start(job)()
	time.Sleep(d)
}

func (w *legacyCluster) collector(n *legacyNode) *gc.Collector {
	c, err := gc.New(gc.Config{Ledger: w, Store: w.own, StoreName: config.OwnStore, Adopted: n.Stores, Mark: w, Schedule: "never",
		Now: func() time.Time { return time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC) }}) // makes all files old
	must(w.t, err)
	return c
}

// collect runs two garbage collection cycles, each after all grace periods and delays have passed.
func (w *legacyCluster) collect(n *legacyNode) {
	for range 2 {
		time.Sleep(26 * time.Hour)
		w.cycle(n)
	}
}

func (w *legacyCluster) cycle(n *legacyNode) {
	w.mustPropose(&metav1.Command{Kind: &metav1.Command_RequestCycle{RequestCycle: &metav1.RequestCycle{}}})
	w.run(w.collector(n).Run, 5*time.Second)
}

// verify returns the kinds of the differences that `gc verify` finds.
func (w *legacyCluster) verify(n *legacyNode, mark bool) (kinds string) {
	w.t.Helper()
	_, err := w.collector(n).Verify(w.t.Context(), gc.VerifyOptions{Folder: w.t.TempDir(), MarkLost: mark}, func(d gc.Difference) error {
		w.t.Logf("%+v", d)
		kinds += string(d.Kind) + " "
		return nil
	})
	must(w.t, err)
	return strings.TrimSpace(kinds)
}

func (w *legacyCluster) checkConsistent(n *legacyNode) {
	w.t.Helper()
	if kinds := w.verify(n, false); kinds != "" {
		w.t.Errorf("gc verify finds: %s", kinds)
	}
}

func (w *legacyCluster) ownObjects() (n int) {
	for range w.own.List(w.t.Context(), "", "") {
		n++
	}
	return n
}
