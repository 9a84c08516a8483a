package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/cluster/owner"
)

// extend appends bytes to a stored layer.
func (c *testCluster) extend(in *testStore, l testLayer) {
	c.write(in.Store, l.Key, slices.Concat(l.content, []byte("extra")))
}

// overwriteWithLonger replaces a stored layer with a longer object that does not start with the layer.
func (c *testCluster) overwriteWithLonger(in *testStore, l testLayer) {
	c.write(in.Store, l.Key, slices.Concat([]byte("extra"), l.content))
}

func TestACopyWithExtraBytesDoesNotDisableItsStore(t *testing.T) {
	withRegions(t, testTransit, "eu1 us1 us2", func(t *testing.T, c *testRegions) {
		l := c.push(10)
		c.addAll()
		c.extend(c.regions["us"].testStore, l)
		time.Sleep(10 * time.Minute)
		check(t, c.pull("us1", l, 0, l.Size))
		c.expectIn("eu us ap", l)
		for _, node := range c.nodes {
			check(t, node.Check(t.Context()))
		}
	})
}

func TestClientsAreNotRedirectedToACopyWithExtraBytes(t *testing.T) {
	withRegions(t, testTransit, "eu1 us1", func(t *testing.T, c *testRegions) {
		l := c.push(10)
		c.addAll()
		c.extend(c.regions["us"].testStore, l)
		_, err := c.storeOf("eu1").Presign(t.Context(), l.Key, time.Minute)
		check(t, err)
		if _, err := c.storeOf("us1").Presign(t.Context(), l.Key, time.Minute); !errors.Is(err, blobs.ErrUnsupported) {
			t.Errorf("Presign = %v", err)
		}
	})
}

func TestAListingCountsALongerObjectOnlyIfItStartsWithTheLayer(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		extended, wrong := c.push(10), c.push(20)
		c.extend(c.primary, extended)
		c.overwriteWithLonger(c.primary, wrong)
		list := func() (found []string) {
			listing := &Listing{Store: c.primary.adapter().Blobs}
			check(t, ListCopies(t.Context(), c, primaryName, []*Listing{listing}, func(page []ListedLayer) error {
				for _, l := range page {
					if l.Found > 0 {
						found = append(found, l.Key)
					}
				}
				return listing.Err
			}))
			return found
		}
		if found := list(); !slices.Equal(found, []string{extended.Key}) {
			t.Errorf("found %v, expected only %s", found, extended.Key)
		}
		c.primary.blobs.Set(blobstest.Fault{Action: "open", Before: errors.New("the object is archived")})
		if found := list(); len(found) > 0 {
			t.Errorf("the unreadable objects %v count as copies", found)
		}
	})
}

func TestARemovalRepairsTheLastStoreFromACopyWithExtraBytes(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		l := c.push(20)
		c.addAll()
		c.remove("ap")
		c.extend(c.regions["us"].testStore, l)
		c.damage(c.primary, l)
		c.remove("us")
		time.Sleep(2 * time.Minute)
		if !c.primary.has(l.Layer) || c.stores().Named("us") != nil {
			t.Errorf("the last store has no intact copy, or the removal has not finished: %v", c.stores())
		}
	})
}

func TestARemovalKeepsACopyOfADeletedLayerWithExtraBytes(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		kept, us := c.push(20), c.regions["us"]
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		c.release(kept)
		c.addAll()
		c.remove("ap")
		c.extend(us.testStore, kept)
		c.damage(c.primary, kept)
		c.remove("us")
		if !us.has(kept.Layer) || c.stores().Named("us") == nil {
			t.Fatal("the only intact copy is overwritten or released")
		}
		check(t, c.primary.Delete(t.Context(), kept.Key))
		time.Sleep(2 * time.Minute)
		if !c.primary.has(kept.Layer) || c.stores().Named("us") != nil {
			t.Errorf("the copy or the removal has not finished: %v", c.stores())
		}
	})
}

func TestAFillWaitsWhileTheOnlyCopyOfADeletedLayerIsTooLong(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		kept := c.push(20)
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		c.release(kept)
		c.extend(c.primary, kept)
		c.addAll()
		time.Sleep(time.Minute)
		if !c.stores().Named("us").GetAwaitsBackups() {
			t.Errorf("the fill is complete without the layer: %v", c.stores())
		}
		c.write(c.primary.Store, kept.Key, kept.content)
		time.Sleep(3 * time.Minute)
		if c.stores().Named("us").GetAwaitsBackups() || !c.regions["us"].has(kept.Layer) {
			t.Errorf("the fill has not finished: %v", c.stores())
		}
	})
}

func TestASwapCopiesADeletedLayerWithExtraBytes(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		kept := c.push(20)
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		c.release(kept)
		c.extend(c.primary, kept)
		c.lead()
		c.expectComplete(time.Minute)
		check(t, c.node.PrepareSwap(t.Context()))
		c.expectCopies(true, kept)
	})
}

func TestASwapDoesNotOverwriteADifferentLongerCopyOfADeletedLayer(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		kept := c.push(20)
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		c.release(kept)
		c.lead()
		c.expectComplete(time.Minute)
		c.extend(c.replica, kept)
		check(t, c.node.PrepareSwap(t.Context()))
		c.damage(c.primary, kept)
		if err := c.node.PrepareSwap(t.Context()); !strings.Contains(fmt.Sprint(err), "backup verify") {
			t.Errorf("the copies differ, but PrepareSwap = %v", err)
		}
		c.expectCopies(true, kept)
		check(t, c.primary.Delete(t.Context(), kept.Key))
		check(t, c.node.PrepareSwap(t.Context()))
	})
}

func TestAFillDoesNotCopyALongerObjectWhileTheIntactCopyIsUnavailable(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		kept, ap := c.push(20), c.regions["ap"]
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		c.release(kept)
		c.addAll()
		time.Sleep(time.Minute)
		c.overwriteWithLonger(c.primary, kept)
		ap.empty(t)
		c.regions["us"].blobs.Set(blobstest.Fault{Action: "open", Before: blobs.ErrUnavailable})
		c.must(`change_region_store {region: "ap" step: REGION_STORE_STEP_LOSE}`)
		time.Sleep(time.Minute)
		c.regions["us"].blobs.Set()
		time.Sleep(2 * time.Minute)
		if !ap.has(kept.Layer) {
			t.Error("the refilled store has no intact copy")
		}
	})
}

func TestARemovalWaitsWhileLongerObjectsDifferFromADeletedLayer(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		kept, ap := c.push(20), c.regions["ap"]
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		c.release(kept)
		c.addAll()
		time.Sleep(time.Minute)
		c.overwriteWithLonger(c.primary, kept)
		c.overwriteWithLonger(ap.testStore, kept)
		if sizes, _, err := c.nodes["eu1"].KeptOnlyIn(t.Context(), "us"); len(sizes) != 1 || err != nil {
			t.Errorf("only in us: %v, %v", sizes, err)
		}
		c.remove("us")
		if c.stores().Named("us") == nil {
			t.Fatal("the only intact copy is released")
		}
		check(t, c.primary.Delete(t.Context(), kept.Key))
		c.extend(ap.testStore, kept)
		time.Sleep(2 * time.Minute)
		if !c.primary.has(kept.Layer) || c.stores().Named("us") != nil {
			t.Errorf("the copy or the removal has not finished: %v", c.stores())
		}
	})
}

func TestACorruptCopyDoesNotConfirmALongerObject(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		kept := c.push(20)
		c.must(`open_backup {id: "%032x" place: "file"}`, 1)
		c.release(kept)
		c.addAll()
		time.Sleep(time.Minute)
		c.overwriteWithLonger(c.regions["ap"].testStore, kept)
		c.primary.blobs.Set(blobstest.Fault{Action: "open", Before: blobs.ErrCorrupt})
		c.remove("us")
		if c.stores().Named("us") == nil {
			t.Error("the only intact copy is released")
		}
	})
}

func TestAComparisonAcceptsACopyWithExtraBytes(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		extended, wrong := c.push(10), c.push(20)
		c.lead()
		c.expectComplete(untilCopied)
		c.extend(c.replica, extended)
		c.overwriteWithLonger(c.replica, wrong)
		m := &maintenance{term: &term{Replica: c.node}, requested: true}
		page, _, err := m.readLayers(t.Context(), primaryName, "")
		check(t, err)
		missing, err := m.compareListing(t.Context(), page, "", "", nil)
		if err != nil || !slices.Equal(missing, []string{wrong.Key}) {
			t.Errorf("missing = %v, %v; expected only %s", missing, err, wrong.Key)
		}
	})
}

func TestStatFallsBackToACopyWithExtraBytes(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		l := c.push(20)
		c.lead()
		c.expectComplete(untilCopied)
		c.notOwner.Store(true) // The primary store is not repaired.
		c.extend(c.replica, l)
		c.write(c.primary.Store, l.Key, l.content[:5])
		if size, err := c.node.Fallback(c.primary.blobs).Stat(t.Context(), l.Key); size < l.Size || err != nil {
			t.Errorf("Stat = %d, %v", size, err)
		}
	})
}

func TestExtraBytesDoNotMakeTheStoreInUseLookLikeACopy(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.extend(c.primary, c.push(10))
		sample, err := owner.Layers(t.Context(), c, primaryName)
		check(t, err)
		if complete, err := owner.HasLayers(t.Context(), c.primary.blobs, sample); len(sample) == 0 || !complete || err != nil {
			t.Errorf("HasLayers(%v) = %t, %v", sample, complete, err)
		}
	})
}
