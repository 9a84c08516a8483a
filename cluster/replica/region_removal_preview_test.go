package replica

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func beforeFinalization(t *testing.T, fn func(*testing.T, *testRegions)) {
	withRegionsAt(t, meta.StoreIdentityVersion-1, testTransit, "eu1", fn)
}

// expectRemovalToCopy deletes a layer that only us has, just before the next step of its removal or while that waits.
// The removal must not end before eu has the layer.
func (c *testRegions) expectRemovalToCopy(kept testLayer) {
	c.t.Helper()
	c.beforeStep.Store(new(func() { c.release(kept) }))
	time.Sleep(time.Minute)
	if c.beforeStep.Swap(nil) != nil {
		c.release(kept)
		time.Sleep(time.Minute)
	}
	if c.stores().Named("us") == nil {
		c.t.Fatal("the only copy is released")
	}
	c.primary.acceptPuts()
	time.Sleep(2 * time.Minute)
	if !c.primary.has(kept.Layer) || c.stores().Named("us") != nil {
		c.t.Errorf("the copy or the removal has not finished: %v", c.stores())
	}
}

// REGION-8
func TestBeforeFinalizationARemovalCopiesALayerThatIsDeletedJustBeforeAStep(t *testing.T) {
	beforeFinalization(t, func(t *testing.T, c *testRegions) {
		c.addAll()
		kept := c.pushOnlyInUS()
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
		c.expectRemovalToCopy(kept)
	})
}

// REGION-8
func TestBeforeFinalizationARemovalCopiesARecoveredLayerThatIsDeletedJustBeforeAStep(t *testing.T) {
	beforeFinalization(t, func(t *testing.T, c *testRegions) {
		c.addAll()
		kept := c.pushOnlyInUS()
		c.dropRecords(kept, "eu", "ap", "us")
		if !c.isLost(kept) {
			t.Fatal("the layer is not marked as lost")
		}
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
		c.expectRemovalToCopy(kept)
	})
}

// REGION-8
func TestBeforeFinalizationARemovalCopiesALayerThatLosesCopiesDuringAComparison(t *testing.T) {
	beforeFinalization(t, func(t *testing.T, c *testRegions) {
		large := c.push(8 * linkRate)
		c.addAll()
		blocking := c.pushOnlyInUS()
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		kept := c.pushTo(10, "eu", "us", "ap")
		c.remove("us")
		c.release(large)
		c.primary.acceptPuts()
		c.regions["ap"].acceptPuts()
		for start := time.Now(); !c.primary.has(blocking.Layer) || !c.regions["ap"].has(blocking.Layer); {
			if time.Since(start) > 10*time.Minute {
				t.Fatal("the layer that blocks the removal is not copied")
			}
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(4 * time.Second) // The leader reads the large layer for 8 s.
		for _, store := range []*testStore{c.primary, c.regions["ap"].testStore} {
			store.rejectPuts(kept.Key)
			check(t, store.Delete(t.Context(), kept.Key))
		}
		c.dropRecords(kept, "eu", "ap")
		c.expectRemovalToCopy(kept)
	})
}

// REGION-8
func TestBeforeFinalizationAScanPausesWhileALaterLayerLacksCopies(t *testing.T) {
	for name, test := range map[string]struct {
		lossStep, wantSteps int
		// hidesRestart deletes a layer too, so that the restarted scan ends its first step at a later digest.
		hidesRestart bool
	}{
		"lost during the first step": {lossStep: 1, wantSteps: 1},
		"lost during the third step": {lossStep: 3, wantSteps: 3},
		"noticed at the last step":   {lossStep: 2, wantSteps: 4, hidesRestart: true},
	} {
		t.Run(name, func(t *testing.T) {
			beforeFinalization(t, func(t *testing.T, c *testRegions) {
				layers := c.pushMany(1600)
				slices.SortFunc(layers, func(a, b testLayer) int { return cmp.Compare(a.Digest, b.Digest) })
				last := layers[len(layers)-1]
				c.addAll()
				time.Sleep(5 * time.Minute)
				c.expectIn("eu us ap", last)
				steps := 0
				var countStep func()
				countStep = func() {
					steps++
					if steps == test.lossStep {
						c.primary.rejectPuts(last.Key)
						check(t, c.primary.Delete(t.Context(), last.Key))
						c.dropRecords(last, "eu")
						if test.hidesRestart {
							c.release(layers[0])
						}
					}
					c.beforeStep.Store(&countStep)
				}
				c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
				c.beforeStep.Store(&countStep)
				time.Sleep(5 * time.Minute)
				c.beforeStep.Store(nil)
				if steps != test.wantSteps {
					t.Errorf("got %d steps, expected the scan to pause after %d", steps, test.wantSteps)
				}
				c.primary.acceptPuts()
				time.Sleep(10 * time.Minute)
				c.expectIn("eu ap", last)
				if c.stores().Named("us") != nil {
					t.Errorf("the removal has not finished: %v", c.stores())
				}
			})
		})
	}
}

// dropRecords records that the regions' copies of a layer are damaged.
func (c *testRegions) dropRecords(l testLayer, regions ...string) {
	for _, region := range regions {
		note := &metav1.NoteRegionCopies{Store: c.stores().Named(region).GetId(), Damaged: copyOf(l.Layer)}
		c.do(&metav1.Command{Kind: &metav1.Command_NoteRegionCopies{NoteRegionCopies: note}})
	}
}
