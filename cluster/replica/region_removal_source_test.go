package replica

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// REGION-4. us has no live layers, but may have the only backups, or deleted layers that they need.
func TestBeforeFinalizationAnOutageIsNotMistakenForADeclaredLoss(t *testing.T) {
	for name, test := range map[string]struct {
		oldLeaderSteps, newLeaderSteps []string
		wantsRemoval                   bool
	}{
		"outage":                           {newLeaderSteps: []string{"REMOVE"}},
		"outage before the leader changes": {oldLeaderSteps: []string{"REMOVE"}},
		"declared to this leader":          {newLeaderSteps: []string{"LOSE", "REMOVE"}, wantsRemoval: true},
		"declared to the old leader":       {oldLeaderSteps: []string{"LOSE"}, newLeaderSteps: []string{"REMOVE"}, wantsRemoval: true},
		"declared, and then added again":   {oldLeaderSteps: []string{"LOSE"}, newLeaderSteps: []string{"ADD", "REMOVE"}},
	} {
		t.Run(name, func(t *testing.T) {
			withRegionsAt(t, meta.StoreIdentityVersion-1, testTransit, "eu1 eu2", func(t *testing.T, c *testRegions) {
				c.addAll()
				c.regions["us"].silent.Store(true)
				time.Sleep(2 * time.Minute)
				apply := func(steps []string) {
					for _, step := range steps {
						time.Sleep(time.Minute)
						c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_%s}`, step)
					}
				}
				apply(test.oldLeaderSteps)
				c.stops["eu1"]()
				defer c.leadWith("eu2")()
				apply(test.newLeaderSteps)
				time.Sleep(2*retryDelay.Max + untilCopied)
				if isRemoved := c.stores().Named("us") == nil; isRemoved != test.wantsRemoval {
					t.Fatalf("got removed = %t: %v", isRemoved, c.stores())
				}
				if test.wantsRemoval {
					return
				}
				c.must(`change_region_store {region: "us" step: REGION_STORE_STEP_LOSE}`)
				time.Sleep(2*retryDelay.Max + untilCopied)
				if c.stores().Named("us") != nil {
					t.Errorf("the declaration does not end the removal: %v", c.stores())
				}
			})
		})
	}
}

// leadWith runs the leader's job on a node.
func (c *testRegions) leadWith(node string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var job sync.WaitGroup
	job.Go(func() { c.nodes[node].Lead(ctx) })
	return func() { cancel(); job.Wait() }
}
