package replica

import (
	"testing"
	"time"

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
