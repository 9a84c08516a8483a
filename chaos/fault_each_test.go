package chaos

import (
	"cmp"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

// fewFaults are tried on every change. The rest take minutes: -chaos.faults names others, or all.
const fewFaults = "kill-all,power-cut-leader,power-cut-all,swap-addresses"

// TestEachFaultIsSurvived does one fault after the other to a small cluster while clients write and read. Of what was
// acknowledged nothing is lost, nobody ever reads anything else, and after each fault the cluster is whole and all its
// nodes hold the same.
func TestEachFaultIsSurvived(t *testing.T) {
	t.Parallel()
	names := cmp.Or(*chaosFaults, fewFaults)
	if names == "all" {
		names = ""
	}
	kinds, err := chosen(faults(), names)
	if err != nil {
		t.Fatal(err)
	}
	seed := cmp.Or(*chaosSeed, rand.Uint64N(1<<32))
	t.Logf("-chaos.seed=%d hits the same nodes again", seed)
	a := newTestbed(t, runFolder(t, harness.LogDir(t), seed), seed)
	l := loadgen.StartTagLoad(t, a.d)
	for i, f := range kinds {
		if err := l.WaitForProgress(30 * time.Second); err != nil { // or the first fault would meet nothing to lose
			t.Fatal(err)
		}
		survive(t, a, l, f, rand.New(rand.NewPCG(seed, uint64(i))))
		if t.Failed() {
			break
		}
	}
	l.Stop()
	a.d.WaitHealthy(harness.SettleTimeout)
	a.d.WaitConverged()
	l.Verify(a.d)
}

// survive does one fault and demands that all is well again.
func survive(t *testing.T, a *testbed, l *loadgen.TagLoad, f fault, chance *rand.Rand) {
	t.Helper()
	began := time.Now()
	heal, detail, err := f.inject(t.Context(), a, chance)
	if err != nil {
		t.Fatalf("%s: %s: %v", f.name, detail, err)
	}
	harmed := time.Now()
	hold := f.hold
	if hold[1] == 0 {
		hold = [2]time.Duration{time.Second, 2 * time.Second}
	}
	harness.Sleep(t.Context(), hold[0]+time.Duration(chance.Int64N(int64(hold[1]-hold[0]))))
	healing := time.Now()
	if err := heal(t.Context()); err != nil {
		t.Fatalf("%s: %s: heal: %v", f.name, detail, err)
	}
	a.taken, a.claimed = nil, nil
	a.publish()
	a.d.WaitHealthy(harness.SettleTimeout)
	if err := l.WaitForProgress(30 * time.Second); err != nil {
		t.Errorf("%s: %s: %v", f.name, detail, err)
	}
	a.d.WaitConverged()
	t.Logf("%s: %s: injected in %v, held for %v, all well %v later; longest time without an acknowledged write %v", f.name, detail,
		harmed.Sub(began).Round(time.Millisecond), healing.Sub(harmed).Round(time.Millisecond),
		time.Since(healing).Round(time.Millisecond), l.LongestGap(began).Round(time.Millisecond))
}
