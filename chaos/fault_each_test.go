package chaos

import (
	"cmp"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

// fewFaults are the faults that CI runs. The others take minutes; -chaos.faults selects them by name, or with "all".
const fewFaults = "kill-all,power-cut-leader,power-cut-all,swap-addresses"

// TestEachFaultIsSurvived injects one fault at a time while clients write and read. No acknowledged write may be lost and no
// read may be wrong. After each fault, the cluster must be healthy and all nodes must have the same state.
func TestEachFaultIsSurvived(t *testing.T) {
	t.Parallel()
	names := cmp.Or(*chaosFaults, fewFaults)
	if names == "all" {
		names = ""
	}
	kinds, err := selectFaults(faults(), names)
	if err != nil {
		t.Fatal(err)
	}
	seed := cmp.Or(*chaosSeed, rand.Uint64N(1<<32))
	t.Logf("-chaos.seed=%d selects the same nodes again", seed)
	a := newTestbed(t, createRunDir(t, harness.LogDir(t), seed), seed, kinds)
	l := loadgen.StartTagLoadWith(t, a.cluster, a.registryClient)
	for i, f := range kinds {
		if err := l.WaitForProgress(30 * time.Second); err != nil { // so that the fault has data to lose
			t.Fatal(err)
		}
		survive(t, a, l, f, rand.New(rand.NewPCG(seed, uint64(i))))
		if t.Failed() {
			break
		}
	}
	l.Stop()
	a.cluster.WaitHealthy(harness.SettleTimeout)
	a.cluster.WaitConverged()
	l.Verify(a.cluster)
}

// survive injects and heals one fault, and checks that the cluster recovers.
func survive(t *testing.T, a *testbed, l *loadgen.TagLoad, f fault, rng *rand.Rand) {
	t.Helper()
	began := time.Now()
	heal, detail, err := f.inject(t.Context(), a, rng)
	if err != nil {
		t.Fatalf("%s: %s: %v", f.name, detail, err)
	}
	harmed := time.Now()
	hold := f.hold
	if hold[1] == 0 {
		hold = [2]time.Duration{time.Second, 2 * time.Second}
	}
	harness.Sleep(t.Context(), hold[0]+time.Duration(rng.Int64N(int64(hold[1]-hold[0]))))
	healing := time.Now()
	if err := heal(t.Context()); err != nil {
		t.Fatalf("%s: %s: heal: %v", f.name, detail, err)
	}
	a.taken, a.claimed = nil, nil
	a.publish()
	a.cluster.WaitHealthy(harness.SettleTimeout)
	if err := l.WaitForProgress(30 * time.Second); err != nil {
		t.Errorf("%s: %s: %v", f.name, detail, err)
	}
	a.cluster.WaitConverged()
	t.Logf("%s: %s: injected in %v, held for %v, healthy %v later; longest time without an acknowledged write %v", f.name, detail,
		harmed.Sub(began).Round(time.Millisecond), healing.Sub(harmed).Round(time.Millisecond),
		time.Since(healing).Round(time.Millisecond), l.LongestGap(began).Round(time.Millisecond))
}
