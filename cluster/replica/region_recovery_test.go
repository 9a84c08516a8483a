package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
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

// expectRemoval waits for the end of the removal of us.
func (c *testRegions) expectRemoval() {
	c.t.Helper()
	time.Sleep(10 * time.Minute)
	if c.stores().Named("us") != nil {
		c.t.Fatalf("the removal has not finished: %v", c.stores())
	}
}

// REGION-11
func TestARemovalWaitsWhileItsCopyOfALostLayerIsUnreadable(t *testing.T) {
	for name, remedy := range map[string]func(*testRegions, testLayer){
		"made readable": func(c *testRegions, l testLayer) {
			c.regions["us"].blobs.Set()
			c.expectRemoval()
			c.expectIn("eu ap", l)
		},
		"pushed again": func(c *testRegions, l testLayer) {
			l = c.pushLayer(l)
			c.expectRemoval()
			c.expectIn("eu ap", l)
		},
		"deleted": func(c *testRegions, l testLayer) {
			check(c.t, c.regions["us"].Delete(c.t.Context(), l.Key))
			c.expectRemoval()
			if !c.isLost(l) {
				c.t.Error("the layer is not marked as lost")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			atBothVersions(t, func(t *testing.T, c *testRegions) {
				l := c.push(20)
				c.addAll()
				c.loseExceptInUS(l)
				c.regions["us"].blobs.Set(blobstest.Fault{Action: "open", Before: syscall.EIO})
				c.remove("us")
				source, exists := usableStore(c.nodes["eu1"].Stores(t.Context()), c.stores().Named("us"))
				if !exists {
					t.Fatal("the only intact copy is released")
				}
				err := c.nodes["eu1"].recoverUnrecorded(t.Context(), source)
				if err == nil || !strings.Contains(err.Error(), l.Key) || !strings.Contains(err.Error(), "make it readable") {
					t.Errorf("got %v, expected the key and the remedy", err)
				}
				remedy(c, l)
			})
		})
	}
}

// REGION-11
func TestARemovalRecoversALayerThatIsMissingFromItsRecordedStores(t *testing.T) {
	for name, recorded := range map[string]string{"two stores remain": "eu ap", "one store remains": "eu"} {
		t.Run(name, func(t *testing.T) {
			atBothVersions(t, func(t *testing.T, c *testRegions) {
				c.addAll()
				if recorded == "eu" {
					c.remove("ap")
				}
				l := c.pushTo(20, strings.Fields(recorded)...)
				c.write(c.regions["us"].Store, l.Key, l.content)
				c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
				for region := range strings.FieldsSeq(recorded) {
					check(t, c.regions[region].Delete(t.Context(), l.Key))
				}
				c.expectRemoval()
				c.expectIn(recorded, l)
			})
		})
	}
}

// REGION-11
func TestARemovalRecoversALayerWhoseOnlyRecordedStoreWasDeclaredLost(t *testing.T) {
	atBothVersions(t, func(t *testing.T, c *testRegions) {
		c.addAll()
		time.Sleep(time.Minute)
		l := c.pushTo(20, "ap")
		c.write(c.regions["us"].Store, l.Key, l.content)
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
		c.must(`change_region_store {region: "ap" step: REGION_STORE_STEP_REMOVE}`)
		check(t, c.regions["ap"].Delete(t.Context(), l.Key))
		c.must(`change_region_store {region: "ap" step: REGION_STORE_STEP_LOSE}`)
		c.expectRemoval()
		c.expectIn("eu", l)
	})
}

// REGION-11
func TestARemovalRecoversALayerWhoseOnlyRecordedCopyCannotBeCopied(t *testing.T) {
	for name, isDraining := range map[string]bool{"in a draining store": true, "in a remaining store": false} {
		t.Run(name, func(t *testing.T) {
			atBothVersions(t, func(t *testing.T, c *testRegions) {
				c.addAll()
				time.Sleep(time.Minute)
				c.regions["ap"].blobs.Set(blobstest.Fault{Action: "open", Before: syscall.EIO}) // The copiers cannot supply eu.
				l := c.pushTo(20, "ap")
				if isDraining {
					c.must(`change_region_store {region: "ap" step: REGION_STORE_STEP_REMOVE}`)
				}
				c.removeUSWithUnrecordedCopy(l)
				c.expectRemoval()
				c.expectIn("eu", l)
			})
		})
	}
}

// REGION-11
func TestARemovalDoesNotWaitForAnUnreadableCopyOfALayerThatIsIntactElsewhere(t *testing.T) {
	atBothVersions(t, func(t *testing.T, c *testRegions) {
		c.addAll()
		time.Sleep(time.Minute)
		l := c.pushTo(20, "eu")
		c.regions["ap"].rejectPuts(l.Key)
		c.regions["us"].blobs.Set(blobstest.Fault{Action: "open", Before: syscall.EIO})
		c.removeUSWithUnrecordedCopy(l)
		c.expectRemoval()
		c.expectIn("eu", l)
	})
}

// removeUSWithUnrecordedCopy starts the removal of us, which has a copy of a layer that is not recorded.
func (c *testRegions) removeUSWithUnrecordedCopy(l testLayer) {
	c.t.Helper()
	c.write(c.regions["us"].Store, l.Key, l.content)
	c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
	var blob *metav1.Blob
	c.view(func(v *meta.View) { blob, _ = v.StoredBlob(meta.Digest(l.packed())) })
	if c.stores().Has(blob, "us") {
		c.t.Fatal("a copier has recorded the copy")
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
		c.expectRemoval()
		c.expectIn("eu ap", blocking, l)
	})
}

// REGION-11
func TestARemovalWaitsForItsStoreToReturnBeforeItGivesUpALayer(t *testing.T) {
	atBothVersions(t, func(t *testing.T, c *testRegions) {
		c.addAll()
		c.remove("ap")
		l, us := c.pushTo(20, "eu"), c.regions["us"]
		c.write(us.Store, l.Key, l.content)
		readsResume := make(chan struct{})
		c.primary.blobs.Set(blobstest.Fault{Action: "open", Wait: readsResume})
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
		c.damage(c.primary, l)
		time.Sleep(30 * time.Second) // The leader has started to read eu.
		us.silent.Store(true)
		time.Sleep(10 * time.Second)
		close(readsResume)
		time.Sleep(time.Minute)
		us.silent.Store(false)
		c.expectRemoval()
		c.expectIn("eu", l)
	})
}

// REGION-11
func TestARemovalDoesNotWaitForAnUnreadableCopyInAStoreThatWasDeclaredLost(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		c.addAll()
		time.Sleep(time.Minute)
		l := c.pushTo(20, "eu", "us", "ap")
		c.regions["us"].blobs.Set(blobstest.Fault{Action: "open", Before: syscall.EIO})
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_LOSE}`)
		check(t, c.primary.Delete(t.Context(), l.Key))
		check(t, c.regions["ap"].Delete(t.Context(), l.Key))
		c.expectRemoval()
	})
}

// REGION-1
func TestARemovalRecoversNoLayerIntoAStoreThatHasLostItsMarker(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		c.addAll()
		time.Sleep(time.Minute)
		l := c.pushTo(20, "eu", "ap")
		c.write(c.regions["us"].Store, l.Key, l.content)
		listingResumes := make(chan struct{})
		c.primary.blobs.Set(blobstest.Fault{Action: "list", Wait: listingResumes})
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
		check(t, c.regions["ap"].Delete(t.Context(), l.Key))
		time.Sleep(10 * time.Second) // The leader has started to list eu.
		c.primary.empty(t)
		time.Sleep(20 * time.Second)
		close(listingResumes)
		time.Sleep(time.Minute)
		if c.primary.has(l.Layer) || c.stores().Named("us") == nil {
			t.Errorf("the layer was written to the emptied store, or the removal has finished: %v", c.stores())
		}
	})
}

func TestAnUnreadableCopyDoesNotStopTheRecoveryOfOtherLayers(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		layers, leader := c.pushMany(3*concurrentStats), c.nodes["eu1"]
		c.addAll()
		time.Sleep(time.Minute)
		for _, l := range layers {
			c.loseExceptInUS(l)
		}
		source, _ := usableStore(leader.Stores(t.Context()), c.stores().Named("us"))
		source.State = metav1.RegionStoreState_REGION_STORE_STATE_DRAINING // A real removal would retry the read.
		c.regions["us"].blobs.Set(blobstest.Fault{Action: "open", N: 1, Before: syscall.EIO}, blobstest.Fault{Action: "stat", Before: syscall.EIO})
		if err := leader.recoverUnrecorded(t.Context(), source); !errors.Is(err, errMayBeOnlyCopy) {
			t.Errorf("got %v, expected the error of the unreadable copy", err)
		}
		isRecovered := func(l testLayer) bool { return !c.isLost(l) }
		if lost := slices.DeleteFunc(layers, isRecovered); len(lost) != 1 {
			t.Errorf("%d layers are still lost, expected 1", len(lost))
		}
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
