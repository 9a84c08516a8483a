package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// regionFaults returns the faults of a whole region. Their weights make them about a third of a regional run's faults.
func regionFaults() []fault {
	long := [2]time.Duration{3 * time.Second, 20 * time.Second}
	return []fault{
		{name: "region-cut", weight: 20, regions: true, hold: long, network: true, confined: true, inject: cutOffRegion},
		{name: "region-store-down", weight: 15, stores: true, hold: long, network: true, confined: true, inject: stopRegionStore},
		{name: "region-destroyed", weight: 15, stores: true, exclusive: true, confined: true, inject: destroyRegion},
	}
}

// cutOffRegion does not claim the region's nodes, because they must keep serving pulls (I13).
func cutOffRegion(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	region := rng.IntN(harness.RegionCount)
	if rng.IntN(2) == 0 {
		return healFunc(a.regions.CutOffNodes(region)), "the nodes of " + harness.RegionName(region), nil
	}
	return healFunc(a.regions.CutOff(region)), harness.RegionName(region), nil
}

// stopRegionStore makes one store unreachable, while the nodes of its region keep running.
func stopRegionStore(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	store := a.drawStore(rng)
	mode, detail := []mode{blackHole, resets}[rng.IntN(2)](rng)
	heal, err := a.mesh.Set(proxy.Between(a.mesh.Nodes(), []string{store.name}), mode)
	return healFunc(heal), store.name + " " + detail, err
}

// destroyRegion erases a region's nodes and store. The other regions must accept pushes without an operator. Healing declares
// the store lost, which fails if it had the only copy of a layer, and rebuilds the region.
func destroyRegion(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	region := rng.IntN(harness.RegionCount)
	nodes, name := a.cluster.InRegion(region), harness.RegionName(region)
	for _, n := range nodes {
		a.claim(n)
	}
	a.copies.beginLoss(region)
	rebuild := a.regions.Destroy(a.cluster, region)
	heal := func(ctx context.Context) error {
		survivor := a.cluster.InRegion((region + 1) % harness.RegionCount)[0]
		pushErr := retry(ctx, func() error { return a.checkPush(ctx, survivor) })
		declareErr := retry(ctx, func() error {
			_, err := survivor.CLI("region", "declare-lost", name, "--yes")
			return err
		})
		rebuild()
		for _, n := range nodes {
			a.cluster.WriteConfig(n)
		}
		startErr := startAll(nodes)(ctx)
		survivor.WaitFilled()
		a.copies.endLoss()
		return errors.Join(pushErr, declareErr, startErr, a.waitHealthy())
	}
	return heal, name, nil
}

// checkPush pushes an image with a new blob, and deletes it.
func (a *testbed) checkPush(ctx context.Context, n *harness.Node) error {
	client := a.registryClient(n.Addr, false)
	config := fmt.Appendf(nil, `{"pushed":%d}`, time.Now().UnixNano())
	body := harness.Manifest{MediaType: harness.MediaManifest, Config: new(harness.Describe(harness.MediaConfig, config))}.Encode()
	if err := client.PushBlob(ctx, stormRepo, config); err != nil {
		return err
	}
	err := client.PutManifest(ctx, stormRepo, harness.DigestOf(body), harness.MediaManifest, body)
	return errors.Join(err, a.deleteManifests(ctx, []string{harness.DigestOf(body)}))
}
