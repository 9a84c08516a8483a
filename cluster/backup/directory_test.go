package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeTemp(t *testing.T, body []byte) string {
	path := filepath.Join(t.TempDir(), "file")
	mustSucceed(t, os.WriteFile(path, body, 0o600))
	return path
}

func lockDirectory(t *testing.T) *Directory {
	d, err := LockDirectory(t.Context(), filepath.Join(t.TempDir(), "backup"))
	mustSucceed(t, err)
	t.Cleanup(func() { mustSucceed(t, d.Close()) })
	return d
}

// tally counts the results for layers.
type tally struct{ all, copied, wrong int }

func (c *tally) add(l LayerResult) {
	c.all++
	if l.Copied {
		c.copied++
	}
	if l.Wrong != nil {
		c.wrong++
	}
}

func (c *tally) expect(t *testing.T, err error, want tally) {
	t.Helper()
	if err != nil || *c != want {
		t.Errorf("got %+v, expected %+v: %v", *c, want, err)
	}
	*c = tally{}
}

// damageSaved replaces the copy of a layer with as many other bytes.
func damageSaved(t *testing.T, d *Directory, digest meta.Digest, size int) {
	path := filepath.Join(d.path, layersFolder, Layer{Digest: digest}.saved().Key)
	mustSucceed(t, errors.Join(os.Remove(path), os.WriteFile(path, make([]byte, size), 0o600)))
}

func TestLayersAreSavedIncrementallyAndRestored(t *testing.T) {
	const n = layerBatch + 2
	l, d, got := newLayered(t), lockDirectory(t), &tally{}
	var first meta.Digest
	for i := n; i > 0; i-- {
		body := fmt.Appendf(nil, "%04d", i)
		first = l.layer("p/a", id(i), body, body)
	}
	v := l.view()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	if err := d.SaveLayers(ctx, v, "main", LayerSources{Store: l.store}, false, func(LayerResult) { interrupt() }); !errors.Is(err, context.Canceled) {
		t.Fatalf("interrupted: %v", err)
	}
	got.expect(t, d.SaveLayers(t.Context(), v, "main", LayerSources{Store: l.store}, false, got.add), tally{n, 2, 0})

	damageSaved(t, d, first, 4)
	got.expect(t, d.CheckLayers(t.Context(), v, "main", false, got.add), tally{n, 0, 0})
	got.expect(t, d.CheckLayers(t.Context(), v, "main", true, got.add), tally{n, 0, 1})
	got.expect(t, d.SaveLayers(t.Context(), v, "main", LayerSources{Store: l.store}, true, got.add), tally{n, 0, 0})
	var recorded []*metav1.Command
	record := func(commands ...*metav1.Command) error { recorded = append(recorded, commands...); return nil }
	empty := mem.New(0)
	got.expect(t, d.RestoreLayers(t.Context(), v, "main", empty, record, got.add), tally{n, n - 1, 1})

	got.expect(t, d.SaveLayers(t.Context(), v, "main", LayerSources{Store: l.store}, false, got.add), tally{n, 1, 0})
	got.expect(t, d.RestoreLayers(t.Context(), v, "main", empty, record, got.add), tally{n, 1, 0})
	if len(recorded) != 1 || meta.Digest(recorded[0].GetMarkLost().GetDigest()) != first {
		t.Errorf("recorded %v", recorded)
	}
	mustSucceed(t, DeepLayers(t.Context(), l.state, empty, "main", func(l Layer) error { return l.Wrong }, func(int64) {}))
}

func TestDamagedLayersAreNotSaved(t *testing.T) {
	l, d, got := newLayered(t), lockDirectory(t), &tally{}
	l.pushReferencing("p/a", l.layer("p/a", id(1), []byte("gone"), nil), l.layer("p/a", id(2), []byte("good"), []byte("evil")),
		l.layer("p/a", id(3), []byte("short"), []byte("sh")), l.layer("p/a", id(4), []byte("fine"), []byte("fine")))
	got.expect(t, d.SaveLayers(t.Context(), l.view(), "main", LayerSources{Store: l.store}, false, got.add), tally{4, 1, 3})
	got.expect(t, d.CheckLayers(t.Context(), l.view(), "main", false, got.add), tally{4, 0, 3})
}

func TestOnlyPublishedSnapshotsAreVisibleAndPruneKeepsTheNewest(t *testing.T) {
	d, got := lockDirectory(t), &tally{}
	if _, err := LockDirectory(t.Context(), d.path); err == nil {
		t.Error("two writers hold the lock")
	}
	var l *layered
	for i, body := range []string{"old", "new"} {
		l = newLayered(t)
		l.layer("p/a", id(1), []byte(body), []byte(body))
		f, err := d.CreateSnapshot()
		mustSucceed(t, err)
		w, err := WriteFile(t.Context(), l.view(), "v1", f, nil)
		mustSucceed(t, errors.Join(err, f.Close()))
		got.expect(t, d.SaveLayers(t.Context(), l.view(), "main", LayerSources{Store: l.store}, false, got.add), tally{1, 1, 0})
		if all, err := d.Snapshots(); err != nil || len(all) != i {
			t.Errorf("before Publish: %v, %v", all, err)
		}
		path, err := d.Publish(w.Manifest)
		mustSucceed(t, err)
		if newest, err := d.Newest("c0"); err != nil || newest.Path != path || newest.Index != w.Manifest.Index {
			t.Errorf("got %+v, %v, expected %s", newest, err, path)
		}
		if dir, ok := FindDirectory(path); !ok || dir != d.path {
			t.Errorf("%s is in %q", path, dir)
		}
	}
	if err := d.CheckCluster(&metav1.System{ClusterId: "c1"}); !errors.Is(err, ErrOtherCluster) {
		t.Errorf("another cluster: %v", err)
	}
	mustSucceed(t, d.CheckCluster(&metav1.System{ClusterId: "c1", Restored: &metav1.Restored{ClusterId: "c0"}}))
	deleted, err := d.Prune(t.Context(), l.view())
	if all, _ := d.Snapshots(); err != nil || deleted != 1 || len(all) != 1 || all[0].sequence != 2 {
		t.Errorf("deleted %d layers and kept %v: %v", deleted, all, err)
	}
	got.expect(t, d.CheckLayers(t.Context(), l.view(), "main", true, got.add), tally{1, 0, 0})
}

// save saves and publishes the current state, and returns the results for its layers.
func (l *layered) save(t *testing.T, d *Directory) (got tally) {
	f, err := d.CreateSnapshot()
	mustSucceed(t, err)
	w, err := WriteFile(t.Context(), l.view(), "v1", f, nil)
	mustSucceed(t, errors.Join(err, f.Close(), d.SaveLayers(t.Context(), l.view(), "main", LayerSources{Store: l.store}, false, got.add)))
	_, err = d.Publish(w.Manifest)
	mustSucceed(t, err)
	return got
}

func (l *layered) markLost(t *testing.T, digest meta.Digest) {
	blob, err := l.view().StoredBlob(digest)
	mustSucceed(t, errors.Join(err, l.store.Delete(t.Context(), blob.GetKey())))
	l.apply(&metav1.Command{Kind: &metav1.Command_MarkLost{MarkLost: &metav1.MarkLost{Digest: digest.Bytes(), Store: "main", Key: blob.GetKey()}}})
}

// newCurrentLayered is like newLayered, but the cluster has a version that can be paused and can move layers.
func newCurrentLayered(t *testing.T) *layered {
	r := &recorder{t: t, state: openState(t)}
	r.apply(&metav1.Command{Kind: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{ClusterId: "c0", Epoch: "e0", Incarnation: 1, Version: 9}}})
	r.apply(&metav1.Command{Kind: &metav1.Command_OpenTerm{OpenTerm: &metav1.OpenTerm{Term: 1, NodeId: "n1", Settings: meta.DefaultSettings()}}})
	return &layered{r, mem.New(0), "e0"}
}

func TestARestoreRepairsLostLayersThatWereSavedEarlier(t *testing.T) {
	l, d := newCurrentLayered(t), lockDirectory(t)
	saved := l.layer("p/a", id(1), []byte("saved"), []byte("saved"))
	l.save(t, d)
	never := l.layer("p/a", id(2), []byte("never"), []byte("never"))
	l.pushReferencing("p/a", saved, never)
	l.markLost(t, saved)
	l.markLost(t, never)
	got := l.save(t, d)
	got.expect(t, nil, tally{2, 0, 1})

	empty, record := mem.New(0), func(commands ...*metav1.Command) error { l.apply(commands...); return nil }
	got.expect(t, d.RestoreLayers(t.Context(), l.view(), "main", empty, record, got.add), tally{2, 1, 1})
	mustSucceed(t, DeepLayers(t.Context(), l.state, empty, "main", func(x Layer) error {
		if (x.Wrong == nil) != (x.Digest == saved) {
			t.Errorf("%s: %v", x.Digest, x.Wrong)
		}
		return nil
	}, func(int64) {}))
}

func TestLostLayersStayLostInAClusterThatCannotMoveThem(t *testing.T) {
	l, d, got := newLayered(t), lockDirectory(t), &tally{}
	saved := l.layer("p/a", id(1), []byte("saved"), []byte("saved"))
	l.save(t, d)
	l.markLost(t, saved)
	reject := func(...*metav1.Command) error { return errors.New("unknown command") }
	got.expect(t, d.RestoreLayers(t.Context(), l.view(), "main", mem.New(0), reject, got.add), tally{1, 0, 1})
}

func expectNothingPruned(t *testing.T, d *Directory, v *meta.View) {
	t.Helper()
	deleted, err := d.Prune(t.Context(), v)
	if all, _ := d.Snapshots(); err == nil || deleted > 0 || len(all) != 2 {
		t.Errorf("deleted %d layers and kept %v: %v", deleted, all, err)
	}
}

func TestAnIncompleteSnapshotDoesNotReplaceOlderOnes(t *testing.T) {
	for _, marked := range []bool{false, true} {
		l, d := newLayered(t), lockDirectory(t)
		l.save(t, d)
		missing := l.layer("p/a", id(1), []byte("missing"), nil)
		if l.pushReferencing("p/a", missing); marked {
			l.markLost(t, missing)
		}
		l.save(t, d)
		expectNothingPruned(t, d, l.view())
	}
}

func TestADrillDoesNotPruneTheSnapshotsOfTheRealCluster(t *testing.T) {
	l, d := newCurrentLayered(t), lockDirectory(t)
	l.save(t, d)
	original, err := d.Newest("")
	mustSucceed(t, err)
	s, err := OpenFile(original.Path)
	mustSucceed(t, err)
	store, err := kv.OpenMemory()
	mustSucceed(t, err)
	t.Cleanup(func() { mustSucceed(t, store.Close()) })
	_, err = Load(t.Context(), s, store, Target{}, nil)
	mustSucceed(t, errors.Join(err, s.Close()))
	mustSucceed(t, meta.Restore(store, meta.Restoration{ClusterID: "c1", Epoch: "e1", Life: "l1", NodeID: "n2", Configuration: []byte("n2")}))
	state, err := meta.Open(store)
	mustSucceed(t, err)
	t.Cleanup(func() { mustSucceed(t, state.Close()) })
	drill := &layered{&recorder{t: t, state: state}, l.store, "e1"}
	drill.save(t, d)
	expectNothingPruned(t, d, drill.view())
}
