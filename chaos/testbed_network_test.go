package chaos

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// faultyStore is an S3 server behind a fault proxy.
type faultyStore struct {
	name   string // in the mesh
	bucket *harness.Bucket
	proxy  *proxy.S3
}

// startStores starts one store, or one for each region.
func (a *testbed) startStores(seed uint64) {
	start := func(name string) *harness.Bucket {
		bucket := harness.NewBucket(a.t)
		s3 := proxy.NewS3(proxy.S3Config{Target: bucket.Addr(), Seed: seed})
		a.t.Cleanup(func() { harness.Must(a.t, s3.Close()) })
		a.stores = append(a.stores, faultyStore{name, bucket, s3})
		return bucket
	}
	if hasRegionStores() {
		for region := range harness.RegionCount {
			a.copies.Buckets = append(a.copies.Buckets, start(harness.RegionName(region)))
		}
	} else {
		start("s3")
	}
	a.bucket = a.stores[0].bucket
	if hasRegions() {
		a.regions = harness.NewRegions(a.t, a.mesh, a.copies.Buckets)
	}
}

// drawStore returns a random store.
func (a *testbed) drawStore(rng *rand.Rand) faultyStore { return a.stores[rng.IntN(len(a.stores))] }

// corruptedResponses returns the number of S3 responses that faults have corrupted.
func (a *testbed) corruptedResponses() (count int64) {
	for _, store := range a.stores {
		count += store.proxy.Counts()[string(proxy.Corrupt)].Fired
	}
	return count
}

// connect connects a node to the mesh before each of its starts.
func (a *testbed) connect(n *harness.Node) {
	a.t.Helper()
	harness.JoinMesh(a.mesh, n)
	if hasRegions() {
		a.regions.Place(n)
	}
	a.route()
}

// route sends the current routes to all nodes that are not under a fault. The others get them after the storm.
func (a *testbed) route() {
	if a.cluster == nil { // the first nodes are starting; they get the routes once all of them run
		return
	}
	harness.SendRoutes(a.mesh, slices.DeleteFunc(slices.Clone(a.cluster.Nodes), func(n *harness.Node) bool { return !a.isFree(n) }))
}

// storage returns a node's storage configuration. Each node reaches a store through its own TCP proxy and its own listener
// of the S3 fault proxy.
func (a *testbed) storage(n *harness.Node) string {
	a.t.Helper()
	addr := func(index int) string {
		store := a.stores[index]
		if a.mesh.Line(n.Name, store.name) == nil {
			target, err := store.proxy.Door(n.Name)
			harness.Must(a.t, err)
			_, err = a.mesh.Connect(n.Name, store.name, target)
			harness.Must(a.t, err)
		}
		return a.mesh.Line(n.Name, store.name).Addr()
	}
	if hasRegionStores() {
		return a.regions.StorageYAML(addr)
	}
	return strings.ReplaceAll(a.bucket.YAML(), a.bucket.Addr(), addr(0))
}
