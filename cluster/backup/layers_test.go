package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// layered is a recorder with layers in a store.
type layered struct {
	*recorder
	store *mem.Store
	epoch string
}

func newLayered(t testing.TB) *layered { return &layered{newRecorder(t), mem.New(0), "e0"} }

// layer pushes a layer. wrote is the content that the store actually gets, or nil for none.
func (l *layered) layer(repository, id string, body, wrote []byte) meta.Digest {
	l.t.Helper()
	sum := sha256.Sum256(body)
	d, err := meta.PackDigest(meta.SHA256, sum[:])
	if err != nil {
		l.t.Fatal(err)
	}
	key := l.epoch + "/" + id + "/a"
	if wrote != nil {
		key = l.write(id, wrote)
	}
	l.apply(&metav1.Command{Kind: &metav1.Command_OpenUpload{OpenUpload: &metav1.OpenUpload{Repository: repository, Id: id, Algorithm: 1, Store: "main"}}})
	applied, _ := l.state.Applied()
	l.apply(&metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: &metav1.CommitUpload{
		Id: id, Repository: repository, Revision: applied, Digest: d.Bytes(), Size: int64(len(body)), Key: key}}})
	v := l.state.View()
	defer v.Close()
	if _, err := v.Blob(repository, d); err != nil {
		l.t.Fatalf("layer %s: %v", id, err)
	}
	return d
}

func (l *layered) write(id string, body []byte) (key string) {
	l.t.Helper()
	name := blobs.Name{Epoch: l.epoch, Upload: id, Attempt: "a"}
	w, err := l.store.Writer(l.t.Context(), blobs.Attempt{Name: name, PartBase: 1, Length: int64(len(body))})
	if err != nil {
		l.t.Fatal(err)
	}
	_, err = w.Write(body)
	p, closeErr := w.Close(l.t.Context())
	if err := errors.Join(err, closeErr); err != nil {
		l.t.Fatal(err)
	}
	f, err := l.store.Finish(l.t.Context(), name, p)
	if err != nil {
		l.t.Fatal(err)
	}
	return f.Key
}

// pushReferencing pushes a manifest that references the layers.
func (l *layered) pushReferencing(repository string, layers ...meta.Digest) {
	c := push(int(len(l.log)), 10)
	c.GetPutManifest().Repository = repository
	for _, d := range layers {
		c.GetPutManifest().Blobs = append(c.GetPutManifest().Blobs, d.Bytes())
	}
	l.apply(c)
}

func id(n int) string { return fmt.Sprintf("%032x", n) }

// checkLayers returns the results of Layers or DeepLayers by digest.
func (l *layered) checkLayers(deep bool) (all map[meta.Digest]Layer, read int64) {
	l.t.Helper()
	all = map[meta.Digest]Layer{}
	var bytes atomic.Int64
	each := func(x Layer) error {
		if _, twice := all[x.Digest]; twice {
			l.t.Errorf("%s twice", x.Digest)
		}
		all[x.Digest] = x
		return nil
	}
	var err error
	if deep {
		err = DeepLayers(l.t.Context(), l.state, l.store, "main", each, func(n int64) { bytes.Add(n) })
	} else {
		err = Layers(l.t.Context(), l.view(), l.store, "main", each)
	}
	if err != nil {
		l.t.Fatal(err)
	}
	return all, bytes.Load()
}

// TestLayersChecksEveryReferencedLayer checks the results for layers that are intact, missing, of the wrong size or
// corrupt, and the repositories that need them.
//
//test:norace
func TestLayersChecksEveryReferencedLayer(t *testing.T) {
	l := newLayered(t)
	body := func(n int) []byte { return []byte(fmt.Sprintf("layer %04d", n)) }
	var right []meta.Digest
	for n := range 2500 { // spans several pages of the metadata and of the store listing
		if n%50 == 0 {
			l.write(id(5000+n), body(n)) // an orphan
		}
		right = append(right, l.layer("p/r", id(n), body(n), body(n)))
	}
	gone := l.layer("p/a", id(3001), []byte("gone"), nil)
	l.pushReferencing("p/a", gone)
	l.apply(&metav1.Command{Kind: &metav1.Command_MountBlob{MountBlob: &metav1.MountBlob{Repository: "p/b", From: "p/a", Digest: gone.Bytes()}}})
	short := l.layer("p/a", id(3002), []byte("short one"), []byte("short"))
	altered := l.layer("p/a", id(3003), []byte("altered"), []byte("aLtered"))
	lost := l.layer("p/a", id(3004), []byte("lost"), nil)
	l.apply(&metav1.Command{Kind: &metav1.Command_MarkLost{MarkLost: &metav1.MarkLost{Digest: lost.Bytes(), Store: "main", Key: "e0/" + id(3004) + "/a"}}})
	longer := l.layer("p/a", id(3008), []byte("longer"), []byte("not the longer one"))
	l.pushReferencing("p/a", short, altered, longer)
	right = append(right, l.layer("p/r", id(3009), []byte("extended"), []byte("extended by extra bytes")))
	// Unreferenced layers may be missing once their grace period has expired.
	unneeded := l.layer("p/a", id(3005), []byte("unneeded"), nil)
	unneededAltered := l.layer("p/a", id(3006), []byte("unneeded too"), []byte("unneeded t00"))
	// The bytes of a small manifest are also pushed as a layer. The manifest is stored inline, so it does not need that
	// blob.
	small := push(77, 10)
	l.apply(small)
	unneededBody := l.layer("p/a", id(3007), small.GetPutManifest().GetBody(), nil)
	for part := range slices.Chunk(right, 500) {
		l.pushReferencing("p/r", part...)
	}
	applied, _ := l.state.Applied()
	late := entryOf(t, applied+7200, acquire("late"))
	if _, err := l.state.Apply([]meta.LogEntry{late}); err != nil {
		t.Fatal(err)
	}

	for _, deep := range []bool{false, true} {
		all, read := l.checkLayers(deep)
		wrong := map[meta.Digest]string{gone: "missing from the store", short: "has 5 bytes", longer: "has 18 bytes"}
		if deep {
			wrong[altered] = "does not match its digest"
		}
		for d, x := range all {
			want, bad := wrong[d]
			if bad != (x.Wrong != nil) || bad && !strings.Contains(x.Wrong.Error(), want) {
				t.Errorf("deep %v: %s: %v, expected %q", deep, d, x.Wrong, want)
			}
		}
		for d := range wrong {
			if got := all[d].Repositories; !slices.Equal(got, []string{"p/a"}) {
				t.Errorf("deep %v: %s is needed by %v", deep, d, got)
			}
		}
		for _, d := range []meta.Digest{unneeded, lost, unneededBody} { // unreferenced and past the grace period
			if _, reported := all[d]; reported {
				t.Errorf("deep %v: %s is missed", deep, d)
			}
		}
		if x, reported := all[unneededAltered]; reported && x.Wrong != nil {
			t.Errorf("deep %v: an unneeded layer is missed", deep)
		}
		for _, d := range right {
			if _, reported := all[d]; !reported {
				t.Fatalf("deep %v: %s was passed over", deep, d)
			}
		}
		if want := int64(2500*len(body(0)) + len("altered") + len("extended") + len("unneeded t00")); deep && read != want {
			t.Errorf("%d bytes were read, expected %d", read, want)
		}
	}
}

// TestLayersChecksAllEpochs simulates a restored cluster, which has layers of both the old and the new epoch.
func TestLayersChecksAllEpochs(t *testing.T) {
	l := newLayered(t)
	old := l.layer("p/a", id(1), []byte("old"), []byte("old"))
	l.pushReferencing("p/a", old)
	goneOld := l.layer("p/a", id(9), []byte("gone old"), nil)
	l.pushReferencing("p/a", goneOld)
	store, err := kv.OpenMemory()
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(meta.Import(store, bytes.NewReader(exported(t, l.view()))),
		meta.Restore(store, meta.Restoration{ClusterID: "c9", Epoch: "a9", Life: "l", NodeID: "n", Configuration: []byte("x")}))
	if err != nil {
		t.Fatal(err)
	}
	state, err := meta.Open(store)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(state.Close(), store.Close()); err != nil {
			t.Error(err)
		}
	})
	l.state, l.epoch = state, "a9"
	fresh := l.layer("p/a", id(2), []byte("new"), []byte("new"))
	goneNew := l.layer("p/a", id(3), []byte("gone new"), nil)
	l.pushReferencing("p/a", fresh, goneNew)
	all, _ := l.checkLayers(false)
	if len(all) != 4 || all[old].Wrong != nil || all[fresh].Wrong != nil || all[goneOld].Wrong == nil || all[goneNew].Wrong == nil {
		t.Errorf("found %v", slices.Collect(maps.Values(all)))
	}
}

// unlistableStore is a store that cannot be listed.
type unlistableStore struct{ blobs.Store }

func (unlistableStore) List(context.Context, string, string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) { yield(blobs.Object{}, blobs.ErrUnavailable) }
}

func TestStoreErrorIsNotReportedAsMissingLayer(t *testing.T) {
	l := newLayered(t)
	d := l.layer("p/a", id(1), []byte("there"), []byte("there"))
	l.pushReferencing("p/a", d)
	if err := Layers(t.Context(), l.view(), unlistableStore{l.store}, "main", func(x Layer) error {
		t.Errorf("told of %v", x)
		return nil
	}); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("got %v", err)
	}
}

// unorderedStore is a store that lists keys out of order.
type unorderedStore struct{ blobs.Store }

func (s unorderedStore) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		var all []blobs.Object
		for o, err := range s.Store.List(ctx, prefix, after) {
			if err != nil {
				yield(o, err)
				return
			}
			all = append(all, o)
		}
		for _, o := range slices.Backward(all) {
			if !yield(o, nil) {
				return
			}
		}
	}
}

// TestLayersToleratesUnorderedListing guards against reporting an existing layer as missing, which a restore would then
// mark as lost.
func TestLayersToleratesUnorderedListing(t *testing.T) {
	l := newLayered(t)
	gone := l.layer("p/a", id(7000), []byte("gone"), nil)
	all := []meta.Digest{gone}
	for n := range 3 * maxStatChecks {
		body := []byte(fmt.Sprintf("layer %04d", n))
		all = append(all, l.layer("p/a", id(n), body, body))
	}
	for part := range slices.Chunk(all, 100) {
		l.pushReferencing("p/a", part...)
	}
	reported := 0
	if err := Layers(t.Context(), l.view(), unorderedStore{l.store}, "main", func(x Layer) error {
		reported++
		if (x.Wrong != nil) != (x.Digest == gone) {
			t.Errorf("%s: %v", x.Digest, x.Wrong)
		}
		return nil
	}); err != nil || reported != len(all) {
		t.Errorf("told of %d of %d layers, %v", reported, len(all), err)
	}
}

func TestLayersChecksTrashReferences(t *testing.T) {
	for keep, want := range map[int64]error{0: nil, 1 << 50: errLayerMissing} {
		l, settings := newLayered(t), meta.DefaultSettings()
		settings.Trash = &metav1.Trash{Keep: keep}
		l.apply(&metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: meta.NewestVersion}}})
		l.apply(&metav1.Command{Kind: &metav1.Command_OpenTerm{OpenTerm: &metav1.OpenTerm{Term: 9, Settings: settings}}})
		gone := l.layer("a/x", id(1), []byte("layer"), nil)
		l.pushReferencing("a/x", gone)
		l.apply(&metav1.Command{Kind: &metav1.Command_DeleteRepository{DeleteRepository: &metav1.DeleteRepository{Repository: "a/x", Limit: 100}}})
		all, _ := l.checkLayers(false)
		if got := all[gone]; !errors.Is(got.Wrong, want) || want != nil && !slices.Equal(got.Repositories, []string{"a/x"}) {
			t.Errorf("with a window of %d: %v in %v, expected %v", keep, got.Wrong, got.Repositories, want)
		}
	}
}
