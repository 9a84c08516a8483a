package chaos

import (
	"fmt"
	"testing"
	"time"
)

// TestFiguresBesideThePreviousRelease pushes to a cluster of the previous release and to one of this, in turn, and asks another
// node for each tag as soon as its push is answered: what one client waits for is mostly how soon nodes hear of a commit.
// Only one cluster runs at a time: an idle one of the previous release takes enough of a small machine to slow the other down.
func TestFiguresBesideThePreviousRelease(t *testing.T) {
	if !*figures || *previous == "" {
		t.Log("NOT RUN: make bench asks for it, where make previous has built something")
		return
	}
	for round := range 2 {
		t.Run(fmt.Sprintf("previous, round %d", round+1), func(t *testing.T) {
			oneClient(t, newDeployment(t, newDirectory(t), options{wire: func(n *node) { n.binary = *previous }}))
		})
		t.Run(fmt.Sprintf("this, round %d", round+1), func(t *testing.T) { oneClient(t, newDeployment(t, newDirectory(t), options{})) })
	}
}

func oneClient(t *testing.T, d *deployment) {
	t.Helper()
	var doors []*registry
	for _, n := range d.nodes {
		doors = append(doors, at(n.url()))
	}
	var pushed, seen []time.Duration
	for push := range 200 {
		tag, began := fmt.Sprintf("t%d", push), time.Now()
		if err := pushSmall(t.Context(), doors[push%len(doors)], "bench/beside", tag); err != nil {
			t.Fatal(err)
		}
		answered := time.Now()
		if _, err := doors[(push+1)%len(doors)].resolve(t.Context(), "bench/beside", tag); err != nil {
			t.Fatalf("the next node does not know of a push that was answered: %v", err)
		}
		pushed, seen = append(pushed, answered.Sub(began)), append(seen, time.Since(answered))
	}
	t.Logf("one client: push p50 %v, p90 %v; seen by the next node after p50 %v, p90 %v",
		percentile(pushed, 50), percentile(pushed, 90), percentile(seen, 50), percentile(seen, 90))
	t.Logf("reads at the leader: %v", hammer(t, d.leader(20*time.Second).addr, "/v2/bench/beside/manifests/t0", mediaManifest, 64, 4*time.Second))
}
