package million

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

// startFilled starts one node with -million manifests, each with its own tag and blob, plus 1% unreferenced blobs. A test in
// cmd/internal/cli generates the state directly, and the layers' files do not exist.
func startFilled(t *testing.T, o harness.Options) *harness.Cluster {
	t.Helper()
	over := harness.NewDirectory(t)
	// Short delays give garbage collection something to sweep. Scheduled runs are disabled.
	o.ExtraYAML += "gc:\n  schedule: never\n  unsafeshort: true\n  grace: 10s\n  uploads: 10s\n  delay: 1s\n"
	o.DrainDelay, o.InitialNodes, o.NoAccessLog, o.BeforeStart = "0s", 1, true, func(d *harness.Cluster) { prefilled(d, over) }
	d := harness.NewCluster(t, over, o)
	n := d.Nodes[0]
	// Reference the config blob that probes and fill use, so that the short grace period does not delete it.
	harness.Must(t, harness.NewClient(n.URL()).PushBlob(t.Context(), loadgen.ProbeRepo, []byte("{}")))
	harness.Must(t, harness.NewClient(n.URL()).PutManifest(t.Context(), loadgen.ProbeRepo, "first", harness.MediaManifest, loadgen.NumberedManifest(-1)))
	return d
}

// filled is like startFilled, and waits until the node is idle.
func filled(t *testing.T, o harness.Options) *harness.Cluster {
	t.Helper()
	d := startFilled(t, o)
	n := d.Nodes[0]
	// A search makes the node build its package index at full speed. It would otherwise do so slowly, during the measurements.
	_, err := n.CLI("package", "search", "openssl")
	harness.Must(t, err)
	harness.Eventually(t, time.Hour, "the indexing and the pending compactions to finish", func() error {
		if incomplete, err := n.Metric("pontoon_package_index_incomplete"); err != nil || incomplete > 0 {
			harness.Sleep(t.Context(), time.Second)
			return errors.Join(errors.New("the package index is incomplete"), err)
		}
		before := n.CPUTime()
		harness.Sleep(t.Context(), time.Second)
		if ran := n.CPUTime() - before; ran > 50*time.Millisecond {
			return fmt.Errorf("the node used %v of CPU time in one second", ran)
		}
		return nil
	})
	return d
}

// filledPath returns the URL path of a generated manifest, by tag.
func filledPath(i int) string { return fmt.Sprintf("/v2/bench/app-%03d/manifests/n%09d", i%1000, i) }

// prefilled creates the first node's data directory and the store's ownership marker. It runs the generator test in
// cmd/internal/cli, or copies the result of an earlier run from -prepared.
func prefilled(d *harness.Cluster, over *harness.Directory) {
	d.T.Helper()
	n := d.Nodes[0]
	ofSize := filepath.Join(*prepared, fmt.Sprint(*million))
	kept := []string{filepath.Join(ofSize, "data"), filepath.Join(ofSize, "layers")}
	used := []string{filepath.Join(d.DataDir, n.Name), over.Root}
	if _, err := os.Stat(kept[0]); *prepared != "" && err == nil {
		copyAll(d.T, kept, used)
		return
	}
	filler := filepath.Join(d.T.TempDir(), "filler")
	build := exec.Command("go", "test", "-c", "-o", filler, "./cmd/internal/cli")
	build.Dir, build.Env = harness.RepoPath("."), append(os.Environ(), "CGO_ENABLED=0")
	fill := exec.Command(filler, "-test.run", "^TestADataDirectoryIsFilledWithoutRequests$", "-test.timeout", "2h",
		"-fill.config", n.ConfigFile, "-fill.count", fmt.Sprint(*million))
	for _, cmd := range []*exec.Cmd{build, fill} {
		if out, err := cmd.CombinedOutput(); err != nil {
			d.T.Fatalf("%v: %v\n%s", cmd.Args, err, out)
		}
	}
	if *prepared != "" {
		copyAll(d.T, used, kept)
	}
}

// copyAll copies directories, creating the destinations. It syncs them, so that the first pushes do not wait for the
// writeback.
func copyAll(t testing.TB, from, to []string) {
	t.Helper()
	for i := range from {
		if err := os.MkdirAll(to[i], 0o700); err != nil {
			t.Fatal(err)
		}
		for _, cmd := range []*exec.Cmd{exec.Command("cp", "-a", from[i]+"/.", to[i]), exec.Command("sync", "-f", to[i])} {
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
			}
		}
	}
}

// serving measures reads and pushes on a filled node whose state files are in the page cache.
func serving(t *testing.T, n *harness.Node) {
	t.Helper()
	const during = 3 * time.Second
	anyOf := func(count int) func() string { return func() string { return filledPath(rand.IntN(count)) } }
	for _, way := range []struct {
		what string
		path func() string
	}{{"a hundred tags", anyOf(100)}, {"any tag", anyOf(*million)}} {
		loadgen.MeasureCost(t, n, "reads of "+way.what, 16, during, func() func() error { return loadgen.ManifestReader(t, n.Addr, way.path) })
	}
	for _, clients := range []int{1, 16} {
		loadgen.MeasureCost(t, n, "pushes of small images", clients, during, func() func() error { return loadgen.SmallPusher(t, n) })
	}
}

// idleMemory logs a node's memory use after the load. The node first indexes the audit records of the load, and then
// returns unused memory within 20 s.
func idleMemory(t *testing.T, n *harness.Node) {
	t.Helper()
	tell := func(when string) {
		own, err := harness.MemoryStat(n.Proc, "RssAnon:")
		all, allErr := harness.MemoryStat(n.Proc, "VmRSS:")
		harness.Must(t, errors.Join(err, allErr))
		t.Logf("idle, %s: %d MiB resident, %d MiB without the mapped program", when, all/harness.MiB, own/harness.MiB)
	}
	tell("right after the load")
	harness.Sleep(t.Context(), time.Minute)
	tell("a minute later")
}
