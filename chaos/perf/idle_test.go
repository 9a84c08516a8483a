package perf

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestMeasureIdleNodes measures the CPU and disk use of idle nodes, without and with a balancer that checks readiness
// every second.
func TestMeasureIdleNodes(t *testing.T) {
	if !selected(t) {
		return
	}
	t.Run("unasked", func(t *testing.T) {
		idleNodes(t, harness.NewCluster(t, harness.NewBucket(t), harness.Options{NoBalancer: true}))
	})
	t.Run("behind HAProxy", func(t *testing.T) { idleNodes(t, harness.NewCluster(t, harness.NewBucket(t), harness.Options{})) })
}

func idleNodes(t *testing.T, d *harness.Cluster) {
	t.Helper()
	const during = time.Minute
	leader := d.Leader(20 * time.Second)
	time.Sleep(15 * time.Second) // let startup work finish
	type cost struct {
		ran     time.Duration
		written int64
	}
	look := func(n *harness.Node) cost {
		ran, written, err := n.Proc.Usage()
		if err != nil {
			t.Fatalf("%s: %v", n.Name, err)
		}
		return cost{ran, written}
	}
	before := map[*harness.Node]cost{}
	for _, n := range d.Nodes {
		before[n] = look(n)
	}
	began := time.Now()
	time.Sleep(during)
	for _, n := range d.Nodes {
		now, role := look(n), "follower"
		if n == leader {
			role = "leader"
		}
		t.Logf("idle %s: %.2f %% of a core, %d KiB written to disk in %v", role, 100*(now.ran-before[n].ran).Seconds()/time.Since(began).Seconds(),
			(now.written-before[n].written)>>10, during)
	}
}
