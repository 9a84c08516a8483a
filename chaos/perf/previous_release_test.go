package perf

import (
	"fmt"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestCompareWithPreviousRelease pushes to clusters of the previous and the current release in turn, and resolves each
// tag on another node right after its push. This mostly measures how quickly commits reach the nodes. Only one cluster
// runs at a time, because an idle cluster of the previous release noticeably loads a small machine.
func TestCompareWithPreviousRelease(t *testing.T) {
	if !selected(t) {
		return
	}
	if harness.PreviousRelease == "" {
		t.Log("NOT RUN: it needs pontoon-previous in PONTOON_TEST_BIN, which make previous builds")
		return
	}
	for round := range 2 {
		t.Run(fmt.Sprintf("previous, round %d", round+1), func(t *testing.T) {
			oneClient(t, harness.NewCluster(t, harness.NewDirectory(t), harness.Options{BeforeNodeStart: func(n *harness.Node) { n.Binary = harness.PreviousRelease }}))
		})
		t.Run(fmt.Sprintf("this, round %d", round+1), func(t *testing.T) { oneClient(t, harness.NewCluster(t, harness.NewDirectory(t), harness.Options{})) })
	}
}

func oneClient(t *testing.T, d *harness.Cluster) {
	t.Helper()
	var doors []*harness.Client
	for _, n := range d.Nodes {
		doors = append(doors, harness.NewClient(n.URL()))
	}
	var pushed, seen []time.Duration
	for push := range 200 {
		tag, began := fmt.Sprintf("t%d", push), time.Now()
		if err := harness.PushSmall(t.Context(), doors[push%len(doors)], "bench/beside", tag); err != nil {
			t.Fatal(err)
		}
		answered := time.Now()
		if _, err := doors[(push+1)%len(doors)].Resolve(t.Context(), "bench/beside", tag); err != nil {
			t.Fatalf("an acknowledged push is not visible on the next node: %v", err)
		}
		pushed, seen = append(pushed, answered.Sub(began)), append(seen, time.Since(answered))
	}
	t.Logf("one client: push p50 %v, p90 %v; seen by the next node after p50 %v, p90 %v",
		harness.Percentile(pushed, 50), harness.Percentile(pushed, 90), harness.Percentile(seen, 50), harness.Percentile(seen, 90))
	t.Logf("reads at the leader: %v", hammer(t, d.Leader(20*time.Second).Addr, "/v2/bench/beside/manifests/t0", harness.MediaManifest, 64, 4*time.Second))
}
