package drill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestGarbageIsCollectedUnderLoad runs garbage collection continuously and kills the leader repeatedly, under a load of
// pushes, re-pushes of just-deleted content, mounts, deletions and pulls. Collection must fail no push, every live image
// must be intact on every node, and the bucket must end up with exactly their blobs.
func TestGarbageIsCollectedUnderLoad(t *testing.T) {
	t.Parallel() // the test spends most of its time waiting
	collectUnderLoad(t, harness.NewBucket(t), harness.GCConfig{Duration: gcDuration(45 * time.Second), Grace: 5 * time.Second, Delay: 3 * time.Second,
		TrashKeep: 2 * time.Second, BackupYAML: []string{"  enabled: false"}})
}

// TestGarbageIsCollectedUnderLoadWithBackups runs the same test while backups are taken and retired. A blob that a
// backup may need must stay until the backup is retired, and no longer. The trash is disabled, as in an upgraded cluster.
func TestGarbageIsCollectedUnderLoadWithBackups(t *testing.T) {
	t.Parallel()
	collectUnderLoad(t, harness.NewBucket(t), harness.GCConfig{Duration: gcDuration(30 * time.Second), Grace: 5 * time.Second, Delay: 3 * time.Second,
		BackupYAML: []string{"  enabled: true", `  schedule: "@every 10s"`, "  keep: 1", "  keepfor: 20s"}})
}

// gcDuration returns ten minutes with LONG=1, and otherwise short.
func gcDuration(short time.Duration) time.Duration {
	if harness.Long {
		return 10 * time.Minute
	}
	return short
}

// killEvery is the interval between kills of the leader.
const killEvery = 20 * time.Second

func collectUnderLoad(t *testing.T, b harness.Inventory, g harness.GCConfig) {
	workers, pullers, images := harness.FullOrBrief(6, 2), harness.FullOrBrief(4, 1), harness.FullOrBrief(240, 80)
	d := harness.NewCluster(t, b, harness.Options{ExtraYAML: g.YAML(), DrainDelay: "1s"})
	m := newGCLoad(d.URL(), "mill", g.Grace, images)
	c := &gcDriver{t: t, d: d}

	working, stop := context.WithTimeout(t.Context(), g.Duration+3*time.Minute)
	defer stop()
	var group sync.WaitGroup
	group.Go(func() { // A slow machine needs longer than g.Duration for every kind of operation.
		for harness.Sleep(working, g.Duration); working.Err() == nil && !c.sawEveryOperation(m); {
			harness.Sleep(working, time.Second)
		}
		stop()
	})
	for i := range workers {
		group.Go(func() { m.worker(working, i, workers) })
	}
	for i := range pullers {
		group.Go(func() { m.puller(working, i) })
	}
	group.Go(func() { c.requests(working) })
	c.kills(working)
	stop()
	group.Wait()

	for _, n := range d.Nodes {
		n.WaitReady()
	}
	d.WaitVoters()
	t.Logf("%v with grace %v and delay %v: %v", g.Duration, g.Grace, g.Delay, m.count)
	t.Logf("%d leaders killed; %d cycles deleted %d keys and %d MiB; %d requests interrupted by a kill",
		len(c.killed), c.cycles, c.keys, c.bytes/harness.MiB, len(c.cut))
	for _, line := range slices.Concat(harness.FirstN(m.repeated, 5), harness.FirstN(m.late, 5), harness.FirstN(c.cut, 3)) {
		t.Logf("repeated: %.400s", line)
	}
	for _, problem := range slices.Concat(harness.FirstN(m.violations, 20), harness.FirstN(c.failed, 10)) {
		t.Error(problem)
	}
	if !c.sawEveryOperation(m) {
		t.Error("the load did not include every kind of operation: the test is inconclusive")
	}
	for _, n := range d.Nodes {
		if err := m.pullAll(n); err != nil {
			t.Error(err)
		}
	}
	c.cleanUp(b, m)
	d.WaitConverged()
}

// sawEveryOperation reports whether the load has included every kind of operation, and the cycles have deleted something.
func (c *gcDriver) sawEveryOperation(m *gcLoad) bool {
	m.mu.Lock()
	count := m.count
	m.mu.Unlock()
	return min(count.again, count.mounted, count.deletes, count.pulls, count.known) > 0 && c.deleted() > 0
}

// deleted returns the number of keys that the cycles have deleted so far.
func (c *gcDriver) deleted() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.keys
}

// gcDriver runs garbage collection cycles and kills leaders.
type gcDriver struct {
	t      testing.TB
	d      *harness.Cluster
	killed []time.Time

	mu     sync.Mutex            // guards the fields below
	down   map[*harness.Node]int // kills plus restarts; odd while the node is down
	cycles int
	keys   int64 // deleted by those cycles
	bytes  int64
	cut    []string // errors of requests whose own node was killed
	failed []string
}

// requests runs cycles through each node in turn, waiting for each cycle to finish.
func (c *gcDriver) requests(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		n := c.d.Nodes[i%len(c.d.Nodes)]
		c.mu.Lock()
		before := c.down[n]
		c.mu.Unlock()
		began := time.Now()
		out, err := n.CLI("gc", "run", "--wait", "--output", "json")
		c.mu.Lock()
		switch {
		case err == nil:
			c.cycles++
			c.keys += harness.SumMatches(harness.DeletedKeysPattern, out)
			c.bytes += harness.SumMatches(deletedBytes, out)
		case c.down[n] != before || before%2 == 1:
			c.cut = append(c.cut, err.Error())
		case harness.Stalls.ExcusesElection(c.t, began, err):
		default:
			c.failed = append(c.failed, fmt.Sprintf("%s a cycle was requested on %s, which lived: %v", time.Now().Format("15:04:05.000"), n.Name, err))
		}
		c.mu.Unlock()
		harness.Sleep(ctx, 200*time.Millisecond)
	}
}

// deletedBytes matches the deleted sizes in the JSON report of a GC cycle, where 64-bit numbers are strings.
var deletedBytes = regexp.MustCompile(`"(?:deletedBytes|orphanBytes)":\s*"?(\d+)`)

// kills kills the leader every killEvery and starts it again a moment later.
func (c *gcDriver) kills(ctx context.Context) {
	c.down = map[*harness.Node]int{}
	for harness.Sleep(ctx, killEvery/2); ctx.Err() == nil; harness.Sleep(ctx, killEvery) {
		victim := c.d.Leader(30 * time.Second)
		c.killed = append(c.killed, time.Now())
		c.recordKill(victim)
		victim.Proc.Kill()
		harness.Sleep(ctx, time.Duration(500+rand.IntN(2000))*time.Millisecond)
		victim.Start()
		victim.WaitReady()
		c.recordKill(victim)
	}
}

func (c *gcDriver) recordKill(n *harness.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.down[n]++
}

// cleanUp collects garbage until the bucket holds only the live images' blobs, and then runs gc verify.
func (c *gcDriver) cleanUp(b harness.Inventory, m *gcLoad) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	began, rounds, n := time.Now(), 0, c.d.Nodes[0]
	harness.Eventually(c.t, 2*time.Minute, "the bucket to hold only referenced blobs", func() error {
		rounds++
		_, err := n.CLI("gc", "run", "--wait", "--delete-leftovers", "--yes")
		return errors.Join(err, harness.CheckContents(ctx, b, m.needed()))
	})
	c.t.Logf("%d live images reference %d blobs; the bucket holds only these blobs %v and %d cycles after the load",
		len(m.live()), len(m.needed()), time.Since(began).Round(100*time.Millisecond), rounds)
	if out, err := n.CLI("gc", "verify"); err != nil {
		c.t.Errorf("%v\n%s", err, out)
	}
	for _, n := range c.d.Nodes {
		if err := m.pullAll(n); err != nil {
			c.t.Errorf("pull after garbage collection: %v", err)
		}
	}
}
