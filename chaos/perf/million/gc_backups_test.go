package million

import (
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

var backupRounds = flag.Int("backups", 1, "number of snapshots during which TestMeasureBackups measures pushes")

// TestMeasureGC measures garbage collection with -million manifests: cycles, concurrent pushes and memory. It enforces no thresholds.
func TestMeasureGC(t *testing.T) {
	f := newMeasurement(t, filled(t, harness.Options{}))
	f.during("a cycle that condemns and deletes one blob in a hundred", 1, f.cycle)
	f.during("cycles that find nothing", harness.FullOrBrief(6, 4), f.cycle)
}

// TestMeasureBackups measures backups with -million manifests: snapshots without and with concurrent pushes, the time from a
// restore to the first pull, and the memory of each. It enforces no thresholds and checks only that no data is lost.
func TestMeasureBackups(t *testing.T) {
	backups := t.TempDir()
	f := newMeasurement(t, filled(t, harness.Options{ExtraYAML: backupSettings(backups)}))
	f.awaitSnapshot(0, "during the node's start")
	logSnapshotRows(t, backups)
	t.Run("pushes", func(t *testing.T) {
		f.T, f.leadIn = t, min(time.Duration(*million)*50*time.Microsecond, time.Minute)
		f.during("snapshots that are written and verified", *backupRounds, func() interval { return f.snapshot("with pushes") })
	})
	t.Run("restore", func(t *testing.T) {
		f.T = t
		f.snapshot("without pushes")
		harness.Eventually(t, time.Minute, "the log to be archived", f.archived)
		f.node.Proc.Kill()
		measureRestore(t, f.d.Sibling("restored", f.d.Options.ExtraYAML))
	})
}

// backupSettings enables backups. The daily test restore is disabled, because it would follow the first snapshot and raise the baseline.
func backupSettings(dir string) string {
	return "backup:\n  enabled: true\n  schedule: \"@yearly\"\n  verify:\n    enabled: false\n  directory: " + dir + "\n"
}

func newMeasurement(t *testing.T, d *harness.Cluster) *gcMeasurement {
	t.Helper()
	harness.Must(t, harness.PushSmall(t.Context(), harness.NewClient(d.Nodes[0].URL()), loadgen.ProbeRepo, "pulled"))
	return &gcMeasurement{T: t, d: d, node: d.Nodes[0]}
}

// gcMeasurement measures a node's background work, and the push latency and memory use during it.
type gcMeasurement struct {
	*testing.T
	d    *harness.Cluster
	node *harness.Node
	// probes counts the probes, so that each uses its own tags.
	probes int
	// leadIn is the length of an additional idle interval before the first repetition.
	leadIn time.Duration
}

// interval is a time range.
type interval struct{ from, until time.Time }

// during repeats an operation while a probe pushes continuously. Each repetition is followed by an idle interval of the same
// length, up to a minute, because disk latency drifts. The two halves of the idle intervals are compared too, to show the noise
// in a ratio.
func (f *gcMeasurement) during(what string, count int, do func() interval) {
	f.Helper()
	var busy, quiet, early, late []time.Duration
	var rounds []string
	memory := loadgen.WatchMemory(f.T, f.node.Proc)
	f.probes++
	loadgen.WithProbe(f.T, f.node, fmt.Sprint("probe", f.probes), func(p *loadgen.Probe) {
		harness.Sleep(f.Context(), f.leadIn)
		quiet = p.LatenciesDuring(time.Now().Add(-f.leadIn*9/10), time.Now()) // the first pushes fill caches
		for range count {
			work := do()
			began := time.Now()
			harness.Sleep(f.Context(), min(max(work.until.Sub(work.from), time.Second), time.Minute))
			ended := time.Now()
			half := began.Add(ended.Sub(began) / 2)
			meanwhile, after := p.LatenciesDuring(work.from, work.until), p.LatenciesDuring(began, ended)
			busy, quiet = append(busy, meanwhile...), append(quiet, after...)
			early, late = append(early, p.LatenciesDuring(began, half)...), append(late, p.LatenciesDuring(half, ended)...)
			rounds = append(rounds, fmt.Sprintf("%.2f", latencyRatio(meanwhile, after, 99)))
		}
	})
	f.Logf("%s: the pushes' p99 is %.2f times that of quiet spells (%v of %d, %v of %d), p50 %.2f times; single rounds %v; quiet against quiet %.2f; %v",
		what, latencyRatio(busy, quiet, 99), harness.Percentile(busy, 99), len(busy), harness.Percentile(quiet, 99), len(quiet),
		latencyRatio(busy, quiet, 50),
		rounds, latencyRatio(early, late, 99), memory.TakePeaks())
}

// latencyRatio returns the ratio between the p-th percentiles of two sets of latencies.
func latencyRatio(these, those []time.Duration, p int) float64 {
	return float64(harness.Percentile(these, p)) / float64(harness.Percentile(those, p))
}

// cycle runs one GC cycle. It returns the interval that the node reports, which excludes the start of the CLI.
func (f *gcMeasurement) cycle() interval {
	f.Helper()
	const ended = "garbage collection: cycle finished"
	seen := len(logLines(f, f.node, ended))
	ran := f.node.CPUTime()
	_, err := f.node.CLI("gc", "run")
	harness.Must(f, err)
	var c struct {
		Time               time.Time
		Condemned, Deleted int
		Mark               time.Duration `json:"mark_took"`
		Sweep              time.Duration `json:"sweep_took"`
	}
	f.await(ended, seen, &c)
	f.Logf("mark %v, sweep %v; %d condemned, %d deleted; the node computed for %v, pushes included",
		c.Mark.Round(time.Millisecond), c.Sweep.Round(time.Millisecond), c.Condemned, c.Deleted, f.node.CPUTime()-ran)
	return interval{c.Time.Add(-c.Mark - c.Sweep), c.Time}
}

const snapshotComplete = "backup complete and verified"

// snapshot takes a snapshot, and returns the interval that the node reports.
func (f *gcMeasurement) snapshot(load string) interval {
	f.Helper()
	seen := len(logLines(f, f.node, snapshotComplete))
	_, err := f.node.CLI("backup", "save", "--no-wait")
	harness.Must(f, err)
	ran := f.node.CPUTime()
	s := f.awaitSnapshot(seen, load)
	f.Logf("the node computed for %v meanwhile", f.node.CPUTime()-ran)
	return s
}

// awaitSnapshot waits for the snapshot that follows the first seen snapshots.
func (f *gcMeasurement) awaitSnapshot(seen int, load string) interval {
	f.Helper()
	var s struct {
		Time time.Time
		Took time.Duration
	}
	f.await(snapshotComplete, seen, &s)
	f.Logf("%s, a snapshot was written and verified in %v", load, s.Took.Round(time.Millisecond))
	return interval{s.Time.Add(-s.Took), s.Time}
}

// await waits for the next log line with the message, after the first seen lines, and decodes it. It polls slowly to
// leave the CPU to the pushes.
func (f *gcMeasurement) await(message string, seen int, into any) {
	f.Helper()
	harness.Eventually(f, time.Hour, "the log message: "+message, func() error {
		lines := logLines(f, f.node, message)
		if len(lines) <= seen {
			harness.Sleep(f.Context(), time.Second/4)
			return fmt.Errorf("%s has logged the message %d times", f.node.Name, len(lines))
		}
		return json.Unmarshal([]byte(lines[seen]), into)
	})
}

// logSnapshotRows logs the size and row counts of the snapshots in a directory.
func logSnapshotRows(t *testing.T, backups string) {
	t.Helper()
	harness.Must(t, filepath.WalkDir(backups, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.Name() != "manifest.json" {
			return nil // log segments may be deleted meanwhile
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		var m struct {
			Rows   map[string]int64
			Chunks []struct{ Size int64 }
		}
		err = json.Unmarshal(content, &m)
		var rows, stored int64
		for _, n := range m.Rows {
			rows += n
		}
		for _, c := range m.Chunks {
			stored += c.Size
		}
		t.Logf("the snapshot takes %d MiB and has %d rows: %v", stored/harness.MiB, rows, m.Rows)
		return err
	}))
}

// archived returns nil once the whole Raft log has been archived.
func (f *gcMeasurement) archived() error {
	lag, err := f.node.Metric("pontoon_backup_log_lag_entries")
	if err == nil && lag > 0 {
		err = fmt.Errorf("%v entries are not archived", lag)
	}
	return err
}

// measureRestore restores the last snapshot into an empty node, and pulls from it.
func measureRestore(t *testing.T, o *harness.Cluster) {
	t.Helper()
	began, before := time.Now(), childrenCPUTime(t)
	out, peak, err := o.Nodes[0].MeasureCLI("snapshot", "restore", "latest")
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Logf("restored in %v, with %v of CPU time, peak memory %d MiB",
		time.Since(began).Round(time.Millisecond), childrenCPUTime(t)-before, peak/harness.MiB)
	o.Nodes[0].Start()
	memory := loadgen.WatchMemory(t, o.Nodes[0].Proc)
	harness.Eventually(t, 5*time.Minute, "the first pull", func() error {
		_, err := harness.NewClient(o.Nodes[0].URL()).PullImage(t.Context(), loadgen.ProbeRepo, "pulled")
		return err
	})
	t.Logf("first pull %v after the start of the restore", time.Since(began).Round(time.Millisecond))
	logSizes(o, "restored")
	t.Logf("restored: %v", memory.TakePeaks())
	for _, i := range []int{0, *million / 2, *million - 1} {
		path := filledPath(i)
		a, err := harness.NewClient(o.Nodes[0].URL()).Expect(t.Context(), http.StatusOK, http.MethodGet, path, http.Header{"Accept": {harness.MediaManifest}}, nil)
		if err != nil || harness.DigestOf(a.Body) != a.Header.Get("Docker-Content-Digest") || !strings.Contains(string(a.Body), fmt.Sprintf(`"number":"%09d"`, i)) {
			t.Errorf("manifest %d: %v: %.300s", i, err, a.Body)
		}
	}
}

// childrenCPUTime returns the CPU time of the child processes that have exited.
func childrenCPUTime(t *testing.T) time.Duration {
	t.Helper()
	var usage syscall.Rusage
	harness.Must(t, syscall.Getrusage(syscall.RUSAGE_CHILDREN, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
