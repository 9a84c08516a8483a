package chaos

import (
	"fmt"
	"testing"
	"time"
)

// TestFiguresOfManyNodes grows a cluster from 3 to 50 nodes, of which five vote. It measures how long a node takes to join, what idle
// nodes cost, and pushes and reads of one client. All nodes share this machine: each push is applied and synced by all of them here.
func TestFiguresOfManyNodes(t *testing.T) {
	if !*figures {
		t.Log("NOT RUN: make bench-nodes asks for it")
		return
	}
	// Each node lists all others, which would else be how many found the cluster.
	d := newDeployment(t, newDirectory(t), options{drain: "0s", quiet: true, cluster: []string{"expect: 3"}})
	must(t, pushSmall(t.Context(), at(d.nodes[0].url()), millionRepo, "pulled"))
	for _, size := range []int{3, 5, 10, 25, 50} {
		var joins []time.Duration
		for len(d.nodes) < size {
			began := time.Now()
			d.join()
			joins = append(joins, time.Since(began))
		}
		eventually(t, 2*time.Minute, "all votes to be given", func() error {
			m, err := d.nodes[0].members()
			if err == nil && (len(m.Members) != size || m.Cluster.Voters != d.votersOf(size)) {
				pause(t.Context(), time.Second)
				err = fmt.Errorf("%d members, %d of them vote", len(m.Members), m.Cluster.Voters)
			}
			return err
		})
		t.Logf("%d nodes; the new ones were ready %v (p50) and at most %v after their start", size, percentile(joins, 50), percentile(joins, 100))
		leader, last := d.leader(20*time.Second), d.nodes[size-1]
		if last == leader {
			last = d.nodes[0]
		}
		idleCost(t, d, leader)
		costOf(t, leader, "pushes of small images to the leader", 1, 3*time.Second, func() func() error { return smallPusher(t, leader) })
		costOf(t, last, "reads from "+last.name, 1, time.Second, func() func() error {
			return manifestReader(t, last.addr, func() string { return "/v2/" + millionRepo + "/manifests/pulled" })
		})
		if now := d.leader(20 * time.Second); now != leader {
			t.Logf("the leader has changed from %s to %s", leader.name, now.name)
		}
	}
	d.agree()
}

// idleCost tells what the leader takes while nobody asks for anything, and what the others take on average.
func idleCost(t *testing.T, d *deployment, leader *node) {
	t.Helper()
	others := func() (sum time.Duration) {
		for _, n := range d.others(leader) {
			sum += n.cpu()
		}
		return sum / time.Duration(len(d.nodes)-1)
	}
	pause(t.Context(), 3*time.Second) // what a start leaves to do
	led, followed, began := leader.cpu(), others(), time.Now()
	pause(t.Context(), 10*time.Second)
	percent := func(ran time.Duration) float64 { return 100 * ran.Seconds() / time.Since(began).Seconds() }
	memory, err := memoryOf(leader.proc, "VmRSS:")
	must(t, err)
	t.Logf("idle: the leader takes %.1f %% of a core and %d MiB, another node %.1f %%", percent(leader.cpu()-led), memory/mib, percent(others()-followed))
}
