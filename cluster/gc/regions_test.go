package gc

import (
	"bytes"
	"context"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// testRegion is a fixture that shares the metadata with other regions, but has its own store and marker.
type testRegion struct {
	fixture
	Region
	applied uint64
}

// withRegions runs a test with three regions. The fixture pushes to eu.
func withRegions(t *testing.T, test func(t *testing.T, cfg Config, ap, eu, us *testRegion)) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t)
		add := func(name string) *testRegion {
			r := &testRegion{fixture: *w, applied: math.MaxUint64}
			r.store, r.mark = mem.New(partSize), &markRecorder{}
			r.Region = Region{Name: name, Store: r.store, Mark: r.mark, Applied: func(context.Context) uint64 { return r.applied }}
			r.DropCopy = func(_ context.Context, d meta.Digest, key string, _ int64) error {
				r.note(&metav1.NoteRegionCopies{Damaged: []*metav1.ReplicaCopy{{Digest: d.Bytes(), Key: key}}})
				return nil
			}
			change := &metav1.ChangeRegionStore{Region: name, Step: metav1.RegionStoreStep_REGION_STORE_STEP_ADD}
			w.propose(&metav1.Command{Kind: &metav1.Command_ChangeRegionStore{ChangeRegionStore: change}})
			return r
		}
		eu, us, ap := add("eu"), add("us"), add("ap")
		cfg := eu.config()
		cfg.Regions = func(context.Context) []Region { return []Region{eu.Region, us.Region, ap.Region} }
		test(t, cfg, ap, eu, us)
	})
}

func (r *testRegion) note(c *metav1.NoteRegionCopies) {
	r.view(func(v *meta.View) { c.Store = v.RegionStores().Named(r.Name).GetId() })
	r.propose(&metav1.Command{Kind: &metav1.Command_NoteRegionCopies{NoteRegionCopies: c}})
}

// copyTo copies all layers to other regions, and records the copies.
func (r *testRegion) copyTo(others ...*testRegion) {
	for _, key := range r.keys() {
		data := r.read(key)
		for _, to := range others {
			if err := to.store.PutKey(r.t.Context(), key, int64(len(data)), bytes.NewReader(data)); err != nil {
				r.t.Fatal(err)
			}
			to.note(&metav1.NoteRegionCopies{Copied: []*metav1.ReplicaCopy{{Digest: digestOf(data).Bytes(), Key: key}}})
		}
	}
}

// collectForDays runs cycles until all grace periods and delays have passed, and returns the last.
func (w *fixture) collectForDays(cfg Config) (last *metav1.Cycle) {
	for range 3 {
		time.Sleep(49 * time.Hour)
		w.expire()
		last = w.cycle(cfg)
	}
	return last
}

func TestGarbageIsCollectedInEveryRegion(t *testing.T) {
	withRegions(t, func(t *testing.T, cfg Config, ap, eu, us *testRegion) {
		eu.pushImage("app", "v1", []byte("kept"))
		eu.push("app", []byte("unused"))
		eu.copyTo(us, ap)
		for _, r := range []*testRegion{ap, eu, us} {
			for range 3 { // more than a page, so that a cursor is saved
				r.plant("solo")
			}
			r.plantMultipart("solo")
			abandoned := r.open("app")
			r.write(abandoned, []byte("a part and a piece"))
			r.save(abandoned)
		}
		if last := eu.collectForDays(cfg); last.GetTrouble() != "" || last.GetKept().GetKeys() != 0 {
			t.Errorf("the last cycle: %v", last)
		}
		for _, r := range []*testRegion{ap, eu, us} {
			expectKeys(t, &r.fixture, r.liveKeys()...)
			if len(r.multiparts()) > 0 || slices.Max(r.mark.raised) == 0 {
				t.Errorf("%s has the multipart uploads %q, and its marker was raised to %v", r.Name, r.multiparts(), r.mark.raised)
			}
		}
	})
}

// GC-9, GC-10
func TestARegionKeepsItsLayersWithoutStoppingTheOthers(t *testing.T) {
	for name, impair := range map[string]func(*testRegion){
		"cut off":     func(r *testRegion) { r.applied = 0 },
		"behind":      func(r *testRegion) { r.view(func(v *meta.View) { r.applied = v.Index() }) },
		"unreachable": func(r *testRegion) { r.Region = Region{Name: r.Name, Err: blobs.ErrUnavailable} },
		"foreign":     func(r *testRegion) { r.Mark = &markRecorder{err: ErrNotOwner} },
		"failing": func(r *testRegion) {
			r.Store = blobstest.NewFaulty(r.store, blobstest.Fault{Action: "delete", Before: blobs.ErrUnavailable})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRegions(t, func(t *testing.T, cfg Config, ap, eu, us *testRegion) {
				for _, data := range []string{"a", "b", "c"} {
					eu.push("app", []byte(data))
				}
				eu.copyTo(us, ap)
				us.plant("solo")
				before, healthy := ap.keys(), ap.Region
				impair(ap)
				last := eu.collectForDays(cfg)
				if !strings.HasPrefix(last.GetTrouble(), "region ap: ") || last.GetKept().GetKeys() != 3 {
					t.Errorf("the last cycle: %v", last)
				}
				expectKeys(t, &ap.fixture, before...)
				expectKeys(t, &eu.fixture)
				expectKeys(t, &us.fixture)

				ap.Region, ap.applied = healthy, math.MaxUint64
				if last := eu.cycle(cfg); last.GetTrouble() != "" || last.GetCount().GetDeletedKeys() != 3 {
					t.Errorf("the cycle after the return: %v", last)
				}
				expectKeys(t, &ap.fixture)
			})
		})
	}
}

func TestSupersededPiecesAreDeletedInEveryAvailableRegion(t *testing.T) {
	withRegions(t, func(t *testing.T, cfg Config, ap, eu, us *testRegion) {
		u := us.open("app")
		us.replacePiece(u, "a")
		us.replacePiece(u, "ab")
		ap.Region = Region{Name: "ap", Err: blobs.ErrUnavailable}
		if err := eu.collector(cfg).deleteSuperseded(t.Context()); err != nil {
			t.Error(err)
		}
		expectKeys(t, &us.fixture, u.progress.Pieces[0].Key)
	})
}

func TestVerifyExpectsTheRecordedCopiesOfEachRegion(t *testing.T) {
	withRegions(t, func(t *testing.T, cfg Config, ap, eu, us *testRegion) {
		eu.pushImage("app", "v1", []byte("copied"))
		eu.copyTo(us, ap)
		eu.pushImage("app", "v2", []byte("queued"))
		if err := us.store.Delete(t.Context(), us.keys()...); err != nil {
			t.Fatal(err)
		}
		ap.Err = blobs.ErrUnavailable
		sum, found := eu.verify(cfg, VerifyOptions{MarkLost: true})
		if len(found) != 2 || found[0].Kind != Unchecked || !strings.HasPrefix(found[1].Detail, "region us: ") || sum.MarkedLost != 0 {
			t.Errorf("got %+v, %+v", sum, found)
		}
		eu.requirePullable()
		ap.Err = nil
		if _, found := eu.verify(cfg, VerifyOptions{}); len(found) > 0 {
			t.Errorf("after the copy was queued again: %+v", found)
		}
	})
}
