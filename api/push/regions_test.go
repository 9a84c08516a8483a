package push

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// regionRig is a rig with three filled stores, and a node in each region. Layers are copied only on request.
type regionRig struct {
	*rig
	nodes   []*regionNode
	fetches atomic.Int32
}

// regionNode is a region's store and node. It implements Regions.
type regionNode struct {
	*Repository
	r      *regionRig
	number int
	id     uint64
	driver *mem.Store
	store  *blobstest.Faulty
	down   atomic.Bool
}

var regionNames = []string{"eu", "us", "ap"}

// withRegions runs a test in simulated time. The store of "us" has parts of the given size, and the others of 8 bytes.
func withRegions(t *testing.T, name string, partSize int64, test func(r *regionRig, eu, us, ap *regionNode)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := &regionRig{rig: newRig(t)}
			for i, size := range []int64{8, partSize, 8} {
				n := &regionNode{r: r, number: i, driver: mem.New(size)}
				n.store = blobstest.NewFaulty(n.driver)
				n.change(metav1.RegionStoreStep_REGION_STORE_STEP_ADD)
				n.change(metav1.RegionStoreStep_REGION_STORE_STEP_SCAN)
				n.id = r.stores().Named(regionNames[i]).GetId()
				p, err := New(Config{Ledger: r.rig, Store: r.store, StoreName: "main", Regions: n})
				must(t, err)
				n.Repository = p.Into("team/app", r.into.caller)
				r.nodes = append(r.nodes, n)
			}
			test(r, r.nodes[0], r.nodes[1], r.nodes[2])
		})
	})
}

func (r *regionRig) stores() (s meta.RegionStores) {
	must(r.t, r.View(context.Background(), meta.Read{}, func(v *meta.View) error {
		s = v.RegionStores()
		return nil
	}))
	return s
}

func (n *regionNode) change(step metav1.RegionStoreStep) {
	change := &metav1.ChangeRegionStore{Region: regionNames[n.number], Step: step}
	_, err := n.r.Solo.Propose(n.r.t.Context(), &metav1.Command{Kind: &metav1.Command_ChangeRegionStore{ChangeRegionStore: change}})
	must(n.r.t, err)
}

func (n *regionNode) Usable(context.Context) (stores []RegionStore) {
	for _, o := range slices.Concat(n.r.nodes[n.number:], n.r.nodes[:n.number]) {
		if !o.down.Load() {
			stores = append(stores, RegionStore{Store: o.store, Region: regionNames[o.number], ID: o.id, Accepts: true})
		}
	}
	return stores
}

func (n *regionNode) holder(ctx context.Context, blob *metav1.Blob) blobs.Store {
	for _, s := range n.Usable(ctx) {
		if slices.Contains(blob.GetCopies(), s.ID) {
			return s.Store
		}
	}
	return nil
}

func (n *regionNode) Reachable(ctx context.Context, blob *metav1.Blob) bool {
	return n.holder(ctx, blob) != nil
}

func (n *regionNode) Fetch(ctx context.Context, region string, d meta.Digest, blob *metav1.Blob) error {
	n.r.fetches.Add(1)
	to := n.r.nodes[slices.Index(regionNames, region)]
	in, err := n.holder(ctx, blob).Open(ctx, blob.GetKey(), 0, -1)
	if err != nil {
		return err
	}
	defer in.Close()
	if err := to.driver.PutKey(ctx, blob.GetKey(), blob.GetSize(), in); err != nil {
		return err
	}
	note := &metav1.NoteRegionCopies{Store: to.id, Copied: []*metav1.ReplicaCopy{{Store: "main", Digest: d.Bytes(), Key: blob.GetKey()}}}
	_, err = n.r.Solo.Propose(ctx, &metav1.Command{Kind: &metav1.Command_NoteRegionCopies{NoteRegionCopies: note}})
	return err
}

func (n *regionNode) push(content string) error {
	return n.Blob(n.r.t.Context(), sumOf(content), int64(len(content)), strings.NewReader(content))
}

// pushAlone leaves a blob with one copy, because the other regions are down during its push.
func (n *regionNode) pushAlone(content string) {
	for _, o := range n.r.nodes {
		o.down.Store(o != n)
		defer o.down.Store(false)
	}
	n.r.wantUnavailable(maxCopyWait, func() error { return n.push(content) })
}

// putImage pushes a manifest whose only blob is its config. It returns the manifest.
func (n *regionNode) putImage(config string, padding int) (string, error) {
	body := fmt.Sprintf(`{"schemaVersion":2,"config":{"mediaType":"a/b","digest":%q,"size":%d},"layers":[]}%s`,
		sumOf(config).String(), len(config), strings.Repeat(" ", padding))
	_, err := n.Manifest(n.r.t.Context(), "", "application/vnd.oci.image.manifest.v1+json", []byte(body), []string{"v1"}, nil)
	return body, err
}

func (n *regionNode) open() string {
	id, _, err := n.Open(n.r.t.Context(), meta.SHA256)
	must(n.r.t, err)
	return id
}

func (n *regionNode) attempt(id string, length int64) (a *Attempt) {
	must(n.r.t, n.r.View(n.r.t.Context(), meta.Read{}, func(v *meta.View) error {
		u, err := n.Upload(v, id)
		must(n.r.t, err)
		a = n.Attempt(u, length)
		return nil
	}))
	a.Saves = true
	return a
}

func (n *regionNode) patch(id, chunk string) error {
	a := n.attempt(id, -1)
	return errors.Join(a.Receive(n.r.t.Context(), strings.NewReader(chunk)), a.Keep(n.r.t.Context()))
}

func (n *regionNode) finish(id, content string) error {
	a := n.attempt(id, -1)
	a.HashFor(sumOf(content))
	must(n.r.t, a.Receive(n.r.t.Context(), strings.NewReader(content[a.Offset():])))
	return a.Commit(n.r.t.Context(), sumOf(content))
}

// wantCopies checks the recorded copies of a blob and their bytes, and how many copies were made after a commit.
func (r *regionRig) wantCopies(content, regions string, fetches int32) {
	r.t.Helper()
	state, err := readCopies(r.t.Context(), r.rig, sumOf(content))
	must(r.t, err)
	var holders []string
	for _, s := range state.stores.Holders(state.blob) {
		holders = append(holders, s.GetRegion())
		in, err := r.nodes[slices.Index(regionNames, s.GetRegion())].driver.Open(r.t.Context(), state.blob.GetKey(), 0, -1)
		must(r.t, err)
		if got, err := io.ReadAll(in); err != nil || string(got) != content {
			r.t.Errorf("%s has %.40q, %v", s.GetRegion(), got, err)
		}
	}
	if got := strings.Join(holders, " "); got != regions || r.fetches.Load() != fetches {
		r.t.Errorf("copies in %q after %d fetches, expected %q after %d", got, r.fetches.Load(), regions, fetches)
	}
}

func (r *regionRig) wantUnavailable(after time.Duration, call func() error) {
	r.t.Helper()
	began := time.Now()
	if err := call(); meta.KindOf(err) != metav1.Kind_KIND_UNAVAILABLE || time.Since(began) != after {
		r.t.Fatalf("got %v after %v, expected KIND_UNAVAILABLE after %v", err, time.Since(began), after)
	}
}

// numbers returns a layer in which misplaced parts are noticed. It fills several pages of parts.
func numbers() (s string) {
	for i := range 400 {
		s += fmt.Sprint(i, ",")
	}
	return s
}

func TestSecondCopyIsWrittenDuringTheUpload(t *testing.T) {
	long := numbers()
	for _, content := range []string{"", "short", long} {
		withRegions(t, fmt.Sprint(len(content), " bytes"), 8, func(r *regionRig, eu, us, _ *regionNode) {
			must(r.t, us.push(content))
			r.wantProposed("open_upload commit_upload")
			us.store.Set()
			must(r.t, eu.push(content))
			r.wantCopies(content, "us ap", 0)
			if us.store.Calls("writer") > 0 {
				r.t.Error("a duplicate crossed to another region")
			}
		})
	}
	for _, c := range []struct {
		chunk, part int64
		fetches     int32
	}{{3, 8, 0}, {8, 8, 0}, {500, 8, 0}, {50, 13, 0}, {50, 4, 0}, {3, 13, 1}} { // the last one finishes under different keys
		withRegions(t, fmt.Sprintf("%+v through all regions", c), c.part, func(r *regionRig, eu, _, ap *regionNode) {
			id := ap.open()
			for i, chunk := range slices.Collect(slices.Chunk([]byte(long[:len(long)-11]), int(c.chunk))) {
				must(r.t, r.nodes[i%3].patch(id, string(chunk)))
			}
			must(r.t, eu.finish(id, long))
			r.wantCopies(long, "eu us", c.fetches)
			must(r.t, r.View(r.t.Context(), meta.Read{}, func(v *meta.View) error {
				if _, err := v.PagedParts(meta.SecondCopyID(id), 1); err == nil {
					r.t.Error("the parts of the copy outlast the upload")
				}
				return nil
			}))
		})
	}
	for _, content := range []string{"short", layer} {
		withRegions(t, "empty last request after "+content, 8, func(r *regionRig, eu, us, _ *regionNode) {
			id := eu.open()
			must(r.t, eu.patch(id, content))
			for object := range us.store.List(r.t.Context(), "", "") {
				r.t.Errorf("the tail %s has crossed, and would cross again", object.Key)
			}
			must(r.t, eu.finish(id, content))
			r.wantCopies(content, "eu us", 0)
		})
	}
	for part, fetches := range map[int64]int32{8: 0, 13: 1} { // the copy continues only if it was saved at the same offset
		withRegions(t, fmt.Sprint("crash with parts of ", part), part, func(r *regionRig, eu, _, _ *regionNode) {
			id := eu.open()
			a := eu.attempt(id, -1)
			_ = a.Receive(r.t.Context(), io.MultiReader(strings.NewReader(long[:64]+layer), iotest.ErrReader(io.ErrClosedPipe)))
			a.Abandon()
			must(r.t, eu.finish(id, long))
			r.wantCopies(long, "eu us", fetches)
		})
	}
}

func TestPushSurvivesTheLossOfTheSecondStore(t *testing.T) {
	for _, action := range []string{"writer", "write", "save", "close", "finish"} {
		withRegions(t, action+" fails", 8, func(r *regionRig, eu, us, _ *regionNode) {
			us.store.Set(blobstest.Fault{Action: action, N: 1, Before: blobs.ErrUnavailable})
			must(r.t, eu.finish(eu.open(), numbers()))
			r.wantCopies(numbers(), "eu us", 1)
		})
		withRegions(t, action+" hangs", 8, func(r *regionRig, eu, us, _ *regionNode) {
			const detection = 3 * time.Second
			release, began := make(chan struct{}), time.Now()
			defer close(release)
			us.store.Set(blobstest.Fault{Action: action, Wait: release})
			time.AfterFunc(detection, func() { us.down.Store(true) })
			must(r.t, eu.finish(eu.open(), numbers()))
			r.wantCopies(numbers(), "eu ap", 1)
			if took := time.Since(began); took > detection+watchInterval {
				r.t.Errorf("the push took %v", took)
			}
		})
	}
}

func TestPushAfterTheLossOfTheOnlyCopy(t *testing.T) {
	withRegions(t, "upload", 8, func(r *regionRig, eu, us, _ *regionNode) {
		empty, written := eu.open(), eu.open()
		must(r.t, eu.patch(written, "a"))
		eu.down.Store(true)
		if err := us.patch(written, "b"); meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
			r.t.Errorf("got %v, expected the request to start over", err)
		}
		must(r.t, us.finish(empty, layer))
		r.wantCopies(layer, "us ap", 0)
	})
	withRegions(t, "blob", 8, func(r *regionRig, eu, us, _ *regionNode) {
		eu.pushAlone(layer)
		eu.down.Store(true)
		has, hasErr := us.HasBlob(r.t.Context(), sumOf(layer))
		mounted, err := us.Into("team/other", us.caller).Mount(r.t.Context(), sumOf(layer), "team/app")
		if has || mounted || hasErr != nil || err != nil {
			r.t.Errorf("has: %v, %v; mounted: %v, %v", has, hasErr, mounted, err)
		}
		committed := &Upload{Upload: &metav1.Upload{Digest: sumOf(layer).Bytes()}}
		if err := us.RepeatCommit(r.t.Context(), committed, sumOf(layer)); meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
			r.t.Errorf("got %v, expected a repeated commit to start over", err)
		}
		put := func() error {
			_, err := us.putImage(layer, 0)
			return err
		}
		r.wantUnavailable(0, put)
		must(r.t, us.push(layer))
		must(r.t, put())
		r.wantCopies(layer, "us ap", 0)
	})
}

func TestWritersWaitForTheSecondCopy(t *testing.T) {
	for name, write := range map[string]func(ctx context.Context, n *regionNode, image string) error{
		"manifest": func(_ context.Context, n *regionNode, _ string) error {
			_, err := n.putImage(layer, 1)
			return err
		},
		"index": func(ctx context.Context, n *regionNode, image string) error {
			body := fmt.Appendf(nil, `{"schemaVersion":2,"manifests":[{"mediaType":%q,"digest":%q,"size":%d}]}`,
				"application/vnd.oci.image.manifest.v1+json", sumOf(image).String(), len(image))
			_, err := n.Manifest(ctx, "", "application/vnd.oci.image.index.v1+json", body, nil, nil)
			return err
		},
		"mount": func(ctx context.Context, n *regionNode, _ string) error {
			_, err := n.Into("team/other", n.caller).Mount(ctx, sumOf(layer), "team/app")
			return err
		},
		"repeated commit": func(ctx context.Context, n *regionNode, _ string) error {
			return n.RepeatCommit(ctx, &Upload{Upload: &metav1.Upload{Digest: sumOf(layer).Bytes()}}, sumOf(layer))
		},
		"promotion": func(ctx context.Context, n *regionNode, image string) error {
			c := &metav1.PromoteContent{From: "team/app", Repository: "prod/app", Manifests: [][]byte{sumOf(image).Bytes()}}
			_, err := WaitingLedger(n.r.rig, n).Propose(ctx, &metav1.Command{Kind: &metav1.Command_PromoteContent{PromoteContent: c}})
			return err
		},
	} {
		withRegions(t, name, 8, func(r *regionRig, eu, us, ap *regionNode) {
			must(r.t, eu.push(layer))
			image, err := eu.putImage(layer, 0)
			must(r.t, err)
			us.change(metav1.RegionStoreStep_REGION_STORE_STEP_LOSE)
			us.down.Store(true)
			ap.down.Store(true)
			r.wantUnavailable(maxCopyWait, func() error { return write(r.t.Context(), eu, image) })
			time.AfterFunc(time.Second, func() { ap.down.Store(false) })
			must(r.t, write(r.t.Context(), eu, image))
			r.wantCopies(layer, "eu ap", 1)
		})
	}
}

func TestLargeManifestGetsTwoCopies(t *testing.T) {
	for fetches, fault := range []blobstest.Fault{{}, {Action: "close", Before: blobs.ErrUnavailable}} {
		withRegions(t, fmt.Sprint(fault.Before), 8, func(r *regionRig, eu, us, _ *regionNode) {
			must(r.t, eu.push(layer))
			us.store.Set(fault)
			body, err := eu.putImage(layer, meta.MaxInlineBody)
			must(r.t, err)
			r.wantCopies(body, "eu us", int32(fetches))
		})
	}
}

func TestCachedBlobNeedsOneCopy(t *testing.T) {
	withRegions(t, "", 8, func(r *regionRig, _, us, _ *regionNode) {
		us.cfg.OneCopy = true
		must(r.t, us.push(layer))
		r.wantCopies(layer, "us", 0)
	})
}

func TestRejectedUploadIsDeletedFromBothStores(t *testing.T) {
	withRegions(t, "", 8, func(r *regionRig, eu, us, _ *regionNode) {
		err := eu.Blob(r.t.Context(), sumOf("other"), int64(len(layer)), strings.NewReader(layer))
		for _, n := range []*regionNode{eu, us} {
			r.store = n.store
			if err == nil || n.store.Calls("writer") == 0 || r.stored() > 0 {
				r.t.Errorf("%v: %s has %d objects", err, regionNames[n.number], r.stored())
			}
		}
	})
}

func TestASlowSecondCopyOutlastsTheDeadlineOfTheSave(t *testing.T) {
	withRegions(t, "patch", 8, func(r *regionRig, eu, us, _ *regionNode) {
		arrived, id := make(chan struct{}), eu.open()
		us.store.Set(blobstest.Fault{Action: "close", Wait: arrived})
		time.AfterFunc(time.Minute, func() { close(arrived) })
		a := eu.attempt(id, -1)
		must(r.t, a.Receive(r.t.Context(), strings.NewReader(numbers())))
		must(r.t, a.KeepAll(r.t.Context(), cleanupTimeout))
		must(r.t, eu.finish(id, numbers()))
		r.wantCopies(numbers(), "eu us", 0)
	})
}
