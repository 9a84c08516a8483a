package replica

import (
	"cmp"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/meta"
)

// REGION-8
func TestDeletedLayersThatBackupsNeedReachEveryStore(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		kept, lost, node := c.push(20), c.push(30), c.nodes["eu1"]
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		c.release(kept, lost)
		check(t, c.primary.Delete(t.Context(), lost.Key))
		us, ap := c.regions["us"], c.regions["ap"]
		us.rejectPuts(kept.Key)
		ap.rejectPuts(kept.Key)
		c.addAll()
		if sizes, unknown, err := node.KeptOnlyIn(t.Context(), "eu"); len(sizes) != 1 || unknown != 0 || err != nil {
			t.Errorf("only in eu: %v, %d unknown, %v", sizes, unknown, err)
		}
		c.must(`change_region_store {region: "eu" step: REGION_STORE_STEP_REMOVE}`)
		time.Sleep(time.Minute)
		if c.stores().Named("eu") == nil || !node.KeptLayersPending() {
			t.Fatalf("the only copy is released or not reported: %v", c.stores())
		}
		us.acceptPuts()
		ap.acceptPuts()
		time.Sleep(2 * time.Minute)
		if !us.has(kept.Layer) || c.stores().Named("eu") != nil || node.KeptLayersPending() {
			t.Fatalf("the copies or the removal have not finished: %v", c.stores())
		}
		ap.empty(t)
		c.must(`change_region_store {region: "ap" step: REGION_STORE_STEP_LOSE}`)
		time.Sleep(time.Minute)
		if !ap.has(kept.Layer) {
			t.Error("a refilled store lacks the layer")
		}
	})
}

// REGION-9
func TestANewStoreAwaitsTheBackups(t *testing.T) {
	type obstacle func(c *testRegions, kept testLayer) (remove func())
	for name, obstruct := range map[string]obstacle{
		"backups and audit files": func(c *testRegions, _ testLayer) func() {
			c.backupsPending.Store(true)
			return func() { c.backupsPending.Store(false) }
		},
		"a deleted layer": func(c *testRegions, kept testLayer) func() {
			c.regions["ap"].rejectPuts(kept.Key)
			return c.regions["ap"].acceptPuts
		},
		"an unreachable store": func(c *testRegions, _ testLayer) func() {
			c.regions["us"].silent.Store(true)
			time.Sleep(time.Minute)
			return func() { c.regions["us"].silent.Store(false) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
				kept, live := c.push(20), c.push(30)
				c.must(`open_backup {id: "%032x" place: "file"}`, 1)
				c.release(kept)
				c.addAll()
				c.regions["ap"].empty(t)
				removeObstacle := obstruct(c, kept)
				c.must(`change_region_store {region: "ap" step: REGION_STORE_STEP_LOSE}`)
				time.Sleep(time.Minute)
				c.expectIn("ap", live)
				if !c.stores().Named("ap").GetAwaitsBackups() || c.stores().Named("us").GetAwaitsBackups() {
					t.Errorf("only ap must await the backups: %v", c.stores())
				}
				removeObstacle()
				time.Sleep(3 * time.Minute)
				if c.stores().Named("ap").GetAwaitsBackups() || !c.regions["ap"].has(kept.Layer) {
					t.Errorf("the fill has not finished: %v", c.stores())
				}
			})
		})
	}
}

// REGION-9
func TestANewStoreAwaitsALayerThatIsDeletedDuringItsFill(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		kept, live, ap := c.push(20), c.push(30), c.regions["ap"]
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		ap.rejectPuts(kept.Key)
		c.addAll()
		time.Sleep(time.Minute)
		c.expectIn("ap", live)
		c.release(kept)
		time.Sleep(time.Minute)
		if !c.stores().Named("ap").GetAwaitsBackups() {
			t.Errorf("the store is complete without a layer of the backup: %v", c.stores())
		}
		ap.acceptPuts()
		time.Sleep(3 * time.Minute)
		if c.stores().Named("ap").GetAwaitsBackups() || !ap.has(kept.Layer) {
			t.Errorf("the fill has not finished: %v", c.stores())
		}
	})
}

// REGION-9
func TestAFillAwaitsTheBackupsBeforeFinalization(t *testing.T) {
	for _, end := range []string{"copies", "copies without another store", "finalization"} {
		t.Run(end, func(t *testing.T) {
			withRegionsAt(t, meta.StoreIdentityVersion-1, testTransit, "eu1", func(t *testing.T, c *testRegions) {
				live := c.push(30)
				c.addAll()
				time.Sleep(time.Minute)
				c.backupsPending.Store(true)
				c.regions["ap"].empty(t)
				c.must(`change_region_store {region: "ap" step: REGION_STORE_STEP_LOSE}`)
				time.Sleep(3 * time.Minute)
				if row := c.stores().Named("ap"); !meta.Accepts(row) || meta.FillIsComplete(row) {
					t.Errorf("the store must be filling: %v", row)
				}
				if end == "finalization" {
					c.must(`raise_version {version: %d}`, meta.StoreIdentityVersion)
					time.Sleep(time.Minute)
					c.expectIn("ap", live)
					if meta.FillIsComplete(c.stores().Named("ap")) {
						t.Errorf("the store is complete without the backups: %v", c.stores())
					}
				}
				c.regions["us"].silent.Store(end == "copies without another store")
				time.Sleep(time.Minute)
				c.backupsPending.Store(false)
				time.Sleep(3 * time.Minute)
				c.expectIn("ap", live)
				if !meta.FillIsComplete(c.stores().Named("ap")) {
					t.Errorf("the fill has not finished: %v", c.stores())
				}
			})
		})
	}
}

// REGION-9
func TestAFillBeforeFinalizationAwaitsItsOnlySource(t *testing.T) {
	withRegionsAt(t, meta.StoreIdentityVersion-1, testTransit, "ap1 eu1", func(t *testing.T, c *testRegions) {
		c.backupsPending.Store(true)
		c.addAll()
		c.regions["eu"].silent.Store(true)
		time.Sleep(time.Minute)
		c.backupsPending.Store(false) // The usable stores have the same files.
		time.Sleep(3 * time.Minute)
		if meta.FillIsComplete(c.stores().Named("ap")) {
			t.Errorf("the store is complete without the backups: %v", c.stores())
		}
		c.regions["eu"].silent.Store(false)
		time.Sleep(3 * time.Minute)
		if !meta.FillIsComplete(c.stores().Named("ap")) {
			t.Errorf("the fill has not finished: %v", c.stores())
		}
	})
}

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
func TestARemovalNoticesDamageThatIsFoundDuringItsLastComparison(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		kept, large, ap := c.push(20), c.push(8*linkRate), c.regions["ap"]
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
		c.damage(ap.testStore, kept)
		ap.failVerification()
		time.Sleep(5 * time.Minute)
		if c.stores().Named("us") == nil {
			t.Error("the only intact copy is released")
		}
	})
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

func TestTheReadOfTheLastStoreContinuesAfterAnError(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		const layers = 60
		for i := range layers {
			c.push(20 + i)
		}
		c.addAll()
		c.remove("ap")
		c.primary.blobs.Set(blobstest.Fault{Action: "open", N: layers, Before: blobs.ErrUnavailable})
		c.remove("us")
		if reads := c.primary.blobs.Calls("open"); reads > layers+concurrentStats || c.stores().Named("us") != nil {
			t.Errorf("%d reads, stores: %v", reads, c.stores())
		}
	})
}

func (c *testRegions) remove(region string) {
	c.must(`change_region_store {region: %q step: REGION_STORE_STEP_REMOVE}`, region)
	time.Sleep(time.Minute)
}
