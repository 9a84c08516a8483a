package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// recoveryBound returns the time limit of I11 on a machine that the nodes share with their clients.
func recoveryBound() time.Duration { return time.Duration(float64(recoveryLimit) * (*chaosScale)) }

// checkRecovery checks that the cluster recovers in time after all faults are healed (I11), and then leaves it undisturbed
// briefly. A late recovery is inconclusive if a lack of CPU time explains it. A run without a recovery never passes:
// it is VOID in that case, and FAIL otherwise.
func (r *chaosRun) checkRecovery() {
	r.t.Helper()
	began, stopMeasuring := time.Now(), measureStarvation(r.testbed.cluster.Nodes)
	var failure error
	recovered := r.poll(recoveryBound()+harness.SettleTimeout, func(context.Context) bool {
		err := r.checkServing()
		if err != nil {
			failure = err
		}
		return err == nil
	})
	took, healed, starved := time.Since(began), harness.Stalls.Elapsed(began), stopMeasuring()
	if !recovered {
		if !starvationExplains(took, starved) {
			r.workload.violation("I11", "%v after the last fault was healed: %v", took, failure)
		}
		r.t.Fatalf("the cluster has not recovered after %v, of which nodes waited %v for a CPU: %v", took, starved, failure)
	}
	r.healed = append(r.healed, healed)
	late := healed > recoveryBound()
	if late {
		r.t.Logf("recovery took %v, of which nodes waited %v for a CPU; the last error was: %v", took, starved, failure)
	}
	if late && starvationExplains(took, starved) {
		r.t.Log("EXCUSED: the machine is overloaded, so this recovery does not count for I11")
	} else {
		for _, n := range r.testbed.cluster.Nodes {
			r.watcher.recovered(check.Recovery{Node: n.Name, Healthy: healed})
		}
	}
	for _, n := range r.testbed.cluster.Nodes {
		if !r.poll(harness.SettleTimeout, func(context.Context) bool { failure = checkTolerance(n); return failure == nil }) {
			r.workload.violation("I11", "%v after it was healthy: %v", harness.SettleTimeout, failure)
			break
		}
	}
	if hasRegions() {
		r.checkPlacement()
	}
	r.testbed.route()
	harness.Sleep(r.ctx, calmTime)
}

// starvationExplains reports whether a recovery was in time, apart from waiting for a CPU. It uses the limit without
// -chaos.scale, which already allows for such waiting.
func starvationExplains(took, starved time.Duration) bool { return took-starved <= recoveryLimit }

// cpuWaits holds, by thread, the total time that it was runnable but not running. A thread that sleeps, is blocked or
// computes does not add to it.
type cpuWaits map[string]time.Duration

// readCPUWaits reads the scheduler's statistics. Threads that have exited, and kernels without statistics, report no wait.
func readCPUWaits(nodes []*harness.Node) cpuWaits {
	waits := cpuWaits{}
	for _, n := range nodes {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", n.Proc.Cmd.Process.Pid)) // the pattern is valid
		for _, file := range files {
			var ran, waited time.Duration
			content, _ := os.ReadFile(file)
			_, err := fmt.Sscan(string(content), &ran, &waited)
			if err == nil {
				waits[file] = waited
			}
		}
	}
	return waits
}

// longestSince returns the longest wait of one thread in an interval. A sum would count simultaneous waits repeatedly.
func (w cpuWaits) longestSince(before cpuWaits, interval time.Duration) (longest time.Duration) {
	for thread, waited := range w {
		longest = max(longest, waited-before[thread])
	}
	return min(longest, interval)
}

// measureStarvation measures how long the nodes wait for a CPU until stop is called. harness.Stalls cannot see that, because
// the scheduler keeps waking its mostly idle thread on time.
func measureStarvation(nodes []*harness.Node) (stop func() time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan time.Duration)
	go func() {
		var starved time.Duration
		for before := readCPUWaits(nodes); ctx.Err() == nil; {
			began := time.Now()
			harness.Sleep(ctx, pollInterval)
			now := readCPUWaits(nodes)
			starved += now.longestSince(before, time.Since(began))
			before = now
		}
		result <- starved
	}()
	return func() time.Duration {
		cancel()
		return <-result
	}
}

func TestOnlyStarvationAllowsLateRecovery(t *testing.T) {
	const took = 30 * time.Second
	before := cpuWaits{"a": time.Hour}
	for name, c := range map[string]struct {
		after   cpuWaits
		excused bool
	}{
		"starved":       {cpuWaits{"a": time.Hour + 25*time.Second}, true},
		"blocked":       {before, false},
		"ordinary load": {cpuWaits{"a": time.Hour + 15*time.Second, "b": 15 * time.Second}, false},
		"no statistics": {nil, false},
	} {
		if got := starvationExplains(took, c.after.longestSince(before, took)); got != c.excused {
			t.Errorf("%s: excused is %v", name, got)
		}
	}
}

// checkServing returns nil if every node is ready, has caught up with the others, and accepts a write. It writes to all nodes
// at once, because its own duration counts as recovery time.
func (r *chaosRun) checkServing() error {
	nodes, highest := r.testbed.cluster.Nodes, uint64(0)
	for _, n := range nodes {
		if _, err := readDebug(n, "/readyz"); err != nil {
			return fmt.Errorf("%s is not ready: %w", n.Name, err)
		}
		s, err := readState(n)
		if err != nil {
			return err
		}
		highest = max(highest, s.Applied)
	}
	var group sync.WaitGroup
	errs := make([]error, len(nodes))
	for i, n := range nodes {
		group.Go(func() { errs[i] = r.checkNodeServing(n, highest) })
	}
	group.Wait()
	return errors.Join(errs...)
}

// checkNodeServing returns nil if the node accepts a push and a deletion, and has then applied the index.
func (r *chaosRun) checkNodeServing(n *harness.Node, index uint64) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	client, base := r.epochs.janitor.client, "https://"+n.Addr
	body := smallManifest("calm "+n.Name, int(time.Now().UnixNano()))
	err := expectStatus(http.StatusCreated)(exchange(ctx, client, base, putManifest("fixed", "calm-"+n.Name, body)))
	if err == nil {
		err = expectStatus(http.StatusAccepted)(exchange(ctx, client, base, deleteManifest("fixed", harness.DigestOf(body))))
	}
	if err != nil {
		return fmt.Errorf("write through %s: %w", n.Name, err)
	}
	s, err := readState(n)
	if err == nil && s.Applied < index {
		return fmt.Errorf("%s has applied %d, another %d before", n.Name, s.Applied, index)
	}
	return err
}

// checkTolerance returns nil if the node reports that the cluster tolerates a failure.
func checkTolerance(n *harness.Node) error {
	body, err := readDebug(n, "/metrics")
	if err == nil && readMetrics(body)["pontoon_failure_tolerance"] < 1 {
		return fmt.Errorf("%s reports that no node may fail", n.Name)
	}
	return err
}

// readDebug reads a page of a node's debug listener. The harness gives up after a second or two, to skip paused nodes. Here no
// node is paused, and a slow one would fail every attempt.
func readDebug(n *harness.Node, path string) ([]byte, error) {
	return harness.HTTPGet("http://"+n.DebugAddr+path, requestTimeout)
}

func readState(n *harness.Node) (s harness.NodeState, err error) {
	body, err := readDebug(n, "/debug/state")
	if err == nil {
		err = json.Unmarshal(body, &s)
	}
	return s, err
}
