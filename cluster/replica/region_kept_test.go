package replica

import (
	"testing"
	"time"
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
