package replica

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The job holds one page of each listing, and the copies that it has started. The heap of this test includes both stores, so the
// test counts those rows instead.
func TestMemoryDoesNotGrowWithTheNumberOfLayers(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.pushMany(3*pageSize + 10)
		c.replica.rejectPuts()
		c.lead()
		time.Sleep(untilCopied)
		if queued := c.status().Pending; queued == 0 || queued > 2*pageSize {
			t.Errorf("filling the replica has queued %d layers, want at most two pages", queued)
		}
		c.stop()

		// Finished copies that cannot be recorded, for example without a quorum, stop the copier.
		var id string
		c.view(func(v *meta.View) { row, _ := v.Replica(); id = row.GetId() })
		c.replica.acceptPuts()
		leader := &term{Replica: c.node, id: id}
		copier := newLayerCopier(leader, leader.dequeue)
		for len(copier.done) < maxUnrecorded-100 {
			copier.done = append(copier.done, &metav1.ReplicaCopy{Key: "done"})
		}
		check(t, copier.dispatch(t.Context()))
		copier.workers.Wait()
		if n := len(copier.done); n < maxUnrecorded || n > maxUnrecorded+copyWorkers+1 {
			t.Errorf("the copier holds %d finished copies, want about %d", n, maxUnrecorded)
		}
		check(t, copier.record(t.Context()))
		if len(copier.done)+len(copier.taken) > 0 {
			t.Errorf("the copier still holds %d finished and %d started copies", len(copier.done), len(copier.taken))
		}
	})
}
