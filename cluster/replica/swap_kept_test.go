package replica

import (
	"testing"
	"time"
)

// REPLICA-8
func TestASwapCopiesTheDeletedLayersThatBackupsNeed(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		kept, lost := c.push(20), c.push(30)
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		c.release(kept, lost)
		check(t, c.primary.Delete(t.Context(), lost.Key))
		c.lead()
		c.expectComplete(time.Minute)
		c.expectCopies(false, kept)

		c.replica.rejectPuts(kept.Key)
		if err := c.node.PrepareSwap(t.Context()); err == nil {
			t.Fatal("the swap is allowed without the layer")
		}
		c.replica.acceptPuts()
		check(t, c.node.PrepareSwap(t.Context()))
		c.expectCopies(true, kept)
	})
}
