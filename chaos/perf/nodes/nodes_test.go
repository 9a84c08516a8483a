package nodes

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

var (
	onlySize    = flag.Int("nodes", 0, "measure only a cluster of this size, at least 3; 0: 3, 5, 10, 25 and 50")
	idleSamples = flag.Int("samples", 1, "number of consecutive 10 s samples of the idle cost")
)

// TestMeasureManyNodes grows a cluster from 3 to 50 nodes with up to five voters. It measures join time, idle cost, and
// one client's pushes and reads. All nodes share this machine, which therefore applies and syncs each push once per node.
func TestMeasureManyNodes(t *testing.T) {
	// Set expect, because it would otherwise default to the length of the join list, which names all nodes.
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{DrainDelay: "0s", NoAccessLog: true, ClusterYAML: []string{"expect: 3"}})
	harness.Must(t, harness.PushSmall(t.Context(), harness.NewClient(d.Nodes[0].URL()), loadgen.ProbeRepo, "pulled"))
	sizes := []int{3, 5, 10, 25, 50}
	if *onlySize >= 3 {
		sizes = []int{*onlySize}
	}
	for _, size := range sizes {
		var joins []time.Duration
		for len(d.Nodes) < size {
			began := time.Now()
			d.Join()
			joins = append(joins, time.Since(began))
		}
		harness.Eventually(t, 2*time.Minute, "all voters to be promoted", func() error {
			m, err := d.Nodes[0].Members()
			if err == nil && (len(m.Members) != size || m.Cluster.Voters != d.ExpectedVoters(size)) {
				harness.Sleep(t.Context(), time.Second)
				err = fmt.Errorf("%d members, %d voters", len(m.Members), m.Cluster.Voters)
			}
			return err
		})
		t.Logf("%d nodes; the new ones were ready %v (p50) and at most %v after their start", size, harness.Percentile(joins, 50), harness.Percentile(joins, 100))
		leader, last := d.Leader(20*time.Second), d.Nodes[size-1]
		if last == leader {
			last = d.Nodes[0]
		}
		harness.Sleep(t.Context(), 3*time.Second) // let startup work finish
		for range *idleSamples {
			idleCost(t, d, leader)
		}
		loadgen.MeasureCost(t, leader, "pushes of small images to the leader", 1, 3*time.Second, func() func() error { return loadgen.SmallPusher(t, leader) })
		loadgen.MeasureCost(t, last, "reads from "+last.Name, 1, time.Second, func() func() error {
			return loadgen.ManifestReader(t, last.Addr, func() string { return "/v2/" + loadgen.ProbeRepo + "/manifests/pulled" })
		})
		if now := d.Leader(20 * time.Second); now != leader {
			t.Logf("the leader has changed from %s to %s", leader.Name, now.Name)
		}
	}
	d.WaitConverged()
}

// idleCost logs the idle resource use of the leader and the average of the other nodes.
func idleCost(t *testing.T, d *harness.Cluster, leader *harness.Node) {
	t.Helper()
	others := func() (sum time.Duration) {
		for _, n := range d.Others(leader) {
			sum += n.CPUTime()
		}
		return sum / time.Duration(len(d.Nodes)-1)
	}
	led, followed, began := leader.CPUTime(), others(), time.Now()
	harness.Sleep(t.Context(), 10*time.Second)
	percent := func(ran time.Duration) float64 { return 100 * ran.Seconds() / time.Since(began).Seconds() }
	memory, err := harness.MemoryStat(leader.Proc, "VmRSS:")
	harness.Must(t, err)
	t.Logf("idle: the leader uses %.1f %% of a core and %d MiB, another node %.1f %%",
		percent(leader.CPUTime()-led), memory/harness.MiB, percent(others()-followed))
}
