package replica

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/meta"
)

func atBothVersions(t *testing.T, fn func(*testing.T, *testRegions)) {
	for _, version := range []uint32{meta.StoreIdentityVersion - 1, meta.NewestVersion} {
		t.Run(fmt.Sprint(version), func(t *testing.T) { withRegionsAt(t, version, testTransit, "eu1", fn) })
	}
}

// loseExceptInUS marks a layer as lost, although us has an intact copy.
func (c *testRegions) loseExceptInUS(l testLayer) {
	c.t.Helper()
	check(c.t, c.primary.Delete(c.t.Context(), l.Key))
	check(c.t, c.regions["ap"].Delete(c.t.Context(), l.Key))
	c.dropRecords(l, "us", "eu", "ap")
	if !c.isLost(l) || !c.regions["us"].has(l.Layer) {
		c.t.Fatal("the layer is not marked as lost, or us lacks it")
	}
}

// REGION-11
func TestARemovalWaitsWhileItsCopyOfALostLayerIsUnreadable(t *testing.T) {
	for _, remedy := range []string{"made readable", "deleted"} {
		t.Run(remedy, func(t *testing.T) {
			atBothVersions(t, func(t *testing.T, c *testRegions) {
				l, us := c.push(20), c.regions["us"]
				c.addAll()
				c.loseExceptInUS(l)
				us.blobs.Set(blobstest.Fault{Action: "open", Before: syscall.EIO})
				c.remove("us")
				row := c.stores().Named("us")
				if row == nil {
					t.Fatal("the only intact copy is released")
				}
				err := c.nodes["eu1"].recoverLostLayers(t.Context(), row)
				if err == nil || !strings.Contains(err.Error(), l.Key) || !strings.Contains(err.Error(), "make it readable") {
					t.Errorf("got %v, expected the key and the remedy", err)
				}

				if remedy == "deleted" {
					check(t, us.Delete(t.Context(), l.Key))
				}
				us.blobs.Set()
				time.Sleep(2*retryDelay.Max + untilCopied)
				if c.stores().Named("us") != nil {
					t.Fatalf("the removal has not finished: %v", c.stores())
				}
				if remedy == "made readable" {
					c.expectIn("eu ap", l)
				}
			})
		})
	}
}

// REGION-11
func TestARemovalRecoversALayerThatIsLostWhileItWaits(t *testing.T) {
	atBothVersions(t, func(t *testing.T, c *testRegions) {
		c.addAll()
		blocking := c.pushOnlyInUS()
		l := c.pushTo(20, "eu", "us", "ap")
		c.remove("us")
		c.loseExceptInUS(l)
		c.primary.acceptPuts()
		c.regions["ap"].acceptPuts()
		time.Sleep(10 * time.Minute)
		if c.stores().Named("us") != nil {
			t.Fatalf("the removal has not finished: %v", c.stores())
		}
		c.expectIn("eu ap", blocking, l)
	})
}

// A store that is being filled stays in the cluster, where the scrub searches it for lost layers.
func TestAFillDoesNotWaitForAnUnreadableCopyOfALostLayer(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		l := c.push(20)
		c.addAll()
		c.remove("us")
		check(t, c.primary.Delete(t.Context(), l.Key))
		check(t, c.regions["ap"].Delete(t.Context(), l.Key))
		c.dropRecords(l, "eu", "ap")
		c.regions["us"].blobs.Set(blobstest.Fault{Action: "open", Before: syscall.EIO})
		c.addAll()
		if row := c.stores().Named("us"); row == nil || row.GetScanning() || !c.isLost(l) {
			t.Errorf("the scan has not finished, or the layer is not lost: %v", row)
		}
	})
}
