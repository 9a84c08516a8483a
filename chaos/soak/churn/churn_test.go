package churn

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

var (
	cycles = flag.Int("cycles", 0, "number of steps; 0: each kind once, or twice with LONG=1")
	seed   = flag.Uint64("seed", 0, "seed of the steps; 0: a random seed, which is printed")
	only   = flag.String("kinds", "", "comma-separated kinds of steps; empty: all")
)

const (
	fewestNodes = 3
	mostNodes   = 6
)

// load returns the number of pushers, which is also that of pullers, and the pause between pushes.
func load() (clients int, pause time.Duration) {
	if harness.Long {
		return 16, 250 * time.Millisecond
	}
	return 4, 500 * time.Millisecond
}

// step is a kind of change.
type step struct {
	run func(c *churn, victim *harness.Node)
	// fewest and most limit the number of nodes before the step.
	fewest, most int
}

var steps = map[string]step{
	"join":             {(*churn).join, fewestNodes, mostNodes - 1},
	"leave":            {(*churn).leave, fewestNodes + 1, mostNodes},
	"kill":             {(*churn).kill, fewestNodes, mostNodes},
	"wipe":             {(*churn).wipe, fewestNodes, mostNodes},
	"move":             {(*churn).move, fewestNodes, mostNodes},
	"transfer":         {(*churn).transfer, fewestNodes, mostNodes},
	"leave-together":   {(*churn).leaveTogether, fewestNodes + 2, mostNodes},
	"terminate":        {(*churn).terminate, fewestNodes + 2, mostNodes},
	"image-running":    {(*churn).imageOfRunning, fewestNodes, mostNodes},
	"image-restarted":  {(*churn).imageOfRestarted, fewestNodes, mostNodes},
	"image-terminated": {(*churn).imageOfTerminated, fewestNodes, mostNodes},
	"image-removed":    {(*churn).imageOfRemoved, fewestNodes + 1, mostNodes},
	"image-first":      {(*churn).imageOfFirst, fewestNodes, mostNodes},
	"start-script":     {(*churn).replaceWithStartScript, fewestNodes, mostNodes},
	"lose-disks":       {(*churn).loseDisks, fewestNodes, mostNodes},
}

// TestClusterChurnsUnderLoad changes the cluster as operators and autoscalers do, while clients push and pull through HAProxy. A pull
// may fail only if its own connection is cut, a failed push must succeed when retried, failure tolerance must not drop without cause,
// and all ready hosts must serve one registry. In the end, every node must have every image and no record of a departed node.
func TestClusterChurnsUnderLoad(t *testing.T) {
	t.Parallel()
	given := cmp.Or(*seed, rand.Uint64())
	c := &churn{t: t, chance: rand.New(rand.NewPCG(given, 0)), watch: &loadgen.ToleranceWatch{}}
	kinds := c.plan()
	t.Logf("seed %d: repeat this run with make churn SEED=%d CYCLES=%d KINDS=%s", given, given, len(kinds), *only)
	c.startCluster()
	c.startLoad()
	finish := sync.OnceFunc(func() {
		c.stopLoad()
		c.report()
	})
	defer finish() // also if a step fails the test
	for i, kind := range kinds {
		c.cycle(i, kind)
	}
	finish()
	c.verifyNodes()
}

// churn is the state of one test run.
type churn struct {
	t          testing.TB
	d          *harness.Cluster
	chance     *rand.Rand
	watch      *loadgen.ToleranceWatch
	hosts      hostWatch
	traffic    *loadgen.Traffic
	stopLoad   func()
	pushers    int    // how many were started; each has its own repository
	firstImage string // a copy of the first node's data directory, from when it was alone
	current    string // describes the running step
	gaps       []time.Duration
}

// plan returns the kinds of the steps: shuffled rounds, each of which has every kind.
func (c *churn) plan() (planned []string) {
	kinds := slices.Sorted(maps.Keys(steps))
	if *only != "" {
		kinds = strings.Split(*only, ",")
	}
	for _, kind := range kinds {
		if steps[kind].run == nil {
			c.t.Fatalf("unknown step %q: choose from %v", kind, slices.Sorted(maps.Keys(steps)))
		}
	}
	count := len(kinds)
	if harness.Long {
		count *= 2
	}
	count = cmp.Or(*cycles, count)
	for len(planned) < count {
		c.chance.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
		planned = append(planned, kinds...)
	}
	// The image of the first node is most dangerous while that node is still a member.
	if i := slices.Index(planned, "image-first"); i > 0 {
		planned[0], planned[i] = planned[i], planned[0]
	}
	return planned[:count]
}

// startCluster starts one node, takes an image of it, and adds nodes until the cluster tolerates a failure.
func (c *churn) startCluster() {
	c.d = harness.NewCluster(c.t, harness.NewBucket(c.t), harness.Options{
		DrainDelay:      "2s",
		InitialNodes:    1,
		MaxNodes:        mostNodes + 1, // one slot is for a host that starts from an image
		ClusterYAML:     []string{"dead: {replace: 10s, remove: 25s}"},
		BeforeNodeStart: c.hosts.add,
	})
	_, pause := load()
	c.traffic = &loadgen.Traffic{URL: c.d.URL(), PushInterval: pause, PullInterval: 100 * time.Millisecond}
	c.waitForBackup()
	c.firstImage = c.takeImage(c.d.Nodes[0])
	c.growTo(fewestNodes)
}

// startLoad starts the clients and the watchers, and sets stopLoad.
func (c *churn) startLoad() {
	ctx, stop := context.WithCancel(c.t.Context())
	var group sync.WaitGroup
	clients, _ := load()
	for i := c.pushers; i < c.pushers+clients; i++ {
		group.Go(func() { c.traffic.RunPusher(ctx, i) })
		group.Go(func() { c.traffic.RunPuller(ctx, i) })
	}
	c.pushers += clients
	group.Go(func() { c.watch.Run(ctx) })
	group.Go(func() { c.watchHosts(ctx) })
	c.stopLoad = func() {
		stop()
		group.Wait()
	}
}

func (c *churn) randomNode() *harness.Node { return c.d.Nodes[c.chance.IntN(len(c.d.Nodes))] }

// tolerance returns the failure tolerance of a healthy cluster of the given size.
func (c *churn) tolerance(nodes int) int { return (c.d.ExpectedVoters(nodes) - 1) / 2 }

// waitForPushes waits until further pushes are acknowledged.
func (c *churn) waitForPushes() {
	c.t.Helper()
	clients, _ := load()
	if err := c.traffic.WaitForProgress(30*time.Second, 2*clients); err != nil {
		c.t.Fatalf("%s: %v", c.current, err)
	}
}

// resize adds or removes nodes until the step is possible.
func (c *churn) resize(s step) {
	if len(c.d.Nodes) < s.fewest {
		c.growTo(s.fewest)
	}
	for len(c.d.Nodes) > s.most {
		c.leave(c.randomNode())
		c.d.WaitHealthy(harness.SettleTimeout)
	}
}

// cycle runs one step, and waits until the cluster is healthy and pushes succeed.
func (c *churn) cycle(i int, kind string) {
	c.t.Helper()
	c.current = fmt.Sprintf("cycle %d: resizing for %s", i+1, kind)
	c.resize(steps[kind])
	victim := c.randomNode()
	c.current = fmt.Sprintf("cycle %d: %s", i+1, kind)
	began := time.Now()
	c.t.Logf("%s at %s; %s was drawn, %s leads", c.current, began.Format(time.TimeOnly), victim.Name, c.d.Leader(30*time.Second).Name)
	steps[kind].run(c, victim)
	c.d.WaitHealthy(harness.SettleTimeout)
	c.waitForPushes()
	end := time.Now()
	gap := c.traffic.LongestGap(began, end)
	c.gaps = append(c.gaps, gap)
	c.watch.Mu.Lock()
	least := c.watch.Lowest
	c.watch.Mu.Unlock()
	c.watch.Expect(c.current+", done", c.tolerance(len(c.d.Nodes)), c.d.Nodes)
	c.t.Logf("%s: healthy after %v with %d nodes; longest time without an acknowledged push %v; lowest failure tolerance %d",
		c.current, end.Sub(began).Round(100*time.Millisecond), len(c.d.Nodes), gap.Round(time.Millisecond), least)
}

// report logs the statistics, and fails the test for violations that the clients or the tolerance watcher saw.
func (c *churn) report() {
	t, f := c.t, c.traffic
	t.Helper()
	t.Logf("%d pushes acknowledged, longest %v; %d failed attempts in %d pushes, at most %d retries each; %d pulls, %d retried",
		len(f.Images), f.LongestPush.Round(time.Millisecond), len(f.PushFailures), len(f.Retries), slices.Max(append(f.Retries, 0)), f.Pulls, f.CutPulls)
	t.Logf("longest time without an acknowledged push: p50 %v, longest %v; failure tolerance polled %d times",
		harness.Percentile(c.gaps, 50), harness.Percentile(c.gaps, 100), c.watch.Polls)
	for _, failure := range f.PushFailures[:min(10, len(f.PushFailures))] {
		t.Logf("repeated: %.300s", failure)
	}
	if c.watch.Polls == 0 || c.hosts.checks == 0 || f.Pulls == 0 {
		t.Error("no status polls, no host checks or no pulls ran: the test is inconclusive")
	}
	for _, problem := range slices.Concat(f.Violations, c.watch.Drops)[:min(20, len(f.Violations)+len(c.watch.Drops))] {
		t.Error(problem)
	}
}

// verifyNodes verifies the nodes' final state after all changes have ended.
func (c *churn) verifyNodes() {
	t, f := c.t, c.traffic
	t.Helper()
	for _, n := range c.d.Nodes {
		n.WaitReady()
	}
	c.d.WaitHealthy(harness.SettleTimeout)
	c.d.ExpectNoStalePeers()
	c.d.WaitConverged()
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
	defer cancel()
	for _, n := range c.d.Nodes {
		if failed, errs := f.PullAll(ctx, n); failed > 0 {
			t.Errorf("%d of %d acknowledged images cannot be pulled from %s: %v", failed, len(f.Images), n.Name, errs)
		}
	}
}
