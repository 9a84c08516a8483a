package replica

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
)

func TestTheReadOfTheLastStoreContinuesAfterAnError(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		const layers = 60
		for i := range layers {
			c.push(20 + i)
		}
		c.addAll()
		c.remove("ap")
		c.primary.blobs.Set(blobstest.Fault{Action: "open", N: layers, Before: blobs.ErrUnavailable})
		c.remove("us")
		if reads := c.primary.blobs.Calls("open"); reads > layers+concurrentStats || c.stores().Named("us") != nil {
			t.Errorf("%d reads, stores: %v", reads, c.stores())
		}
	})
}

func TestTheReadOfTheLastStoreRestartsIfItsVerificationFindsMoreDamage(t *testing.T) {
	withRegions(t, testTransit, "eu1", func(t *testing.T, c *testRegions) {
		layers, eu := []testLayer{c.push(20), c.push(30)}, c.regions["eu"]
		c.addAll()
		c.remove("ap")
		eu.failVerification()
		resume := make(chan struct{})
		eu.blobs.Set(blobstest.Fault{Action: "open", N: len(layers), Wait: resume, Before: blobs.ErrUnavailable})
		c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_REMOVE}`)
		time.Sleep(10 * time.Second)
		if reads := eu.blobs.Calls("open"); reads != len(layers) {
			t.Errorf("%d reads have started", reads)
		}
		for _, l := range layers {
			c.damage(eu.testStore, l)
		}
		eu.failVerification()
		close(resume)
		time.Sleep(5 * time.Minute)
		c.expectIn("eu", layers...)
	})
}
