package scrub

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// regions implements Regions. The fixture's primary store is in eu, and its second store in us.
type regions struct {
	*fixture
	stores map[uint64]*store
}

func (f *fixture) addRegions() *regions {
	r := &regions{f, map[uint64]*store{}}
	for i, name := range []string{"eu", "us"} {
		change := &metav1.ChangeRegionStore{Region: name, Step: metav1.RegionStoreStep_REGION_STORE_STEP_ADD}
		f.propose(&metav1.Command{Kind: &metav1.Command_ChangeRegionStore{ChangeRegionStore: change}})
		f.view(func(v *meta.View) error {
			r.stores[v.RegionStores().Named(name).GetId()] = []*store{f.primary, f.second}[i]
			return nil
		})
	}
	f.cfg.Regions = r
	return r
}

func (r *regions) Check(ctx context.Context, store, pass uint64, l paced.Layer) (paced.Fault, error) {
	return New(r.cfg).CheckCopy(ctx, r.stores[store], store, pass, l)
}

func (r *regions) NoteDamaged(_ context.Context, store uint64, l paced.Layer) error {
	d, err := meta.ParseDigest(l.Digest)
	r.note(&metav1.NoteRegionCopies{Store: store, Damaged: []*metav1.ReplicaCopy{{Digest: d.Bytes(), Key: l.Key}}})
	return err
}

func (r *regions) note(c *metav1.NoteRegionCopies) {
	r.propose(&metav1.Command{Kind: &metav1.Command_NoteRegionCopies{NoteRegionCopies: c}})
}

func (r *regions) pushToBoth(content string) layer {
	l := r.push(content)
	for id, s := range r.stores {
		r.put(s, l.key, content)
		r.note(&metav1.NoteRegionCopies{Store: id, Copied: []*metav1.ReplicaCopy{{Digest: l.digest.Bytes(), Key: l.key}}})
	}
	return l
}

// expectCopies checks that a layer is not lost, and is recorded in exactly the given regions.
func (r *regions) expectCopies(l layer, want ...string) {
	r.t.Helper()
	blob := r.blob(l)
	var got []string
	r.view(func(v *meta.View) error {
		for _, s := range v.RegionStores().Holders(blob) {
			got = append(got, s.GetRegion())
		}
		return nil
	})
	if blob.GetLost() || !slices.Equal(got, want) {
		r.t.Errorf("layer %q: lost %v, in %v, want %v", l.content, blob.GetLost(), got, want)
	}
}

// SCRUB-6
func TestALayerIsLostOnlyIfNoRegionHasItIntact(t *testing.T) {
	run(t, func(_ *testing.T, f *fixture) {
		r := f.addRegions()
		intact, missing, corrupt, lost := r.pushToBoth("intact"), r.pushToBoth("missing"), r.pushToBoth("corrupt"), r.pushToBoth("lost")
		queued, unrecorded := f.push("queued"), f.push("unrecorded")
		f.remove(f.primary, missing)
		f.corrupt(f.second, corrupt)
		f.remove(f.primary, lost)
		f.corrupt(f.second, lost)
		f.remove(f.primary, unrecorded)
		f.put(f.second, unrecorded.key, unrecorded.content)
		f.lead()
		f.expectDamage(f.scrub(), map[layer]string{lost: "corrupt"})
		r.expectCopies(intact, "eu", "us")
		r.expectCopies(missing, "us")
		r.expectCopies(corrupt, "eu")
		r.expectCopies(queued, "eu")
		r.expectCopies(unrecorded, "us")

		f.put(f.primary, lost.key, lost.content)
		f.expectDamage(f.scrub(), nil)
		r.expectCopies(lost, "eu")
	})
}

// repairingRegions calls repair after a check has found the given number of faults.
type repairingRegions struct {
	*regions
	faults atomic.Int64
	repair func()
}

func (r *repairingRegions) Check(ctx context.Context, store, pass uint64, l paced.Layer) (paced.Fault, error) {
	fault, err := r.regions.Check(ctx, store, pass, l)
	if fault != paced.Intact && r.faults.Add(-1) == 0 {
		r.repair()
	}
	return fault, err
}

// SCRUB-6
func TestACopyThatIsRepairedDuringItsCheckStaysRecorded(t *testing.T) {
	for faults, wantDropped := range map[int64]int64{1: 0, 2: 1} {
		run(t, func(t *testing.T, f *fixture) {
			r := &repairingRegions{regions: f.addRegions()}
			l := r.pushToBoth("layer")
			r.faults.Store(faults)
			r.repair = func() { f.put(f.primary, l.key, l.content) }
			f.cfg.Regions = r
			f.corrupt(f.primary, l)
			f.second.down.Store(true)
			f.lead()
			status := f.scrub()
			f.expectDamage(status, nil)
			if !r.isRecordedIn(l, "eu") {
				t.Errorf("a copy that was repaired after %d checks is not recorded", faults)
			}
			if got := status.GetLast().GetRecopied(); got != wantDropped {
				t.Errorf("repair after %d checks: %d copies were dropped, want %d", faults, got, wantDropped)
			}
		})
	}
}

func (r *regions) isRecordedIn(l layer, region string) (recorded bool) {
	blob := r.blob(l)
	r.view(func(v *meta.View) error {
		recorded = v.RegionStores().Has(blob, region)
		return nil
	})
	return recorded
}

func TestAnUnavailableRegionKeepsItsCopiesAndDoesNotStopThePass(t *testing.T) {
	run(t, func(_ *testing.T, f *fixture) {
		r := f.addRegions()
		intact, damaged := r.pushToBoth("intact"), r.pushToBoth("damaged")
		f.corrupt(f.primary, damaged)
		f.second.down.Store(true)
		f.lead()
		f.expectDamage(f.scrub(), map[layer]string{damaged: "error"})
		r.expectCopies(intact, "eu", "us")
		r.expectCopies(damaged, "us")
		f.second.down.Store(false)
		f.expectDamage(f.scrub(), nil)
	})
}

func TestALeaderWithoutRegionalSettingsMarksNothingAsLost(t *testing.T) {
	run(t, func(_ *testing.T, f *fixture) {
		r := f.addRegions()
		l := r.pushToBoth("layer")
		f.remove(f.primary, l)
		f.cfg.Regions = nil
		f.lead()
		f.request(&metav1.RequestScrub{})
		f.await("the problem", func(s *adminv1.ScrubStatus) bool { return s.GetProblem() != "" })
		r.expectCopies(l, "eu", "us")
	})
}

// SCRUB-7
func TestAnUnreadableCopyIsDroppedOnlyIfAnotherRegionIsIntact(t *testing.T) {
	run(t, func(_ *testing.T, f *fixture) {
		r := f.addRegions()
		one, both, failing := r.pushToBoth("one"), r.pushToBoth("both"), r.pushToBoth("status 500")
		f.second.unreadable.Store(one.key, true)
		f.primary.unreadable.Store(both.key, true)
		f.second.unreadable.Store(both.key, true)
		f.second.unreadable.Store(failing.key, blobs.ErrUnavailable)
		f.lead()
		f.expectDamage(f.scrub(), map[layer]string{both: "error", failing: "error"})
		r.expectCopies(one, "eu")
		r.expectCopies(both, "eu", "us")
	})
}

// SCRUB-7
func TestALayerIsUnreadableOnlyIfEveryCopyIs(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		r := f.addRegions()
		both, failing, unknown := r.pushToBoth("both"), r.pushToBoth("status 500"), r.pushToBoth("unknown")
		f.primary.unreadable.Store(both.key, true)
		f.second.unreadable.Store(both.key, true)
		f.second.unreadable.Store(failing.key, blobs.ErrUnavailable)
		f.primary.unreadable.Store(unknown.key, true)
		f.second.unreadable.Store(unknown.key, blobs.ErrUnavailable)
		f.lead()
		for _, outage := range []bool{true, false} {
			f.second.down.Store(outage)
			f.scrub()
			f.view(func(v *meta.View) error {
				for l, want := range map[layer]bool{both: !outage, failing: false, unknown: false} {
					if v.Unreadable(l.digest) != want {
						t.Errorf("outage %v: layer %q is unreadable: %v, want %v", outage, l.content, !want, want)
					}
				}
				return nil
			})
		}
	})
}
