package upgrade

import (
	"flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

// TestHostsAreRebuiltWithThisRelease replaces all disks of a cluster that an earlier release founded and initially leads.
func TestHostsAreRebuiltWithThisRelease(t *testing.T) { eachRelease(t, loadgen.ReplaceDisksUnderLoad) }

var upgradeSeed = flag.Uint64("seed", 0, "seed of the order of upgrades and kills; 0: a random seed, which is printed")

// eachRelease runs a subtest with the binary of each release.
func eachRelease(t *testing.T, test func(t *testing.T, release string)) {
	harness.EachRelease(t, "6340677", func(t *testing.T, r harness.Release) { test(t, r.Binary) })
}

// TestNodesAreUpgradedAndRollBack upgrades and rolls back the nodes of a released cluster one at a time, with kills,
// while clients write and read. Any node may roll back until the command version is finalized. After that, the earlier
// release must fail to start and explain why.
func TestNodesAreUpgradedAndRollBack(t *testing.T) {
	t.Parallel()
	eachRelease(t, upgradeUnderLoad)
}

func upgradeUnderLoad(t *testing.T, release string) {
	t.Parallel()
	seed := *upgradeSeed
	if seed == 0 {
		seed = rand.Uint64N(1 << 32)
	}
	t.Logf("repeat this run with -seed=%d", seed)
	chance := rand.New(rand.NewPCG(seed, 0))
	u := &harness.Upgrade{T: t, Release: release, IsOld: map[*harness.Node]bool{}}
	d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{DrainDelay: "1s", BeforeStart: func(d *harness.Cluster) {
		u.Cluster = d
		for _, n := range d.Nodes {
			u.Install(n, true)
		}
	}})
	l := loadgen.StartTagLoad(t, d)
	steps := 6
	if harness.Long {
		steps = 24
	}
	for range steps { // random mixtures of versions
		u.SwitchRelease(d.Nodes[chance.IntN(len(d.Nodes))], chance.IntN(2) == 0)
		expectProgress(u, l)
	}
	for _, toOld := range []bool{false, true, false} { // upgrade all, roll back all, and upgrade all again
		for _, n := range slices.Clone(d.Nodes) {
			if u.IsOld[n] != toOld {
				u.SwitchRelease(n, chance.IntN(3) == 0)
				expectProgress(u, l)
			}
		}
	}
	harness.FinalizeUpgrade(t, d.Nodes[0])
	expectProgress(u, l)
	u.ExpectRollbackRejected(d.Nodes[chance.IntN(len(d.Nodes))])
	expectProgress(u, l)
	l.Stop()
	d.WaitConverged()
	l.Verify(d)
}

func expectProgress(u *harness.Upgrade, l *loadgen.TagLoad) {
	u.T.Helper()
	if err := l.WaitForProgress(30 * time.Second); err != nil {
		u.T.Fatal(err)
	}
}
