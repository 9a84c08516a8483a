package replica

import (
	"cmp"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/meta"
)

func TestARemovalWaitsWhileTheLastCopiesOfADeletedLayerDiffer(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		kept := c.push(20)
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		c.release(kept)
		c.addAll()
		c.remove("ap")
		c.damage(c.primary, kept)
		c.remove("us")
		if c.stores().Named("us") == nil {
			t.Fatal("the only intact copy is released")
		}
		check(t, c.primary.Delete(t.Context(), kept.Key))
		time.Sleep(2 * time.Minute)
		if !c.primary.has(kept.Layer) || c.stores().Named("us") != nil {
			t.Errorf("the copy or the removal has not finished: %v", c.stores())
		}
	})
}

// REGION-8
func TestARemovalWaitsUntilOneOfSeveralStoresHasItsCopyOfADeletedLayer(t *testing.T) {
	for _, copyInUS := range []string{"intact", "extended"} {
		t.Run(copyInUS, func(t *testing.T) {
			withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
				kept, ap := c.push(20), c.regions["ap"]
				c.must(`open_backup {id: "%032x" place: "file"}`, 1)
				c.release(kept)
				c.addAll()
				time.Sleep(time.Minute)
				c.damage(c.primary, kept)
				c.damage(ap.testStore, kept)
				if copyInUS == "extended" {
					c.extend(c.regions["us"].testStore, kept)
				}
				c.remove("us")
				if c.stores().Named("us") == nil {
					t.Fatal("the only intact copy is released")
				}
				check(t, ap.Delete(t.Context(), kept.Key))
				time.Sleep(2 * time.Minute)
				if !ap.has(kept.Layer) || c.stores().Named("us") != nil {
					t.Errorf("the copy or the removal has not finished: %v", c.stores())
				}
			})
		})
	}
}

// REGION-8
func TestEachOfTwoConcurrentRemovalsComparesItsDeletedLayers(t *testing.T) {
	for intact, damaged := range map[string]string{"us": "ap", "ap": "us"} {
		t.Run(intact, func(t *testing.T) {
			withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
				kept := c.push(20)
				c.must(`open_backup {id: "%032x" place: "file"}`, 1)
				c.release(kept)
				c.addAll()
				time.Sleep(time.Minute)
				c.damage(c.primary, kept)
				c.damage(c.regions[damaged].testStore, kept)
				c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
				c.remove("ap")
				if c.stores().Named(intact) == nil || c.stores().Named(damaged) != nil {
					t.Errorf("only the removal of %s must wait: %v", intact, c.stores())
				}
			})
		})
	}
}

// pushOnlyInUS pushes two layers. The removal of us can pass one, and must then wait for copies of the returned one.
func (c *testRegions) pushOnlyInUS() testLayer {
	time.Sleep(time.Minute)
	blocking := slices.MaxFunc([]testLayer{c.push(30), c.push(40)}, func(a, b testLayer) int { return cmp.Compare(a.Digest, b.Digest) })
	time.Sleep(time.Minute)
	for _, store := range []*testStore{c.primary, c.regions["ap"].testStore} {
		store.rejectPuts(blocking.Key)
		check(c.t, store.Delete(c.t.Context(), blocking.Key))
	}
	return blocking
}

// startWaitingComparison starts a removal of us that confirms one deleted layer, and waits because the copies of another differ.
// eu has a damaged copy of both.
func (c *testRegions) startWaitingComparison() (confirmed, differing testLayer) {
	confirmed, differing = c.push(20), c.push(30)
	c.must(`open_backup {id: "%032x" place: "file"}`, 1)
	c.release(confirmed, differing)
	c.addAll()
	time.Sleep(time.Minute)
	c.damage(c.primary, confirmed)
	c.damage(c.primary, differing)
	c.damage(c.regions["ap"].testStore, differing)
	c.remove("us")
	if c.stores().Named("us") == nil {
		c.t.Fatal("the removal does not wait for an equal copy")
	}
	return confirmed, differing
}

// REGION-8
func TestARemovalComparesDeletedLayersAgainAfterTheLossOfAStore(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		kept, differing := c.startWaitingComparison()
		c.regions["ap"].empty(t)
		c.must(`change_region_store {region: "ap" step: REGION_STORE_STEP_LOSE}`)
		c.write(c.primary.Store, differing.Key, differing.content)
		time.Sleep(5 * time.Minute) // ap gets the damaged copy, because eu is nearest.
		if c.stores().Named("us") == nil {
			t.Fatal("the only intact copy is released")
		}
		check(t, c.primary.Delete(t.Context(), kept.Key))
		time.Sleep(2 * time.Minute)
		if !c.primary.has(kept.Layer) || c.stores().Named("us") != nil {
			t.Errorf("the copy or the removal has not finished: %v", c.stores())
		}
	})
}

// REGION-8
func TestARemovalComparesDeletedLayersAgainAfterAFailedVerification(t *testing.T) {
	for _, failure := range []string{"first", "second", "already over"} {
		t.Run(failure, func(t *testing.T) {
			withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
				ap := c.regions["ap"]
				if failure == "second" {
					ap.failVerification()
				}
				kept, differing := c.startWaitingComparison()
				c.damage(ap.testStore, kept)
				ap.failVerification()
				ap.hasBadLayers.Store(failure != "already over")
				c.write(ap.Store, differing.Key, differing.content)
				time.Sleep(5 * time.Minute)
				if c.stores().Named("us") == nil {
					t.Fatal("the only intact copy is released")
				}
				check(t, ap.Delete(t.Context(), kept.Key))
				time.Sleep(2 * time.Minute)
				if !ap.has(kept.Layer) || c.stores().Named("us") != nil {
					t.Errorf("the copy or the removal has not finished: %v", c.stores())
				}
			})
		})
	}
}

// REGION-4
func TestARemovalReadsAStoreAgainIfItsVerificationFindsMoreDamage(t *testing.T) {
	for name, isCurrent := range map[string]bool{"current": true, "already over": false} {
		t.Run(name, func(t *testing.T) {
			withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
				live, ap := c.push(50), c.regions["ap"]
				ap.failVerification()
				_, differing := c.startWaitingComparison()
				c.damage(ap.testStore, live)
				ap.failVerification()
				ap.hasBadLayers.Store(isCurrent)
				c.write(ap.Store, differing.Key, differing.content)
				time.Sleep(5 * time.Minute)
				c.expectIn("ap", live)
			})
		})
	}
}

func TestBeforeFinalizationAStepMayEndARemovalThatAwaitsACopy(t *testing.T) {
	withRegionsAt(t, meta.StoreIdentityVersion-1, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		c.addAll()
		c.pushOnlyInUS()
		c.remove("us")
		c.view(func(v *meta.View) {
			if row := v.RegionStores().Named("us"); row == nil || !v.MayEndRemoval(row) {
				t.Errorf("the deleted layers would not be compared before a step that coincides with the last copy: %v", row)
			}
		})
	})
}

// REGION-8
func TestARemovalNoticesWhatChangesDuringItsLastComparison(t *testing.T) {
	for name, change := range map[string]func(*testRegions, testLayer){
		"new damage": func(c *testRegions, kept testLayer) {
			c.damage(c.regions["ap"].testStore, kept)
			c.regions["ap"].failVerification()
		},
		"a backup that is not copied": func(c *testRegions, _ testLayer) { c.backupsPending.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
				kept, large := c.push(20), c.push(8*linkRate)
				c.must(`open_backup {id: "%032x" place: "file"}`, 1)
				c.addAll()
				time.Sleep(2 * time.Minute)
				c.damage(c.primary, kept)
				c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
				released := make(chan struct{})
				c.beforeStep.Store(new(func() {
					defer close(released)
					c.release(kept, large)
				}))
				select {
				case <-released:
				case <-time.After(time.Minute):
					t.Fatal("no step was proposed")
				}
				time.Sleep(4 * time.Second) // The leader reads the large layer for 8 s.
				change(c, kept)
				time.Sleep(5 * time.Minute)
				if c.stores().Named("us") == nil {
					t.Error("the store is released")
				}
			})
		})
	}
}

// REGION-8
func TestARemovalCopiesALayerThatIsDeletedJustBeforeAStepIsApplied(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		c.addAll()
		kept := c.pushOnlyInUS()
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
		c.beforeStep.Store(new(func() { c.release(kept) }))
		time.Sleep(time.Minute)
		if c.beforeStep.Load() != nil || c.stores().Named("us") == nil {
			t.Fatalf("no step was proposed, or the only copy is released: %v", c.stores())
		}
		c.primary.acceptPuts()
		time.Sleep(2 * time.Minute)
		if !c.primary.has(kept.Layer) || c.stores().Named("us") != nil {
			t.Errorf("the copy or the removal has not finished: %v", c.stores())
		}
	})
}

// REGION-8
func TestARemovalCopiesALayerThatIsDeletedWhileItWaits(t *testing.T) {
	for _, version := range []uint32{meta.StoreIdentityVersion - 1, meta.NewestVersion} {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			withRegionsAt(t, version, testTransit, "eu1", func(t *testing.T, c *testRegions) {
				c.addAll()
				kept := c.pushOnlyInUS()
				c.remove("us")
				c.must(`open_backup {id: "%032x" place: "file"}`, 1)
				c.release(kept)
				time.Sleep(time.Minute)
				if c.stores().Named("us") == nil {
					t.Fatal("the only copy is released")
				}
				c.primary.acceptPuts()
				time.Sleep(2 * time.Minute)
				if !c.primary.has(kept.Layer) || c.stores().Named("us") != nil {
					t.Errorf("the copy or the removal has not finished: %v", c.stores())
				}
			})
		})
	}
}

// REGION-8
func TestARemovalWaitsWhileNoStoreCanTakeADeletedLayer(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		kept := c.push(20)
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		c.release(kept)
		c.addAll()
		c.remove("ap")
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
		c.must(`change_region_store {region: "eu" step: REGION_STORE_STEP_LOSE}`)
		time.Sleep(2 * time.Minute)
		if c.stores().Named("us") == nil {
			t.Error("the only copy is released")
		}
	})
}

func TestARemovalKeepsAnIntactCopyOfADeletedLayerAfterAReadError(t *testing.T) {
	for intact, damaged := range map[string]string{"eu": "us", "us": "eu"} {
		t.Run(intact, func(t *testing.T) {
			withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
				kept := c.push(20)
				c.must(`open_backup {id: "%032x" place: "file"}`, 1)
				c.release(kept)
				c.addAll()
				c.remove("ap")
				c.damage(c.regions[damaged].testStore, kept)
				c.regions[intact].blobs.Set(blobstest.Fault{Action: "open", Before: syscall.EIO})
				c.remove("us")
				c.regions[intact].blobs.Set()
				check(t, c.regions[damaged].Delete(t.Context(), kept.Key))
				if c.stores().Named("us") == nil {
					t.Errorf("the removal has finished while the intact copy in %s was unreadable", intact)
				}
				time.Sleep(2 * time.Minute)
				if !c.primary.has(kept.Layer) || c.stores().Named("us") != nil {
					t.Errorf("the intact copy in %s is lost, or the removal has not finished: %v", intact, c.stores())
				}
			})
		})
	}
}

func (c *testRegions) remove(region string) {
	c.must(`change_region_store {region: %q step: REGION_STORE_STEP_REMOVE}`, region)
	time.Sleep(time.Minute)
}
