package replica

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const testTransit = 1 << 30

func TestALayerCrossesToARegionOnce(t *testing.T) {
	for name, test := range map[string]struct {
		size    int
		transit int64
	}{"small": {100, testTransit}, "buffered": {4 << 20, testTransit}, "without disk space": {4 << 20, 0}} {
		t.Run(name, func(t *testing.T) {
			withRegions(t, test.transit, "eu1 us1 ap1 ap2 ap3", func(t *testing.T, c *testRegions) {
				c.addAll()
				l := c.pushTo(test.size, "eu", "us")
				if _, err := c.storeOf("ap1").Presign(t.Context(), l.Key, time.Minute); !errors.Is(err, blobs.ErrUnsupported) {
					t.Errorf("redirect to a copy that has not arrived: %v", err)
				}
				var readers sync.WaitGroup
				for i := range 12 {
					offset := int64(i%4) * l.Size / 8
					readers.Go(func() {
						time.Sleep(time.Duration(i/4) * time.Second)
						if err := c.pull(fmt.Sprint("ap", 1+i%3), l, offset, l.Size-2*offset); err != nil {
							t.Error(err)
						}
					})
				}
				check(t, c.nodes["eu1"].Fetch(t.Context(), "ap", l.Layer))
				c.expectIn("ap", l)
				readers.Wait()
				time.Sleep(untilCopied)
				if got := c.regions["ap"].received.Load(); got != l.Size || c.regions["us"].blobs.Calls("open") > 0 {
					t.Errorf("%d bytes have crossed, want %d from the nearest region", got, l.Size)
				}
				_, err := c.storeOf("ap1").Presign(t.Context(), l.Key, time.Minute)
				check(t, err)
			})
		})
	}
}

func TestARegionalReadSurvivesFailuresDuringTheDownload(t *testing.T) {
	for name, fail := range map[string]func(c *testRegions, downloader string){
		"source":     func(c *testRegions, _ string) { c.regions["eu"].silent.Store(true) },
		"downloader": func(c *testRegions, downloader string) { c.stops[downloader]() },
	} {
		t.Run(name, func(t *testing.T) {
			withRegions(t, testTransit, "eu1 us1 ap1 ap2", func(t *testing.T, c *testRegions) {
				c.addAll()
				l := c.pushTo(4<<20, "eu", "us")
				nodes := rankNodes([]string{"ap1", "ap2"}, l.Key)
				check(t, c.pull(nodes[1], l, 0, 1<<20))
				if c.regions["ap"].has(l.Layer) {
					t.Error("the first bytes have waited for the whole copy")
				}
				began := time.Now()
				time.AfterFunc(time.Second, func() { fail(c, nodes[0]) })
				check(t, c.pull(nodes[1], l, 0, l.Size))
				if took := time.Since(began); took > 10*time.Second {
					t.Errorf("the read took %v of simulated time", took)
				}
				time.Sleep(time.Second)
				c.expectIn("ap", l)
			})
		})
	}
}

func TestARegionWhoseStoreRejectsCopiesStillServesLayers(t *testing.T) {
	withRegions(t, testTransit, "eu1 us1", func(t *testing.T, c *testRegions) {
		c.addAll()
		c.regions["us"].rejectPuts()
		l := c.pushTo(1<<20, "eu")
		check(t, c.pull("us1", l, 0, l.Size))
		c.regions["us"].acceptPuts()
		time.Sleep(retryDelay.Max*3/2 + untilCopied) // The copy may have reached its longest delay, which pace.Wait extends by up to half.
		c.expectIn("us", l)
	})
}

func TestACutOffRegionFailsAtOnceAndCatchesUp(t *testing.T) {
	withRegions(t, testTransit, "eu1 us1 ap1", func(t *testing.T, c *testRegions) {
		old := c.push(10)
		c.addAll()
		c.regions["eu"].silent.Store(true)
		c.regions["us"].silent.Store(true)
		c.regions["ap"].silent.Store(true)
		time.Sleep(untilCopied)
		l, began := c.pushTo(10, "eu", "us"), time.Now()
		check(t, c.pull("ap1", old, 0, old.Size))
		if err := c.pull("ap1", l, 0, l.Size); !errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, blobs.ErrNotFound) || time.Since(began) > 0 {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
		c.regions["us"].silent.Store(false)
		time.Sleep(untilCopied)
		c.expectIn("eu us ap", l)
	})
}

func TestDamagedRegionalCopiesAreReplaced(t *testing.T) {
	withRegions(t, testTransit, "eu1 us1 ap1", func(t *testing.T, c *testRegions) {
		missing, wrong, gone := c.push(10), c.push(10), c.push(10)
		c.addAll()
		check(t, c.regions["us"].Delete(t.Context(), missing.Key))
		c.damage(c.primary, missing) // the nearest other copy
		check(t, c.pull("us1", missing, 0, missing.Size))
		c.damage(c.regions["us"].testStore, wrong)
		c.nodes["us1"].Suspect(t.Context(), wrong.Key)
		check(t, c.pull("us1", wrong, 0, wrong.Size))
		for _, region := range c.regions {
			check(t, region.Delete(t.Context(), gone.Key))
		}
		if err := c.pull("us1", gone, 0, gone.Size); !errors.Is(err, blobs.ErrUnavailable) {
			t.Errorf("a layer without copies: %v", err)
		}
		c.regions["ap"].rejectPuts()
		badSource := c.pushTo(1<<20, "eu", "us")
		c.damage(c.primary, badSource)
		c.regions["ap"].acceptPuts()
		time.Sleep(3 * untilCopied)
		c.expectIn("eu us ap", missing, wrong, badSource)
		if !c.isLost(gone) {
			t.Error("a layer without copies is not marked as lost")
		}
	})
}

// REGION-10: a listing drops a copy only after it has checked the other stores, so another job can repair the copy in between.
func TestALateReportDoesNotDropARepairedCopy(t *testing.T) {
	for _, order := range []string{"the report comes first", "the loss is declared first"} {
		t.Run(order, func(t *testing.T) {
			withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
				repaired, damaged := c.push(10), c.push(10)
				c.addAll()
				c.damage(c.regions["eu"].testStore, damaged)
				c.damage(c.regions["us"].testStore, damaged)
				c.regions["ap"].silent.Store(true)
				time.Sleep(untilCopied)
				report := func() {
					for _, s := range c.nodes["eu1"].Stores(t.Context()) {
						if s.Region != "ap" {
							check(t, c.nodes["eu1"].dropUnlessRepaired(t.Context(), s, unlimited, repaired.Layer, damaged.Layer))
						}
					}
				}
				const declareLost = `change_region_store {region: "ap" step: REGION_STORE_STEP_LOSE}`
				if order == "the report comes first" {
					report()
					c.must(declareLost)
				} else {
					c.must(declareLost)
					report()
				}
				time.Sleep(untilCopied)
				c.expectIn("eu us", repaired)
				if !c.isLost(damaged) {
					t.Error("a damaged copy is still recorded")
				}
			})
		})
	}
}

func TestRegionalStoresAreFilledRefilledAndRemoved(t *testing.T) {
	withRegions(t, testTransit, "eu1 us1 us2", func(t *testing.T, c *testRegions) { // ap has no node.
		layers, imported := c.pushMany(pageSize+20), c.importInPlace(newLayer(10))
		if _, err := c.nodes["eu1"].Prepare(t.Context(), "us"); err == nil {
			t.Fatal("an empty store can become the first store")
		}
		c.addAll()
		time.Sleep(time.Minute)
		c.expectIn("eu us ap", layers...)
		if c.stores().Required() != 2 {
			t.Fatalf("the two-copy rule has not started: %v", c.stores())
		}

		// An emptied store may be a missing mount. It is not written to until it is declared lost.
		c.primary.empty(t)
		time.Sleep(untilCopied)
		check(t, c.pull("eu1", layers[0], 0, layers[0].Size))
		time.Sleep(untilCopied)
		if err := c.nodes["us1"].Check(t.Context()); !strings.Contains(fmt.Sprint(err), "declare-lost") || c.primary.has(layers[0].Layer) {
			t.Fatalf("an emptied store: %v", err)
		}
		c.must(`change_region_store {region: "eu" step: REGION_STORE_STEP_LOSE}`)
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
		for deadline := time.Now().Add(time.Minute); c.stores().Named("us") != nil; time.Sleep(100 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("the store is not removed: %v", c.stores())
			}
		}
		c.expectIn("eu ap", layers...)
		if c.isLost(imported) {
			t.Error("an imported layer was lost with the first store")
		}
	})
}

func TestTwoRegionsCannotShareAStore(t *testing.T) {
	withRegions(t, 0, "eu1", func(t *testing.T, c *testRegions) {
		c.addAll()
		cfg := c.nodes["eu1"].cfg
		cfg.Stores = map[string]Store{"sa": cfg.Stores["us"]}
		if _, err := NewRegions(cfg).Prepare(t.Context(), "sa"); !strings.Contains(fmt.Sprint(err), "also the store of region us") {
			t.Error(err)
		}
	})
}

// REGION-4
func TestARemovalWaitsForTheOtherStoresAndTheBackups(t *testing.T) {
	for name, obstacle := range map[string]func(*testRegions) *atomic.Bool{
		"store":   func(c *testRegions) *atomic.Bool { return &c.regions["ap"].silent },
		"source":  func(c *testRegions) *atomic.Bool { return &c.regions["us"].silent },
		"backups": func(c *testRegions) *atomic.Bool { return &c.backupsPending },
		"imports": func(c *testRegions) *atomic.Bool { return &c.hasImports },
	} {
		t.Run(name, func(t *testing.T) {
			withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
				c.push(10)
				c.addAll()
				obstacle(c).Store(true)
				time.Sleep(untilCopied)
				c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
				time.Sleep(untilCopied)
				if c.stores().Named("us") == nil {
					t.Fatal("the store was removed too early")
				}
				obstacle(c).Store(false)
				time.Sleep(retryDelay.Max + untilCopied)
				if c.stores().Named("us") != nil {
					t.Errorf("the store is not removed: %v", c.stores())
				}
			})
		})
	}
}

// REGION-4
func TestARemovalDoesNotWaitForAStoreThatWasDeclaredLost(t *testing.T) {
	for _, steps := range [][]string{{"LOSE", "REMOVE"}, {"REMOVE", "LOSE"}} {
		t.Run(steps[0], func(t *testing.T) {
			withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
				c.pushMany(pageSize + 20)
				c.addAll()
				time.Sleep(time.Minute)
				c.regions["us"].silent.Store(true)
				for _, step := range steps {
					time.Sleep(untilCopied)
					c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_%s}`, step)
				}
				time.Sleep(2*retryDelay.Max + untilCopied)
				if c.stores().Named("us") != nil {
					t.Errorf("%v: the store is not removed: %v", steps, c.stores())
				}
			})
		})
	}
}

// REGION-4. Such a store may still have the only backups, or deleted layers that they need.
func TestARemovalWaitsForAnUnusableStoreWithoutRecordedCopies(t *testing.T) {
	for _, steps := range [][]string{{"REMOVE"}, {"REMOVE", "LOSE", "ADD", "REMOVE"}} {
		t.Run(strings.Join(steps, ","), func(t *testing.T) {
			withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
				c.addAll()
				c.regions["us"].silent.Store(true)
				time.Sleep(untilCopied)
				for _, step := range steps {
					c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_%s}`, step)
				}
				time.Sleep(2*retryDelay.Max + untilCopied)
				if c.stores().Named("us") == nil {
					t.Errorf("%v: the store was removed during its outage", steps)
				}
			})
		})
	}
}

// REGION-4
func TestARemovalListsTheRemainingStores(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		layers := c.pushMany(pageSize + 20)
		c.addAll()
		time.Sleep(time.Minute)
		c.write(c.regions["ap"].Store, layers[0].Key, []byte("x"))
		for _, l := range layers {
			check(t, c.primary.Delete(t.Context(), l.Key))
		}
		c.regions["ap"].blobs.Set(blobstest.Fault{Action: "list", Before: blobs.ErrUnavailable})
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
		time.Sleep(5 * time.Minute)
		if c.stores().Named("us") == nil {
			t.Fatal("the store was removed although another cannot be listed")
		}
		c.regions["ap"].blobs.Set()
		time.Sleep(time.Minute)
		if c.stores().Named("us") != nil {
			t.Fatalf("the store is not removed: %v", c.stores())
		}
		c.expectIn("eu ap", layers...)
	})
}

func TestARemovalReadsTheLayersThatTheScrubCouldNotCheck(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		l := c.push(10)
		c.addAll()
		c.damage(c.primary, l)
		c.damage(c.regions["ap"].testStore, l)
		finding := &metav1.ScrubFinding{Digest: l.packed(), Store: primaryName, Key: l.Key, Fault: metav1.ScrubFault_SCRUB_FAULT_ERROR}
		c.do(&metav1.Command{Kind: &metav1.Command_NoteScrub{NoteScrub: &metav1.NoteScrub{Findings: []*metav1.ScrubFinding{finding}}}})
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
		time.Sleep(5 * time.Minute)
		if c.stores().Named("us") != nil {
			t.Fatalf("the store is not removed: %v", c.stores())
		}
		c.expectIn("eu ap", l)
	})
}

func TestAMissingRegionalCopyIsNoRedirectTarget(t *testing.T) {
	withRegions(t, testTransit, "eu1 us1", func(t *testing.T, c *testRegions) {
		l := c.push(10)
		c.primary.blobs.Set()
		_, err := c.storeOf("eu1").Presign(t.Context(), l.Key, time.Minute)
		if reads := c.primary.blobs.Calls("open"); err != nil || reads > 0 {
			t.Errorf("a redirect to the only store has made %d reads: %v", reads, err)
		}
		c.addAll()
		check(t, c.regions["us"].Delete(t.Context(), l.Key))
		if _, err := c.storeOf("us1").Presign(t.Context(), l.Key, time.Minute); err == nil {
			t.Fatal("got a redirect to a missing copy")
		}
		check(t, c.pull("us1", l, 0, l.Size))
		time.Sleep(3 * untilCopied)
		_, err = c.storeOf("us1").Presign(t.Context(), l.Key, time.Minute)
		check(t, err)
	})
}

func TestALayerThatKeepsFailingDoesNotFailTheListingOfItsStore(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		l := c.push(10)
		finding := &metav1.ScrubFinding{Digest: l.packed(), Store: primaryName, Key: l.Key, Fault: metav1.ScrubFault_SCRUB_FAULT_ERROR}
		c.do(&metav1.Command{Kind: &metav1.Command_NoteScrub{NoteScrub: &metav1.NoteScrub{Findings: []*metav1.ScrubFinding{finding}}}})
		failing := blobstest.NewFaulty(c.primary.Store, blobstest.Fault{Action: "open", Before: blobs.ErrUnavailable})
		store := &Listing{Store: failing, Reader: unlimited}
		check(t, ListCopies(t.Context(), c, primaryName, []*Listing{store}, func([]ListedLayer) error { return nil }))
		if store.Err != nil || store.Missing != 1 {
			t.Errorf("got %d missing layers and %v, want one and no error", store.Missing, store.Err)
		}
	})
}

func TestAStoreThatCannotBeWrittenIsTheLastTarget(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		c.addAll()
		eu := c.regions["eu"]
		for name, fault := range map[string]*atomic.Bool{"full": &eu.full, "hanging": &eu.writesHang, "rejected": &eu.rejected} {
			fault.Store(true)
			time.Sleep(2 * untilCopied)
			if last := c.nodes["eu1"].Targets(t.Context())[2]; last.Region != "eu" || last.WriteErr == nil || last.Err != nil {
				t.Errorf("%s: the last target is %s, with %v and %v", name, last.Region, last.WriteErr, last.Err)
			}
			if err := c.nodes["eu1"].Check(t.Context()); !strings.Contains(fmt.Sprint(err), "region eu: it does not accept writes") {
				t.Errorf("%s: the check reports %v", name, err)
			}
			fault.Store(false)
			time.Sleep(untilCopied)
			if first := c.nodes["eu1"].Targets(t.Context())[0]; first.Region != "eu" {
				t.Errorf("%s: after the repair, the first target is %s", name, first.Region)
			}
		}
	})
}

func TestARegionThatReachesOnlyItsOwnStoreGetsLayersFromOtherNodes(t *testing.T) {
	withRegions(t, testTransit, "eu1 us1 ap1", func(t *testing.T, c *testRegions) {
		c.addAll()
		c.regions["eu"].silent.Store(true)
		c.regions["us"].silent.Store(true)
		time.Sleep(untilCopied)
		for _, offset := range []int64{0, 5} {
			l := c.pushTo(1<<20, "eu", "us")
			check(t, c.pull("ap1", l, offset, l.Size-offset))
			c.expectIn("ap", l)
		}
	})
}

func TestTheLostLayersOfAReturningStoreAreRecovered(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		c.addAll()
		us := c.regions["us"]
		us.silent.Store(true)
		time.Sleep(untilCopied)
		intact, damaged := c.pushTo(10, "us"), c.pushTo(10, "us")
		c.damage(us.testStore, damaged)
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_LOSE}`)
		us.silent.Store(false)
		time.Sleep(untilCopied)
		c.addAll()
		c.expectIn("eu us ap", intact)
		if !c.isLost(damaged) {
			t.Fatal("a damaged copy was recorded")
		}
		c.write(us.Store, damaged.Key, damaged.content)
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
		time.Sleep(time.Minute)
		c.expectIn("eu ap", damaged)
	})
}

func TestARemovalReadsTheOnlyRemainingStore(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		l := c.push(10)
		c.addAll()
		c.damage(c.primary, l)
		for _, region := range []string{"ap", "us"} {
			c.must(`change_region_store {region: %q step: REGION_STORE_STEP_REMOVE}`, region)
			time.Sleep(time.Minute)
		}
		c.expectIn("eu", l)
		if len(c.stores().GetStores()) != 1 {
			t.Errorf("the stores are not removed: %v", c.stores())
		}
	})
}

func TestAddingARegionSucceedsIfTheLeaderWritesTheMarkersFirst(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		c.addAll()
		c.stops["eu1"]()
		c.regions["us"].empty(t)
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_LOSE}`)
		cfg := c.nodes["eu1"].cfg
		cfg.Claim = func(ctx context.Context, region string) error {
			_, err := c.nodes["eu1"].mark(ctx, region, false)
			return err
		}
		_, err := NewRegions(cfg).Prepare(t.Context(), "us")
		check(t, err)
	})
}

func TestAFillHasTheBandwidthOfItsTarget(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		c.stops["eu1"]()
		cfg := c.nodes["eu1"].cfg
		cfg.Bandwidth = map[string]int64{"us": 32 << 10}
		node := NewRegions(cfg)
		ctx, cancel := context.WithCancel(t.Context())
		var jobs sync.WaitGroup
		defer jobs.Wait()
		defer cancel()
		jobs.Go(func() { node.Run(ctx) })
		jobs.Go(func() { node.Lead(ctx) })
		l := c.push(4 << 20)
		c.addAll()
		time.Sleep(untilCopied)
		c.expectIn("ap", l)
		if c.regions["us"].has(l.Layer) {
			t.Error("the fill has exceeded its bandwidth")
		}
	})
}

func TestARegionIsIsolatedOnlyIfAnotherAcceptsPushesWithoutItsStore(t *testing.T) {
	withRegions(t, testTransit, "eu1 ap1", func(t *testing.T, c *testRegions) {
		c.addAll()
		for i, fault := range []*atomic.Bool{&c.regions["ap"].cutOff, &c.regions["ap"].silent, &c.regions["us"].silent} {
			fault.Store(true)
			time.Sleep(untilCopied)
			if ap, eu := c.nodes["ap1"].Isolated(), c.nodes["eu1"].Isolated(); ap != (i == 1) || eu {
				t.Errorf("step %d: ap: %t, eu: %t", i, ap, eu)
			}
		}
	})
}
