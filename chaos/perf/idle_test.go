package perf

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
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

// TestMeasureIdleDemo measures the CPU use of the nodes of pontoon demo. The first minute is reported separately: the demo kills a
// voter, after which the leader sends heartbeats faster for that long.
func TestMeasureIdleDemo(t *testing.T) {
	if !selected(t) {
		return
	}
	demo := harness.StartProcess(t, harness.LogDir(t), "demo", nil, harness.Binary(t), "demo", "--addr", harness.FreeAddr(t))
	defer func() { harness.Must(t, demo.Terminate(time.Minute)) }()
	harness.Eventually(t, 3*time.Minute, "the demo to print its commands", func() error {
		printed, err := os.ReadFile(demo.Log.Name())
		if err == nil && !strings.Contains(string(printed), "then push again") {
			return fmt.Errorf("it has printed:\n%s", printed)
		}
		return err
	})
	for _, period := range []string{"the minute after its failover", "idle"} {
		before, began := childCPUTimes(t, demo), time.Now()
		harness.Sleep(t.Context(), time.Minute)
		var percents []float64
		for pid, ran := range childCPUTimes(t, demo) {
			percents = append(percents, 100*(ran-before[pid]).Seconds()/time.Since(began).Seconds())
		}
		if len(percents) != 3 {
			t.Fatalf("the demo has %d nodes, want 3", len(percents))
		}
		t.Logf("demo, %s: the busiest node uses %.2f %% of a core; all nodes %.2f", period, slices.Max(percents), percents)
	}
}

// childCPUTimes returns the CPU time of each child of a process, by process ID.
func childCPUTimes(t *testing.T, p *harness.Process) map[int]time.Duration {
	t.Helper()
	lists, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", p.Cmd.Process.Pid))
	harness.Must(t, err)
	times := map[int]time.Duration{}
	for _, list := range lists {
		children, err := os.ReadFile(list)
		harness.Must(t, err)
		for child := range strings.FieldsSeq(string(children)) {
			pid, err := strconv.Atoi(child)
			harness.Must(t, err)
			times[pid], _, err = harness.Usage(pid)
			harness.Must(t, err)
		}
	}
	return times
}
