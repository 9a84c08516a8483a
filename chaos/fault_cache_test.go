package chaos

import (
	"context"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// cacheFaults harm the disk of one node's cache, and nothing else of it. disk-full fills the disk under cache and ledger alike.
func cacheFaults() []fault {
	return []fault{
		{name: "cache-full", weight: 1, confined: true, inject: cacheRule(harness.FaultRule{Point: "cache.write", Action: "fail"})},
		{name: "cache-hang", weight: 1, confined: true, hold: [2]time.Duration{time.Second, 10 * time.Second}, inject: cacheRule(harness.FaultRule{Point: "cache.*", Action: "pause"})},
		{name: "cache-slow", weight: 1, confined: true, inject: cacheRule(harness.FaultRule{Point: "cache.*", Action: "sleep", For: "300ms"})},
		{name: "cache-corrupted", weight: 2, confined: true, inject: cacheFiles(harness.CorruptFiles)},
		{name: "cache-deleted", weight: 1, confined: true, inject: cacheFiles(func(dir string, _ *rand.Rand) error { return os.RemoveAll(dir) })},
	}
}

// cacheRule holds a rule until it is healed.
func cacheRule(r harness.FaultRule) harm {
	return func(ctx context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
		n, err := a.take(chance)
		if err == nil {
			err = noPoints(n)
		}
		if err != nil {
			return nil, "", err
		}
		held, err := n.Faults.Arm(ctx, r)
		return func(ctx context.Context) error { _, err := held.Release(ctx); return err }, n.Name, err
	}
}

// cacheFiles does something to the directory of a cache, again and again until it is healed.
func cacheFiles(do func(dir string, chance *rand.Rand) error) harm {
	return func(ctx context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
		own := rand.New(rand.NewPCG(chance.Uint64(), 0))
		n, err := a.take(chance)
		if err != nil {
			return nil, "", err
		}
		dir := a.d.CacheDir(n)
		harming, stop := context.WithCancel(context.WithoutCancel(ctx))
		var group sync.WaitGroup
		group.Go(func() {
			for harming.Err() == nil {
				_ = do(dir, own) // the node makes and removes files meanwhile
				harness.Sleep(harming, 500*time.Millisecond)
			}
		})
		return func(context.Context) error { stop(); group.Wait(); return nil }, n.Name, nil
	}
}
