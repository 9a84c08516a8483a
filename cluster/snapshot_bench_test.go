package cluster

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// manifestCount returns the benchmark's size: PONTOON_BENCH_MANIFESTS, or a million.
func manifestCount(b *testing.B) int {
	b.Helper()
	n, err := strconv.Atoi(os.Getenv("PONTOON_BENCH_MANIFESTS"))
	if err != nil {
		return 1_000_000
	}
	return n
}

// fillManifests commits count manifests of 700 bytes directly through Raft, batched as the committer would.
func fillManifests(b *testing.B, n *testNode, count int) {
	b.Helper()
	body := bytes.Repeat([]byte("m"), 700)
	var flight []raft.ApplyFuture
	wait := func(left int) {
		for ; len(flight) > left; flight = flight[1:] {
			if err := flight[0].Error(); err != nil {
				b.Fatal(err)
			}
			results, _ := flight[0].Response().([]*metav1.Result)
			for _, r := range results {
				if err := meta.FromRefusal(r.GetRefusal()); err != nil {
					b.Fatal(err)
				}
			}
		}
	}
	for i := 0; i < count; {
		commands := make([]*metav1.Command, 0, 200)
		for ; len(commands) < 200 && i < count; i++ {
			sum := sha256.Sum256(strconv.AppendInt(nil, int64(i), 10))
			digest, err := meta.PackDigest(1, sum[:])
			if err != nil {
				b.Fatal(err)
			}
			commands = append(commands, systemCommand(n.id, &metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: &metav1.PutManifest{
				Repository: fmt.Sprintf("team-%d/app-%d", i%100, i%5000), Digest: digest.Bytes(), MediaType: meta.MediaTypeImage,
				Body: body, Size: int64(len(body)), Tags: []string{fmt.Sprint("v", i/5000)}}}}))
		}
		clusterTime, wallTime, err := n.term.stamp()
		if err != nil {
			b.Fatal(err)
		}
		entry, err := ledger.EncodeEntry(clusterTime, wallTime, commands...)
		if err != nil {
			b.Fatal(err)
		}
		flight = append(flight, n.raft.apply(entry, time.Minute))
		wait(4) // the same pipeline depth as the ledger
	}
	wait(0)
}

// writeLoad is a set of goroutines that write continuously and record each write's latency.
type writeLoad struct {
	stop  context.CancelFunc
	done  sync.WaitGroup
	mu    sync.Mutex
	took  []time.Duration
	fails int
}

func startWriteLoad(b *testing.B, n *testNode, count int) *writeLoad {
	b.Helper()
	ctx, cancel := context.WithCancel(b.Context())
	l := &writeLoad{stop: cancel}
	for range count {
		l.done.Go(func() {
			for ctx.Err() == nil {
				began := time.Now()
				_, err := n.Propose(context.WithoutCancel(ctx), systemCommand(n.id, &metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: &metav1.TrimEvents{Limit: 1}}}))
				l.mu.Lock()
				l.took = append(l.took, time.Since(began))
				if err != nil {
					l.fails++
				}
				l.mu.Unlock()
			}
		})
	}
	b.Cleanup(func() { cancel(); l.done.Wait() })
	return l
}

// take returns the count, 99th percentile and maximum of the latencies since the previous call.
func (l *writeLoad) take() (count int, p99, longest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.took
	l.took = nil
	if len(t) == 0 {
		return 0, 0, 0
	}
	slices.Sort(t)
	return len(t), t[len(t)*99/100], t[len(t)-1]
}

// BenchmarkMillionManifests measures, for a million manifests, a log compaction and the longest write during it, a
// restart, and a join under load. Set PONTOON_BENCH_MANIFESTS=20000 for a quick run.
func BenchmarkMillionManifests(b *testing.B) {
	count := manifestCount(b)
	cfg := testConfig(b, &testMark{})
	cfg.intervalScale, cfg.LogBytes = 1, 1<<40 // prevents compaction before it is measured
	node := start(b, cfg)
	eventually(b, "it is ready", func() error { return node.Ready(b.Context()) })
	began := time.Now()
	fillManifests(b, node, count)
	b.Logf("%d manifests in %v: log %d MiB, state %d MiB", count, time.Since(began).Round(time.Millisecond), node.logs.Bytes()>>20, node.stores.Now().Size()>>20)

	l := startWriteLoad(b, node, 16)
	<-time.After(3 * time.Second)
	writes, p99, longest := l.take()
	b.Logf("before: %d writes, p99 %v, longest %v", writes, p99, longest)

	first := positionOf(b, node.Node).first
	from, _ := node.logs.Tail(node.logs.Bytes() / 2)
	began = time.Now()
	compactAll(b, node.Node, node.raft.current().LastIndex()-from+1)
	took := time.Since(began)
	writes, p99, longest = l.take()
	b.Logf("compaction of entries %d to %d in %v: %d writes, p99 %v, longest %v; log %d MiB", first, positionOf(b, node.Node).first, took, writes, p99, longest, node.logs.Bytes()>>20)
	b.ReportMetric(float64(took.Milliseconds()), "compaction-ms")
	b.ReportMetric(float64(longest.Microseconds())/1000, "longest-write-ms")

	<-time.After(3 * time.Second)
	_, before, longest := l.take()
	b.Logf("before the join: p99 %v, longest %v", before, longest)
	second := testConfig(b, nil)
	_, gossip := node.Addresses()
	second.intervalScale, second.Join = 1, []string{gossip}
	began = time.Now()
	two := start(b, second)
	for two.Ready(b.Context()) != nil && time.Since(began) < 5*time.Minute {
		<-time.After(5 * time.Millisecond)
	}
	if err := two.Ready(b.Context()); err != nil {
		b.Fatal(err)
	}
	took = time.Since(began)
	writes, during, longest := l.take()
	b.Logf("joined in %v: %d writes, p99 %v, longest %v", took, writes, during, longest)
	b.ReportMetric(took.Seconds(), "join-s")
	b.ReportMetric(float64(during)/float64(before), "p99-ratio")
	l.stop()
	l.done.Wait()
	if l.fails > 0 {
		b.Errorf("%d writes failed", l.fails)
	}
	awaitSameState(b, node, two)
	for _, r := range []struct {
		name string
		node *testNode
	}{{"joined", two}, {"filled", node}} {
		cfg := r.node.cfg
		cfg.Listen, cfg.GossipListen, cfg.Join = r.node.advertise, r.node.gossip.Addr().String(), []string{gossip}
		r.node.halt(b)
		began := time.Now()
		again := start(b, cfg)
		opened := time.Since(began)
		eventually(b, "it is ready again", func() error { return again.Ready(b.Context()) })
		b.Logf("restart of the node that was %s: log %d MiB, open after %v, ready after %v", r.name, again.logs.Bytes()>>20, opened, time.Since(began))
		b.ReportMetric(time.Since(began).Seconds(), "restart-"+r.name+"-s")
	}
}

// BenchmarkCompaction fills a log to 512 MiB and measures writes while half of it is deleted. Entry sizes range from a
// few commands to a full batch.
func BenchmarkCompaction(b *testing.B) {
	for _, size := range []int{400, 4 << 10, 170 << 10} {
		b.Run(fmt.Sprintf("entry=%d", size), func(b *testing.B) {
			logs, err := raftlog.Open(raftlog.Config{Dir: b.TempDir(), Fail: func(err error) { b.Error(err) }})
			if err != nil {
				b.Fatal(err)
			}
			data, next := bytes.Repeat([]byte("x"), size), uint64(1)
			store := func(n int) {
				entries := make([]*raft.Log, n)
				for i := range entries {
					entries[i] = &raft.Log{Index: next, Term: 1, Data: data}
					next++
				}
				if err := logs.StoreLogs(entries); err != nil {
					b.Fatal(err)
				}
			}
			for logs.Bytes() < 512<<20 {
				store(max(1, (32<<20)/size))
			}
			var longest, quiet time.Duration
			timed := func() time.Duration { began := time.Now(); store(1); return time.Since(began) }
			for range 50 {
				quiet = max(quiet, timed())
			}
			from, _ := logs.Tail(256 << 20)
			done := make(chan time.Duration, 1)
			go func() {
				began := time.Now()
				if err := logs.DeleteRange(1, from-1); err != nil {
					b.Error(err)
				}
				done <- time.Since(began)
			}()
			writes := 0
			for {
				select {
				case took := <-done:
					b.Logf("%d entries in %v: %d writes, longest %v (before: %v)", from-1, took, writes, longest, quiet)
					b.ReportMetric(float64(took.Milliseconds()), "compaction-ms")
					b.ReportMetric(float64(longest.Microseconds())/1000, "longest-write-ms")
					if err := logs.Close(); err != nil {
						b.Error(err)
					}
					return
				default:
					longest, writes = max(longest, timed()), writes+1
				}
			}
		})
	}
}
