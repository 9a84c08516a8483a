package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// storeFaults returns the faults of the S3 server. All are confined, because manifests and tags do not need the store.
func storeFaults() []fault {
	reads := []proxy.Operation{proxy.GetObject, proxy.HeadObject}
	return []fault{
		{name: "s3-slowdown", weight: 1, confined: true, inject: disruptS3(nil, fixedEffect(proxy.Effect{Do: proxy.Refuse}))},
		{name: "s3-errors", weight: 1, confined: true, inject: disruptS3(nil, fixedEffect(proxy.Effect{Do: proxy.Refuse, Code: "InternalError"}))},
		{name: "s3-hang", weight: 1, confined: true, inject: disruptS3(slices.Concat(proxy.Writes(), reads), fixedEffect(proxy.Effect{Do: proxy.Hang}))},
		{name: "s3-lost", weight: 2, confined: true, inject: disruptS3(proxy.Writes(), delayedEffect(proxy.Lose, 0, 2*time.Second))},
		{name: "s3-late", weight: 2, confined: true, inject: disruptS3(proxy.Writes(), delayedEffect(proxy.LateLost, time.Second, maxWriteDelay))},
		{name: "s3-late-answered", weight: 1, confined: true, inject: disruptS3(proxy.Writes(), delayedEffect(proxy.Late, time.Second, 20*time.Second))},
		{name: "s3-twice", weight: 2, confined: true, inject: disruptS3(proxy.Writes(), delayedEffect(proxy.Twice, 0, maxWriteDelay))},
		{name: "s3-truncated", weight: 1, confined: true, inject: disruptS3([]proxy.Operation{proxy.GetObject, proxy.ListObjectsV2}, fixedEffect(proxy.Effect{Do: proxy.Truncate}))},
		{name: "s3-corrupted", weight: 1, confined: true, inject: disruptS3([]proxy.Operation{proxy.GetObject}, fixedEffect(proxy.Effect{Do: proxy.Corrupt}))},
		{name: "s3-lag", weight: 1, confined: true, inject: disruptS3(nil, delayedEffect(proxy.Lag, 100*time.Millisecond, 3*time.Second))},
		{name: "s3-stale", weight: 2, hold: [2]time.Duration{3 * time.Second, 15 * time.Second}, confined: true, inject: staleListings},
		{name: "s3-outage", weight: 1, exclusive: true, confined: true, inject: outageOfStore},
	}
}

// maxWriteDelay is the maximum delay of a write, long after the node has given up on it.
const maxWriteDelay = 90 * time.Second

// lateWriteTimeout is how long the server may take to process a delayed write.
const lateWriteTimeout = time.Minute

// effect draws an effect on S3 requests.
type effect func(rng *rand.Rand) proxy.Effect

func fixedEffect(e proxy.Effect) effect { return func(*rand.Rand) proxy.Effect { return e } }

func delayedEffect(do proxy.Deed, least, most time.Duration) effect {
	return func(rng *rand.Rand) proxy.Effect {
		return proxy.Effect{Do: do, For: least + time.Duration(rng.Int64N(int64(most-least))).Round(time.Millisecond)}
	}
}

// disruptS3 returns a fault that applies an effect to between 10% and 90% of the requests of one node or of all nodes.
func disruptS3(operations []proxy.Operation, what effect) injection {
	return func(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		e, often := what(rng), 0.1+0.8*rng.Float64()
		node, who := "", "all nodes"
		if n := a.cluster.Nodes[rng.IntN(len(a.cluster.Nodes))]; rng.IntN(2) == 0 {
			node, who = n.Name, n.Name
		}
		detail := fmt.Sprintf("%s: %.0f %% of requests", who, 100*often)
		if e.For > 0 {
			detail += fmt.Sprintf(", by %v", e.For)
		}
		return a.drawStore(rng).arm(detail, proxy.Rule{Name: string(e.Do), Node: node, Operations: operations, Chance: often, Effect: e})
	}
}

// arm installs S3 fault rules until they are healed. Delayed requests are still delivered afterwards.
func (s faultyStore) arm(detail string, rules ...proxy.Rule) (func(context.Context) error, string, error) {
	lift, err := s.proxy.Arm(rules...)
	return healFunc(lift), s.name + ", " + detail, err
}

// staleListings makes all listings return old results. Garbage collection finds orphaned keys by listing.
func staleListings(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	return a.drawStore(rng).arm("lists",
		proxy.Rule{Name: string(proxy.Stale), Operations: proxy.Lists(), Effect: proxy.Effect{Do: proxy.Stale}})
}

// outageOfStore makes the store hang or reject requests, for all nodes.
func outageOfStore(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	if rng.IntN(2) == 0 {
		return a.drawStore(rng).arm("hangs", proxy.Rule{Name: "outage", Effect: proxy.Effect{Do: proxy.Hang}})
	}
	return a.drawStore(rng).arm("refuses", proxy.Rule{Name: "outage", Effect: proxy.Effect{Do: proxy.Refuse, Code: "ServiceUnavailable"}})
}
