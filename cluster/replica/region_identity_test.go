package replica

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// withEntry returns a node in eu that is not running, and has another store in the entry of a region.
func (c *testRegions) withEntry(region string, store *testStore) *Regions {
	cfg := c.nodes["eu1"].cfg
	cfg.Stores = maps.Clone(cfg.Stores)
	cfg.Stores[region] = store.adapter()
	return NewRegions(cfg)
}

func expectNotAdded(t *testing.T, node *Regions, region, reason string) {
	t.Helper()
	if _, err := node.Prepare(t.Context(), region); !strings.Contains(fmt.Sprint(err), reason) {
		t.Errorf("adding %s on a node in %s returns %v, want %q", region, node.Home(), err, reason)
	}
}

func (c *testRegions) addOn(node *Regions, region string) {
	c.t.Helper()
	command, err := node.Prepare(c.t.Context(), region)
	check(c.t, err)
	c.do(command)
}

// REGION-5
func TestAStoreWithTwoNamesIsNotAdded(t *testing.T) {
	withRegions(t, 0, "eu1", func(t *testing.T, c *testRegions) {
		node := c.withEntry("ap", c.primary)
		for _, region := range []string{"ap", "eu", "us"} {
			expectNotAdded(t, node, region, "also the store of region ap")
		}
		node = c.withEntry("ap", c.regions["us"].testStore)
		c.addOn(node, "eu")
		expectNotAdded(t, node, "ap", "also the store of region us")
		expectNotAdded(t, node, "us", "also the store of region ap")
		c.addAll()
	})
}

// REGION-5
func TestAnOlderCopyIsNotTheFirstStore(t *testing.T) {
	withRegions(t, testTransit, "eu1 us1 ap1", func(t *testing.T, c *testRegions) {
		old, later := c.push(10), c.push(20)
		check(t, c.claim(t.Context(), "ap"))
		c.write(c.regions["ap"].Store, old.Key, old.content)
		for _, node := range c.nodes {
			expectNotAdded(t, node, "ap", "which is eu")
		}
		c.addOn(c.nodes["us1"], "eu")
		c.addAll()
		c.expectIn("eu us ap", old, later)
	})
}

// REGION-6
func TestALostStoreIsUsedAgainOnlyOnACommand(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		l := c.push(10)
		c.addAll()
		for _, region := range []string{"ap", "ap", "eu"} {
			c.must(`change_region_store {region: %q step: REGION_STORE_STEP_LOSE}`, region)
			time.Sleep(time.Minute)
			if meta.Accepts(c.stores().Named(region)) {
				t.Fatalf("the lost store of %s is in use", region)
			}
			if err := c.nodes["eu1"].Check(t.Context()); !strings.Contains(fmt.Sprint(err), "`pontoon region add "+region+"`") {
				t.Errorf("the problem does not name the command: %v", err)
			}
			c.addAll()
			c.expectIn("eu us ap", l)
		}
	})
}

// REGION-6
func TestAReplacedStoreIsNotUsedByANodeWithTheOldEntry(t *testing.T) {
	withRegions(t, testTransit, "eu1 us1", func(t *testing.T, c *testRegions) {
		c.addAll()
		c.stops["eu1"]()
		c.must(`change_region_store {region: "ap" step: REGION_STORE_STEP_LOSE}`)
		leader := c.withEntry("ap", newTestStore())
		_, err := leader.Prepare(t.Context(), "ap") // The leader continues a claim that was interrupted.
		check(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var jobs sync.WaitGroup
		defer jobs.Wait()
		jobs.Go(func() { leader.Run(ctx) })
		jobs.Go(func() { leader.Lead(ctx) })
		time.Sleep(30 * time.Second)
		check(t, leader.Check(ctx))
		if err := c.nodes["us1"].Check(ctx); !strings.Contains(fmt.Sprint(err), "has been replaced") {
			t.Errorf("the old store: %v", err)
		}
	})
}

func TestALostStoreIsRefilledAutomaticallyBeforeFinalization(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		c.addAll()
		c.must(`change_region_store {region: "ap" step: REGION_STORE_STEP_LOSE}`)
		system := &metav1.System{ClusterId: "c0", Version: meta.StoreIdentityVersion - 1}
		_, err := regionMarker{Cluster: "c0", Region: "ap"}.next(system, c.stores(), "ap", false)
		check(t, err)
	})
}

// REGION-7
func TestAStoreThatIsRolledBackIsRefilled(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		layers := c.pushMany(40)
		c.addAll()
		ap := c.regions["ap"]
		ap.silent.Store(true)
		time.Sleep(untilCopied)
		check(t, ap.Delete(t.Context(), layers[20].Key))
		ap.silent.Store(false)
		time.Sleep(untilCopied)
		c.expectIn("ap", layers...)

		for _, l := range layers[10:] { // without an outage
			check(t, ap.Delete(t.Context(), l.Key))
		}
		time.Sleep(sampleInterval + untilCopied)
		c.expectIn("ap", layers...)
		check(t, c.nodes["eu1"].Check(t.Context()))
	})
}

// REGION-7
func TestANodeWithAWrongStoreKeepsTheRecordOfTheLastCopy(t *testing.T) {
	withRegions(t, testTransit, "eu1 ap1", func(t *testing.T, c *testRegions) {
		c.addAll()
		l := c.pushTo(10, "eu", "us", "ap")
		node := c.nodes["eu1"]
		wrong := node.Stores(t.Context())[0]
		wrong.Blobs = newTestStore()
		for _, region := range []string{"us", "ap"} {
			check(t, c.regions[region].Delete(t.Context(), l.Key))
		}
		if dropped, err := node.dropMissingCopies(t.Context(), wrong, Listing{}); dropped != "" || err != nil {
			t.Errorf("dropped %q: %v", dropped, err)
		}
	})
}

func TestANodeDoesNotUseACopyOfALiveStore(t *testing.T) {
	withRegions(t, testTransit, "eu1 ap1", func(t *testing.T, c *testRegions) {
		c.addAll()
		marker, _, err := c.regions["ap"].Get(t.Context(), regionMarkerName)
		check(t, err)
		clone := newTestStore()
		_, err = clone.PutIfAbsent(t.Context(), regionMarkerName, marker)
		check(t, err)
		later := c.pushTo(10, "eu", "us", "ap")
		node := c.withEntry("ap", clone)
		ctx, cancel := context.WithCancel(t.Context())
		var jobs sync.WaitGroup
		defer jobs.Wait()
		defer cancel()
		jobs.Go(func() { node.Run(ctx) })
		time.Sleep(untilCopied)
		if err := node.Check(ctx); !strings.Contains(fmt.Sprint(err), "uses a copy of the store") {
			t.Errorf("the copy: %v", err)
		}
		check(t, c.nodes["ap1"].Check(ctx))
		c.expectIn("eu us ap", later)
	})
}

// REGION-6
func TestOnlyTheLastStoreStaysInUse(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		expectRemoved := func(want string) {
			t.Helper()
			for region, store := range c.regions {
				problem, err := ExplainRemoved(t.Context(), c, store.adapter().Objects, region)
				if err != nil || (problem != "") != strings.Contains(want, region) {
					t.Errorf("region %s: got %q, %v; want a problem for %q", region, problem, err, want)
				}
			}
		}
		remove := func(region string) {
			c.must(`change_region_store {region: %q step: REGION_STORE_STEP_REMOVE}`, region)
			time.Sleep(retryDelay.Max + untilCopied)
		}
		c.addAll()
		remove("us")
		remove("ap")
		expectRemoved("us ap")
		remove("eu")
		expectRemoved("us ap")

		command, err := c.nodes["eu1"].Prepare(t.Context(), "eu") // It writes a new marker before the state knows it.
		check(t, err)
		expectRemoved("us ap")
		c.do(command)
		expectRemoved("us ap")
		c.addAll()
		expectRemoved("")
	})
}

func TestALostStoreIsRemovedBeforeFinalization(t *testing.T) {
	withRegionsAt(t, meta.StoreIdentityVersion-1, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		c.pushMany(3)
		c.addAll()
		time.Sleep(time.Minute)
		c.regions["us"].silent.Store(true)
		time.Sleep(untilCopied)
		for _, step := range []string{"REMOVE", "LOSE"} {
			c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_%s}`, step)
			time.Sleep(2*retryDelay.Max + untilCopied)
			if removed := c.stores().Named("us") == nil; removed != (step == "LOSE") {
				t.Errorf("after %s: got %v", step, c.stores())
			}
		}
	})
}
