package million

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

var (
	million  = flag.Int("million", 10_000, "number of manifests in the metadata store")
	prepared = flag.String("prepared", "", "directory in which the tests keep and reuse the generated data directory; empty: none")
)

// TestMeasureManyManifests measures costs that grow with -million manifests: one node's disk, memory, reads and pushes,
// and the duration and impact of a join, a restart and a compaction. It enforces no thresholds and checks that the nodes
// converge.
func TestMeasureManyManifests(t *testing.T) {
	d := filled(t, harness.Options{ClusterYAML: []string{"log:", "  size: 16MiB"}}) // a small log is compacted sooner
	leader := d.Nodes[0]
	logSizes(d, "started")
	serving(t, leader)
	logSizes(d, "after reads and pushes")
	idleMemory(t, leader)

	measureJoin(t, d)
	waitCaughtUp(d, d.Join(), leader)
	d.WaitVoters()
	restarts(t, d)
	compaction(t, d)
	logSizes(d, "three nodes, after a compaction")
	d.WaitConverged()
}

// fill pushes manifests numbered from first on, which share one config, over many connections to one node.
func fill(t testing.TB, n *harness.Node, first, count int) {
	t.Helper()
	const connections = 64
	failures := make([]error, connections)
	var group sync.WaitGroup
	for c := range connections {
		group.Go(func() {
			failures[c] = fillOne(t.Context(), n.Addr, first+c, first+count, connections)
		})
	}
	group.Wait()
	if err := errors.Join(failures...); err != nil {
		t.Fatal(err)
	}
}

// fillOne pushes every step-th manifest over one connection. It writes HTTP directly, to keep the client's CPU use low.
func fillOne(ctx context.Context, addr string, from, until, step int) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	in := bufio.NewReader(conn)
	for i := from; i < until && ctx.Err() == nil; i += step {
		body := loadgen.NumberedManifest(i)
		request := fmt.Sprintf("PUT /v2/%s/manifests/%s HTTP/1.1\r\nHost: %s\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s",
			loadgen.ProbeRepo, harness.DigestOf(body), addr, harness.MediaManifest, len(body), body)
		if _, err := conn.Write([]byte(request)); err != nil {
			return err
		}
		if ok, err := loadgen.DiscardResponse(in, "201"); err != nil || !ok {
			return fmt.Errorf("push of manifest %d: created %v, %w", i, ok, err)
		}
	}
	return nil
}

// restarts measures the time from start to readiness, after a graceful stop and after a kill.
func restarts(t *testing.T, d *harness.Cluster) {
	t.Helper()
	n := d.Others(d.Leader(20 * time.Second))[0]
	for _, way := range []string{"stopped", "killed"} {
		if way == "stopped" {
			if err := n.Proc.Terminate(90 * time.Second); err != nil {
				t.Errorf("%s exited with %v", n.Name, err)
			}
		} else {
			n.Proc.Kill()
		}
		began := time.Now()
		n.Start()
		n.WaitReady()
		t.Logf("a node that was %s: ready %v after its start", way, time.Since(began).Round(10*time.Millisecond))
	}
}

// compaction pushes until the leader compacts its log, and measures write latency during the compaction.
func compaction(t *testing.T, d *harness.Cluster) {
	t.Helper()
	leader := d.Leader(20 * time.Second)
	seen, next := len(compactions(t, leader)), 0
	var last struct {
		Time time.Time
		Took time.Duration
	}
	p := loadgen.WithProbe(t, leader, "compaction", func(*loadgen.Probe) {
		for end := time.Now().Add(20 * time.Minute); len(compactions(t, leader)) == seen && time.Now().Before(end); next += 2000 {
			fill(t, leader, next, 2000)
		}
	})
	all := compactions(t, leader)
	for _, c := range all {
		t.Logf("the leader compacted: %s", c)
	}
	if len(all) == seen {
		t.Errorf("the leader did not compact its log while %d more manifests were pushed", next)
		return
	}
	if err := json.Unmarshal([]byte(all[len(all)-1]), &last); err != nil {
		t.Fatal(err)
	}
	busy := p.LatenciesDuring(last.Time.Add(-last.Took), last.Time)
	calm := p.LatenciesDuring(time.Time{}, last.Time.Add(-last.Took))
	t.Logf("compaction with %d manifests took %v; writes meanwhile: %d, p99 %v, longest %v; before, under the same load: p99 %v, longest %v",
		*million+next, last.Took.Round(time.Millisecond), len(busy), harness.Percentile(busy, 99), harness.Percentile(busy, 100), harness.Percentile(calm, 99), harness.Percentile(calm, 100))
}

// compactions returns the node's log lines that report a compaction.
func compactions(t testing.TB, n *harness.Node) []string {
	t.Helper()
	return logLines(t, n, "the log was compacted")
}

// logLines returns the node's log lines with the given message.
func logLines(t testing.TB, n *harness.Node, message string) (lines []string) {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(n.LogDir, n.Name+".log"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(content)) {
		if strings.Contains(line, `"`+message+`"`) {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// measureJoin joins an empty node, and measures the leader's write latency before and during the join.
func measureJoin(t *testing.T, d *harness.Cluster) {
	t.Helper()
	leader := d.Leader(20 * time.Second)
	calm := loadgen.WithProbe(t, leader, "calm", func(*loadgen.Probe) { harness.Sleep(t.Context(), 12*time.Second) })
	t.Logf("the leader's writes before the join: %v", calm)
	busy := loadgen.WithProbe(t, leader, "joining", func(*loadgen.Probe) {
		began := time.Now()
		n := d.Join()
		ready := time.Since(began)
		waitCaughtUp(d, n, leader)
		t.Logf("a new node: ready after %v, caught up after %v", ready.Round(10*time.Millisecond), time.Since(began).Round(10*time.Millisecond))
	})
	before, meanwhile := calm.LatenciesDuring(time.Time{}, time.Now()), busy.LatenciesDuring(time.Time{}, time.Now())
	t.Logf("the leader's writes during the join: %v; p99 %.2f times the baseline", busy,
		float64(harness.Percentile(meanwhile, 99))/float64(harness.Percentile(before, 99)))
}

// waitCaughtUp waits until a node is within 100 entries of the leader.
func waitCaughtUp(d *harness.Cluster, n, leader *harness.Node) {
	d.T.Helper()
	harness.Eventually(d.T, 10*time.Minute, n.Name+" to have caught up", func() error {
		own, err := n.State()
		if err != nil {
			return err
		}
		leads, err := leader.State()
		if err == nil && own.Applied+100 < leads.Applied {
			err = fmt.Errorf("%d entries behind", leads.Applied-own.Applied)
		}
		return err
	})
}

// logSizes logs each node's memory and disk use.
func logSizes(d *harness.Cluster, when string) {
	d.T.Helper()
	var rows []string
	for _, n := range d.Nodes {
		var disk, state int64
		err := filepath.WalkDir(filepath.Join(d.DataDir, n.Name), func(path string, e os.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return nil // files may be deleted meanwhile
			}
			if info, err := e.Info(); err == nil {
				disk += info.Size()
				if strings.HasSuffix(path, ".sst") {
					state += info.Size()
				}
			}
			return nil
		})
		if err != nil {
			d.T.Error(err)
		}
		rows = append(rows, fmt.Sprintf("%s peak memory %d MiB, disk %d MiB, of which the state's tables %d MiB", n.Name, n.Proc.PeakMemory()/harness.MiB, disk/harness.MiB, state/harness.MiB))
		n.Proc.ResetPeakMemory()
	}
	slices.Sort(rows)
	d.T.Logf("%s: %s", when, strings.Join(rows, "; "))
}
