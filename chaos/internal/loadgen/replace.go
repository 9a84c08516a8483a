package loadgen

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// ReplaceDisksUnderLoad replaces the disks of three nodes one at a time while clients push, and checks that no
// acknowledged image is lost. The nodes start with program, or with the binary under test if it is empty. On their new
// disks they run the binary under test.
func ReplaceDisksUnderLoad(t *testing.T, program string) {
	t.Parallel()
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{DrainDelay: "0s", NoAccessLog: true, BeforeStart: func(d *harness.Cluster) {
		for _, n := range d.Nodes {
			n.Binary = program
		}
	}})
	traffic := &Traffic{URL: d.URL(), PushInterval: harness.FullOrBrief(50*time.Millisecond, 250*time.Millisecond)}
	working, stop := context.WithCancel(t.Context())
	defer stop()
	var group sync.WaitGroup
	for i := range 4 {
		group.Go(func() { traffic.RunPusher(working, i) })
	}
	finish := sync.OnceFunc(func() { stop(); group.Wait() })
	defer finish() // also if a node does not come back
	if err := traffic.WaitForProgress(harness.SettleTimeout, 8); err != nil {
		t.Fatal(err)
	}
	leader := d.Leader(30 * time.Second)
	order := append([]*harness.Node{leader}, d.Others(leader)...)
	if program != "" { // so that the first replaced node joins a leader of the earlier release
		order = append(d.Others(leader), leader)
	}
	for _, n := range order {
		began := time.Now()
		d.ReplaceDisk(n)
		t.Logf("%s has a new disk, and was ready after %v", n.Name, time.Since(began).Round(100*time.Millisecond))
	}
	if err := traffic.WaitForProgress(harness.SettleTimeout, 8); err != nil {
		t.Error(err)
	}
	finish()
	for _, violation := range traffic.Violations {
		t.Error(violation)
	}
	for _, n := range d.Nodes {
		if failed, errs := traffic.PullAll(t.Context(), n); failed > 0 {
			t.Errorf("%d of %d acknowledged images cannot be pulled from %s: %v", failed, len(traffic.Images), n.Name, errs)
		}
	}
	if harness.Long {
		replaceTwoDisks(t, d, traffic)
	}
}

// replaceTwoDisks wipes two of three disks. A majority is lost, so it checks only that no further damage follows: neither
// node becomes ready, which stops a rolling replacement before the last disk, and the cluster can be recovered from that
// disk.
func replaceTwoDisks(t *testing.T, d *harness.Cluster, before *Traffic) {
	t.Helper()
	last, lost := d.Nodes[0], d.Nodes[1:]
	for _, n := range lost {
		n.Proc.Kill()
		d.Wipe(n)
		n.Start()
	}
	for began := time.Now(); time.Since(began) < 20*time.Second; time.Sleep(100 * time.Millisecond) {
		for _, n := range lost {
			if n.Ready() == nil {
				t.Fatalf("%s is ready, and the last disk would be replaced next", n.Name)
			}
		}
	}
	for _, n := range d.Nodes {
		n.Proc.Kill()
	}
	for _, n := range lost {
		d.Wipe(n)
	}
	if _, err := last.CLI("cluster", "recover", "--yes", "--take-ownership"); err != nil {
		t.Fatal(err)
	}
	for _, n := range d.Nodes {
		n.Start()
		harness.Eventually(t, harness.SettleTimeout, n.Name+" to be ready after the recovery", n.Ready)
	}
	d.WaitVoters()
	for _, n := range d.Nodes {
		if failed, errs := before.PullAll(t.Context(), n); failed > 0 {
			t.Error(fmt.Errorf("after the recovery %d images cannot be pulled from %s: %v", failed, n.Name, errs))
		}
	}
}
