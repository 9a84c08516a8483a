package million

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

// TestMeasureGrowth runs each operation that grows with -million manifests once, without concurrent pushes. Unlike the other
// tests, it takes less than an hour for ten million. It also logs CPU times, which can be compared on a busy machine.
// The node builds its package index meanwhile, with a fifth of a core.
func TestMeasureGrowth(t *testing.T) {
	f := newMeasurement(t, startFilled(t, harness.Options{}))
	d, n := f.d, f.node
	f.await("garbage collection: all manifests are linked to their non-distributable layers; unreferenced layers can now be deleted", 0, &struct{}{})
	f.cycle()
	logSizes(d, "after garbage collection")
	serving(t, n)
	logSizes(d, "after reads and pushes")

	backups := t.TempDir()
	d.Options.ExtraYAML += backupSettings(backups)
	n.Proc.Kill()
	began := time.Now()
	d.Restart(n)
	t.Logf("ready %v after a kill", time.Since(began).Round(10*time.Millisecond))
	f.awaitSnapshot(0, "after the restart")
	t.Logf("the node computed for %v meanwhile", n.CPUTime())
	logSnapshotRows(t, backups)
	logSizes(d, "after the backup")

	second := joinIdleCluster(t, d)
	harness.Eventually(t, time.Minute, "the log to be archived", f.archived)
	n.Proc.Kill()
	second.Proc.Kill()
	for _, lost := range d.Nodes {
		harness.Must(t, os.RemoveAll(filepath.Join(d.DataDir, lost.Name)))
	}
	measureRestore(t, d.Sibling("restored", d.Options.ExtraYAML))
}

// joinIdleCluster adds a second node, and measures the time until it is ready.
func joinIdleCluster(t *testing.T, d *harness.Cluster) *harness.Node {
	t.Helper()
	leader, n := d.Nodes[0], d.NewHost()
	d.Nodes = append(d.Nodes, n)
	d.WriteConfig(n)
	began, before := time.Now(), leader.CPUTime()
	n.Start()
	harness.Eventually(t, time.Hour, n.Name+" to be ready", n.Ready)
	t.Logf("a new node: ready after %v, with %v of its CPU time and %v of the leader's",
		time.Since(began).Round(10*time.Millisecond), n.CPUTime(), leader.CPUTime()-before)
	_, err := harness.NewClient(n.URL()).PullImage(t.Context(), loadgen.ProbeRepo, "pulled")
	harness.Must(t, err)
	logSizes(d, "after the join")
	return n
}
