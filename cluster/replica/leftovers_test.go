package replica

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
)

// GC-11
func TestLeftoversInTheReplicaAreKeptUntilTheirRelease(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		expectCount := func(objects, multiparts int64) {
			t.Helper()
			c.view(func(v *meta.View) {
				row, err := v.Replica()
				check(t, err)
				if row.GetLeftoverObjects().GetKeys() != objects || row.GetLeftoverMultiparts().GetKeys() != multiparts {
					t.Errorf("row = %v, want %d objects and %d multipart uploads", row, objects, multiparts)
				}
			})
		}
		w, err := c.replica.Writer(t.Context(), blobs.Attempt{Name: blobs.Name{Epoch: "e0", Upload: "u", Attempt: "a"}, PartBase: 1, Length: -1})
		check(t, err)
		_, err = w.Write(make([]byte, c.replica.Boundary(0)+1))
		check(t, err)
		_, err = w.Save(t.Context())
		check(t, err)
		w.Abandon()
		time.Sleep(multipartAge)
		c.push(10)
		old, later := newLayer(1), newLayer(1)
		old.Key, later.Key = "e0/old/abn1n", "e0/later/abn2n"
		c.write(c.replica.Store, old.Key, old.content)
		c.lead()
		c.expectComplete(testKeepFor + untilExpired)
		c.must(`raise_version {version: 12}`)
		c.expectComplete(untilExpired)
		c.expectCopies(true, old)
		expectCount(1, 1)

		c.must(`request_cycle {delete_leftovers: true}`)
		time.Sleep(untilCopied)
		expectCount(0, 0)
		c.write(c.replica.Store, later.Key, later.content)
		c.expectComplete(testKeepFor + untilExpired)
		c.expectCopies(false, old)
		c.expectCopies(true, later)
		for upload := range c.replica.ListMultiparts(t.Context(), "") {
			t.Errorf("%+v was not aborted", upload)
		}
	})
}
