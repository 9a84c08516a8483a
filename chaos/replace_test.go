package chaos

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"
)

// replace kills a node, empties its disk and starts it again, and returns the moment that /readyz says ok: as whoever rebuilds
// hosts in turn does, who asks nothing else.
func (d *deployment) replace(n *node) {
	d.t.Helper()
	n.proc.kill()
	d.forget(n)
	d.configure(n)
	n.binary = ""
	n.start()
	eventually(d.t, settling, n.name+" to be ready on an empty disk", n.ready)
}

// TestDisksAreReplacedInTurn empties the disks of all three nodes, the leader's first, each as soon as the last node is ready,
// while clients push. Every push that was acknowledged is on every node at the end.
func TestDisksAreReplacedInTurn(t *testing.T) { replaceInTurn(t, "") }

// TestHostsAreRebuiltWithThisRelease is the same where an earlier release founded the cluster and leads it at first.
func TestHostsAreRebuiltWithThisRelease(t *testing.T) { eachRelease(t, replaceInTurn) }

// replaceInTurn starts with a program, empty for the one under test, which all new disks are served by.
func replaceInTurn(t *testing.T, program string) {
	t.Parallel()
	d := newDeployment(t, newDirectory(t), options{drain: "0s", quiet: true, before: func(d *deployment) {
		for _, n := range d.nodes {
			n.binary = program
		}
	}})
	traffic := &traffic{registry: d.url(), push: sized(50*time.Millisecond, 250*time.Millisecond)}
	working, stop := context.WithCancel(t.Context())
	defer stop()
	var group sync.WaitGroup
	for i := range 4 {
		group.Go(func() { traffic.pusher(working, i) })
	}
	finish := sync.OnceFunc(func() { stop(); group.Wait() })
	defer finish() // also where a node does not come back
	if err := traffic.goesOn(settling, 8); err != nil {
		t.Fatal(err)
	}
	leader := d.leader(30 * time.Second)
	order := append([]*node{leader}, d.others(leader)...)
	if program != "" { // so that the first new disk meets a leader of the earlier release
		order = append(d.others(leader), leader)
	}
	for _, n := range order {
		began := time.Now()
		d.replace(n)
		t.Logf("%s has a new disk, and was ready after %v", n.name, time.Since(began).Round(100*time.Millisecond))
	}
	if err := traffic.goesOn(settling, 8); err != nil {
		t.Error(err)
	}
	finish()
	for _, violation := range traffic.violations {
		t.Error(violation)
	}
	for _, n := range d.nodes {
		if failed, errs := traffic.pullAll(t.Context(), n); failed > 0 {
			t.Errorf("%d of %d acknowledged images cannot be pulled from %s: %v", failed, len(traffic.images), n.name, errs)
		}
	}
	if *long {
		d.replaceTwoAtOnce(t, traffic)
	}
}

// replaceTwoAtOnce empties two disks of three. That is a majority, so nobody can promise more than that no harm is added:
// neither node is ready, which keeps who waits for it from the last disk, and the cluster is recovered from that.
func (d *deployment) replaceTwoAtOnce(t *testing.T, before *traffic) {
	t.Helper()
	last, lost := d.nodes[0], d.nodes[1:]
	for _, n := range lost {
		n.proc.kill()
		d.forget(n)
		n.start()
	}
	for began := time.Now(); time.Since(began) < 20*time.Second; time.Sleep(100 * time.Millisecond) {
		for _, n := range lost {
			if n.ready() == nil {
				t.Fatalf("%s is ready, and the last disk next to go", n.name)
			}
		}
	}
	for _, n := range d.nodes {
		n.proc.kill()
	}
	for _, n := range lost {
		d.forget(n)
	}
	if _, err := last.cli("cluster", "recover", "--yes"); err != nil {
		t.Fatal(err)
	}
	for _, n := range d.nodes {
		n.start()
		eventually(t, settling, n.name+" to be ready after the recovery", n.ready)
	}
	d.voting()
	for _, n := range d.nodes {
		if failed, errs := before.pullAll(t.Context(), n); failed > 0 {
			t.Error(fmt.Errorf("after the recovery %d images cannot be pulled from %s: %v", failed, n.name, errs))
		}
	}
}
