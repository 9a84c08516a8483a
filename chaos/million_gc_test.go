package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// TestFiguresOfForgettingAndRemembering measures what garbage collection and backups cost with so many manifests in the
// state as -million says: cycles, the pushes meanwhile, a snapshot, a restore until the first pull, and the memory of each. It judges
// nothing but that nothing is lost.
func TestFiguresOfForgettingAndRemembering(t *testing.T) {
	if *million == 0 {
		t.Log("NOT RUN: make bench-million asks for it")
		return
	}
	d := filled(t, options{})
	n := d.nodes[0]
	f := &forgettingFigures{d: d, node: n}
	must(t, pushSmall(t.Context(), at(n.url()), millionRepo, "pulled"))
	t.Run("garbage", func(t *testing.T) {
		f.T = t
		f.during("a cycle that condemns and deletes one blob in a hundred", 1, f.cycle)
		f.during("cycles that find nothing", sized(6, 4), f.cycle)
	})
	t.Run("backup", func(t *testing.T) {
		f.T = t
		backups := t.TempDir()
		d.options.extra += "backup:\n  enabled: true\n  schedule: \"@yearly\"\n  directory: " + backups + "\n"
		d.stop(n)
		d.comeBack(n)
		f.during("a snapshot that is written and verified", 1, f.firstSnapshot)
		rowsOf(t, backups)
		eventually(t, time.Minute, "the log to be archived", f.archived)
		n.proc.kill()
		restoreFigures(t, d.beside("restored", d.options.extra))
	})
}

// forgettingFigures measures what a node does, and the pushes and the memory meanwhile.
type forgettingFigures struct {
	*testing.T
	d    *deployment
	node *node
	// probes counts them: each has tags of its own.
	probes int
}

// spell is a stretch of time.
type spell struct{ from, until time.Time }

// during does one thing some times while a probe pushes without a break. Each time is followed by a quiet spell of its length, since what
// a disk takes drifts by the minute. The two halves of the quiet spells are compared too: they show what chance alone does to a ratio.
func (f *forgettingFigures) during(what string, count int, do func() spell) {
	f.Helper()
	var busy, quiet, early, late []time.Duration
	var rounds []string
	memory := watchMemory(f.T, f.node.proc)
	f.probes++
	probing(f.T, f.node, fmt.Sprint("probe", f.probes), func(p *probe) {
		for range count {
			work := do()
			began := time.Now()
			pause(f.Context(), max(work.until.Sub(work.from), time.Second))
			ended := time.Now()
			half := began.Add(ended.Sub(began) / 2)
			meanwhile, after := p.during(work.from, work.until), p.during(began, ended)
			busy, quiet = append(busy, meanwhile...), append(quiet, after...)
			early, late = append(early, p.during(began, half)...), append(late, p.during(half, ended)...)
			rounds = append(rounds, fmt.Sprintf("%.2f", timesAsLong(meanwhile, after, 99)))
		}
	})
	f.Logf("%s: the pushes' p99 is %.2f times that of quiet spells (%v of %d, %v of %d), p50 %.2f times; single rounds %v; quiet against quiet %.2f; %v",
		what, timesAsLong(busy, quiet, 99), percentile(busy, 99), len(busy), percentile(quiet, 99), len(quiet), timesAsLong(busy, quiet, 50),
		rounds, timesAsLong(early, late, 99), memory.take())
}

// timesAsLong divides a percentile of some latencies by that of others.
func timesAsLong(these, those []time.Duration, p int) float64 {
	return float64(percentile(these, p)) / float64(percentile(those, p))
}

// cycle runs one, as the schedule would. Its spell is the one that the node tells, without the start of the program that asks for it.
func (f *forgettingFigures) cycle() spell {
	f.Helper()
	const ended = "garbage collection: cycle finished"
	seen := len(f.node.logLines(f, ended))
	ran := f.node.cpu()
	_, err := f.node.cli("gc", "run")
	must(f, err)
	var c struct {
		Time               time.Time
		Condemned, Deleted int
		Mark               time.Duration `json:"mark_took"`
		Sweep              time.Duration `json:"sweep_took"`
	}
	f.await(ended, seen, &c)
	f.Logf("mark %v, sweep %v; %d condemned, %d deleted; the node computed for %v, pushes included",
		c.Mark.Round(time.Millisecond), c.Sweep.Round(time.Millisecond), c.Condemned, c.Deleted, f.node.cpu()-ran)
	return spell{c.Time.Add(-c.Mark - c.Sweep), c.Time}
}

// firstSnapshot waits for the one that a cluster without any takes by itself.
func (f *forgettingFigures) firstSnapshot() spell {
	f.Helper()
	var due, complete struct{ Time time.Time }
	f.await("a backup is due", 0, &due)
	f.await("backup complete and verified", 0, &complete)
	s := spell{due.Time, complete.Time}
	f.Logf("a snapshot was written and verified in %v", s.until.Sub(s.from).Round(time.Millisecond))
	return s
}

// await decodes the line with a message that follows so many others. It looks seldom, to leave the machine to the pushes.
func (f *forgettingFigures) await(message string, seen int, into any) {
	f.Helper()
	eventually(f, time.Hour, "the log to say: "+message, func() error {
		lines := f.node.logLines(f, message)
		if len(lines) <= seen {
			pause(f.Context(), time.Second/4)
			return fmt.Errorf("%s has said it %d times", f.node.name, len(lines))
		}
		return json.Unmarshal([]byte(lines[seen]), into)
	})
}

// rowsOf tells what the snapshots in a folder hold.
func rowsOf(t *testing.T, backups string) {
	t.Helper()
	must(t, filepath.WalkDir(backups, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.Name() != "manifest.json" {
			return nil // segments of the log come and go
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
		t.Logf("the snapshot takes %d MiB and has %d rows: %v", stored/mib, rows, m.Rows)
		return err
	}))
}

// archived wants the archive of the log to be as far as the log.
func (f *forgettingFigures) archived() error {
	lag, err := f.node.metric("pontoon_backup_log_lag_entries")
	if err == nil && lag > 0 {
		err = fmt.Errorf("%v entries are not archived", lag)
	}
	return err
}

// restoreFigures restores the last snapshot into an empty node, and pulls from it.
func restoreFigures(t *testing.T, o *deployment) {
	t.Helper()
	began := time.Now()
	out, peak, err := o.nodes[0].measured("snapshot", "restore", "latest")
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Logf("restored in %v, peak memory %d MiB", time.Since(began).Round(time.Millisecond), peak/mib)
	o.nodes[0].start()
	memory := watchMemory(t, o.nodes[0].proc)
	eventually(t, 5*time.Minute, "the first pull", func() error {
		_, err := at(o.nodes[0].url()).image(t.Context(), millionRepo, "pulled")
		return err
	})
	t.Logf("the first pull %v after the begin of the restore", time.Since(began).Round(time.Millisecond))
	o.sizes("restored")
	t.Logf("restored: %v", memory.take())
	for _, i := range []int{0, *million / 2, *million - 1} {
		path := filledPath(i)
		a, err := at(o.nodes[0].url()).want(t.Context(), http.StatusOK, http.MethodGet, path, http.Header{"Accept": {mediaManifest}}, nil)
		if err != nil || digestOf(a.body) != a.header.Get("Docker-Content-Digest") || !strings.Contains(string(a.body), fmt.Sprintf(`"number":"%09d"`, i)) {
			t.Errorf("manifest %d: %v: %.300s", i, err, a.body)
		}
	}
}

// measured runs the node's binary like cli, and tells the most memory that it took.
func (n *node) measured(args ...string) (out string, peak int64, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, pontoon(n.t), append(args, "--config", n.config)...)
	all, err := cmd.CombinedOutput()
	if usage, ok := cmd.ProcessState.SysUsage().(*syscall.Rusage); ok {
		peak = usage.Maxrss << 10
	}
	return strings.TrimSpace(string(all)), peak, err
}

// memoryWatch keeps the most memory that a process had of its own, beside files that are mapped: the kernel takes those back.
type memoryWatch struct {
	mu        sync.Mutex // guards what follows
	own, file int64
}

// watchMemory watches until the test or the process ends.
func watchMemory(t testing.TB, p *process) *memoryWatch {
	t.Helper()
	w := &memoryWatch{}
	ctx, stop := context.WithCancel(context.Background())
	var group sync.WaitGroup
	group.Go(func() {
		for ctx.Err() == nil {
			select {
			case <-p.done:
				return
			default:
				w.look(p)
				pause(ctx, 50*time.Millisecond)
			}
		}
	})
	t.Cleanup(func() { stop(); group.Wait() })
	return w
}

func (w *memoryWatch) look(p *process) {
	own, err := memoryOf(p, "RssAnon:")
	file, ferr := memoryOf(p, "RssFile:")
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil && ferr == nil { // else it ends just now
		w.own, w.file = max(w.own, own), max(w.file, file)
	}
}

// take answers the peaks since the last time.
func (w *memoryWatch) take() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	own, file := w.own, w.file
	w.own, w.file = 0, 0
	return fmt.Sprintf("at most %d MiB of memory of its own, and %d MiB of files mapped", own/mib, file/mib)
}
