package chaos

import (
	"context"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// cacheFaults returns the faults that affect only the cache of one node. The fault disk-full covers a full disk under both
// cache and metadata.
func cacheFaults() []fault {
	return []fault{
		{name: "cache-full", weight: 1, confined: true, inject: cacheRule(harness.FaultRule{Point: "cache.write", Action: "fail"})},
		{name: "cache-hang", weight: 1, confined: true, hold: [2]time.Duration{time.Second, 10 * time.Second}, inject: cacheRule(harness.FaultRule{Point: "cache.*", Action: "pause"})},
		{name: "cache-slow", weight: 1, confined: true, inject: cacheRule(harness.FaultRule{Point: "cache.*", Action: "sleep", For: "300ms"})},
		{name: "cache-corrupted", weight: 2, confined: true, inject: cacheFiles(harness.CorruptFiles)},
		{name: "cache-deleted", weight: 1, confined: true, inject: cacheFiles(func(dir string, _ *rand.Rand) error { return os.RemoveAll(dir) })},
	}
}

// cacheRule returns a fault that installs the rule until it is healed.
func cacheRule(r harness.FaultRule) injectFunc {
	return func(ctx context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		n, err := a.take(rng)
		if err == nil {
			err = requireFaultAPI(n)
		}
		if err != nil {
			return nil, "", err
		}
		held, err := n.Faults.Arm(ctx, r)
		return func(ctx context.Context) error { _, err := held.Release(ctx); return err }, n.Name, err
	}
}

// cacheFiles returns a fault that applies do to a cache directory repeatedly until it is healed.
func cacheFiles(do func(dir string, rng *rand.Rand) error) injectFunc {
	return func(ctx context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		own := rand.New(rand.NewPCG(rng.Uint64(), 0))
		n, err := a.take(rng)
		if err != nil {
			return nil, "", err
		}
		dir := a.cluster.CacheDir(n)
		harming, stop := context.WithCancel(context.WithoutCancel(ctx))
		var group sync.WaitGroup
		group.Go(func() {
			for harming.Err() == nil {
				_ = do(dir, own) // may fail, because the node creates and removes files concurrently
				harness.Sleep(harming, 500*time.Millisecond)
			}
		})
		return func(context.Context) error { stop(); group.Wait(); return nil }, n.Name, nil
	}
}
