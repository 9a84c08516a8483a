package churn

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

var (
	cycles = flag.Int("cycles", 0, "number of membership changes; 0: 6, or 25 with LONG=1")
	seed   = flag.Uint64("seed", 0, "seed of the changes; 0: 7 for six cycles, otherwise a random seed, which is printed")
)

const (
	fewestNodes = 3
	mostNodes   = 6
	// fewCycles and fewSeed are the default, reproducible run: two joins, a wiped disk, a kill, a leave and a move.
	fewCycles = 6
	fewSeed   = 7
)

// TestClusterChurnsUnderLoad repeatedly changes the cluster while clients push and pull through HAProxy. Nodes join,
// leave, are killed, lose their disks, change addresses and transfer leadership. A pull may fail only if its own
// connection is cut, a failed push must succeed when retried, and failure tolerance must not drop without cause. In the
// end, every node must have every image and no record of a departed node.
func TestClusterChurnsUnderLoad(t *testing.T) {
	t.Parallel()
	rounds, clients, given := *cycles, 16, *seed
	if rounds == 0 {
		rounds = fewCycles
		if harness.Long {
			rounds = 25
		}
	}
	if given == 0 {
		given = fewSeed
		if rounds != fewCycles {
			given = rand.Uint64()
		}
	}
	t.Logf("seed %d: repeat this run with -seed=%d -cycles=%d", given, given, rounds)
	d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{DrainDelay: "2s", MaxNodes: mostNodes})
	c := &churn{t: t, d: d, chance: rand.New(rand.NewPCG(given, 0)), watch: &loadgen.ToleranceWatch{},
		traffic: &loadgen.Traffic{URL: d.URL(), PushInterval: 250 * time.Millisecond, PullInterval: 100 * time.Millisecond}}
	d.WaitHealthy(harness.SettleTimeout)
	c.watch.Expect("start", 1, d.Nodes)

	working, stop := context.WithCancel(t.Context())
	defer stop()
	var group sync.WaitGroup
	for i := range clients {
		group.Go(func() { c.traffic.RunPusher(working, i) })
		group.Go(func() { c.traffic.RunPuller(working, i) })
	}
	group.Go(func() { c.watch.Run(working) })
	finish := sync.OnceFunc(func() {
		stop()
		group.Wait()
		c.report()
	})
	defer finish() // also if a change fails the test
	for i := range rounds {
		c.cycle(i)
	}
	finish()
	c.verifyNodes()
}

// churn is the state of one test run.
type churn struct {
	t       testing.TB
	d       *harness.Cluster
	chance  *rand.Rand
	deck    []string
	dealt   bool // whether the first deck has been dealt
	watch   *loadgen.ToleranceWatch
	traffic *loadgen.Traffic
	gaps    []time.Duration
}

// draw chooses the next change from a shuffled deck, within the limits on the number of nodes. A deck has every kind of
// change, with join and leave twice. The first deck starts with two joins, which take the cluster from three voters to
// five.
func (c *churn) draw() string {
	if len(c.deck) == 0 {
		c.deck = []string{"join", "join", "leave", "leave", "kill", "wipe", "move", "transfer"}
		first := 0
		if !c.dealt {
			first, c.dealt = 2, true
		}
		rest := c.deck[first:]
		c.chance.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
	}
	possible := func(kind string) bool {
		return (kind != "join" || len(c.d.Nodes) < mostNodes) && (kind != "leave" || len(c.d.Nodes) > fewestNodes)
	}
	i := max(0, slices.IndexFunc(c.deck, possible))
	kind := c.deck[i]
	c.deck = slices.Delete(c.deck, i, i+1)
	if !possible(kind) { // only leave remained, and the cluster is at its minimum size
		return "join"
	}
	return kind
}

// cycle makes one change, and waits until the cluster is healthy and pushes succeed.
func (c *churn) cycle(i int) {
	c.t.Helper()
	kind, victim := c.draw(), c.d.Nodes[c.chance.IntN(len(c.d.Nodes))]
	leads := ""
	if c.d.Leader(30*time.Second) == victim {
		leads = ", which leads"
	}
	what := fmt.Sprintf("cycle %d: %s %s%s", i+1, kind, victim.Name, leads)
	whole := (c.d.ExpectedVoters(len(c.d.Nodes)) - 1) / 2
	others := c.d.Others(victim)
	began := time.Now()
	switch kind {
	case "join":
		c.watch.Expect(what, whole, c.d.Nodes)
		what = fmt.Sprintf("cycle %d: join %s", i+1, c.d.Join().Name)
	case "leave":
		c.watch.Expect(what, (c.d.ExpectedVoters(len(others))-1)/2, others)
		c.d.Leave(victim)
	case "kill":
		c.watch.Expect(what, whole-1, others)
		victim.Proc.Kill()
		time.Sleep(time.Duration(c.chance.IntN(3000)) * time.Millisecond) // the downtime is random
		c.d.Restart(victim)
	case "wipe":
		c.watch.Expect(what, whole-1, others)
		victim.Proc.Kill()
		c.d.Wipe(victim)
		c.d.DynamicBalancer.WaitDown(victim.Slot) // replacing a disk takes longer than the balancer's health check
		c.d.Restart(victim)
	case "move":
		c.watch.Expect(what, whole-1, others)
		c.d.Stop(victim)
		victim.AssignAddrs()
		c.d.Restart(victim)
	case "transfer":
		c.watch.Expect(what, whole, c.d.Nodes)
		c.d.MustTransferLeadership(c.d.Nodes[c.chance.IntN(len(c.d.Nodes))], victim)
	}
	c.d.WaitHealthy(harness.SettleTimeout)
	if err := c.traffic.WaitForProgress(30*time.Second, 32); err != nil {
		c.t.Fatalf("%s: %v", what, err)
	}
	end := time.Now()
	gap := c.traffic.LongestGap(began, end)
	c.gaps = append(c.gaps, gap)
	c.watch.Mu.Lock()
	least := c.watch.Lowest
	c.watch.Mu.Unlock()
	c.watch.Expect(what+", done", (c.d.ExpectedVoters(len(c.d.Nodes))-1)/2, c.d.Nodes)
	c.t.Logf("%s: healthy after %v with %d nodes; longest time without an acknowledged push %v; lowest failure tolerance %d",
		what, end.Sub(began).Round(100*time.Millisecond), len(c.d.Nodes), gap.Round(time.Millisecond), least)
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
	if c.watch.Polls == 0 || f.Pulls == 0 {
		t.Error("no status polls or no pulls ran: the test is inconclusive")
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
