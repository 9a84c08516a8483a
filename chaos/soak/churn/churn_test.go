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

// TestClusterChurnsUnderLoad changes the cluster over and over while clients push and pull through HAProxy: nodes join and
// are promoted, leave, are killed, lose their disks, move to other addresses, and hand leadership over. No pull fails but
// by the cut of its own connection, every push that fails succeeds when the client repeats it, the failure tolerance never
// drops without a cause, and in the end every image is on every node and nobody remembers a node that is gone.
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
	t.Logf("seed %d: -seed=%d -cycles=%d runs the same again", given, given, rounds)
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
		c.tell()
	})
	defer finish() // also where a change ends the test
	for i := range rounds {
		c.cycle(i)
	}
	finish()
	c.judge()
}

// churn is one run of changes.
type churn struct {
	t       testing.TB
	d       *harness.Cluster
	chance  *rand.Rand
	deck    []string
	dealt   bool // the first deck
	watch   *loadgen.ToleranceWatch
	traffic *loadgen.Traffic
	gaps    []time.Duration
}

// draw chooses what comes next. A deck holds every kind, joins and leaves twice, in any order as far as the number of nodes
// allows; the first begins with two joins, so that of three voters there are five.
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
	if !possible(kind) { // only leave was left, with as few nodes as may be
		return "join"
	}
	return kind
}

// cycle makes one change and waits until the cluster is whole and the pushers go on.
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
		time.Sleep(time.Duration(c.chance.IntN(3000)) * time.Millisecond) // for how long it stays away is part of the change
		c.d.Restart(victim)
	case "wipe":
		c.watch.Expect(what, whole-1, others)
		victim.Proc.Kill()
		c.d.Wipe(victim)
		c.d.DynamicBalancer.WaitDown(victim.Slot) // a disk takes longer to replace than the balancer to notice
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
	c.t.Logf("%s: whole after %v with %d nodes; longest time without an acknowledged push %v; at least %d more might have failed",
		what, end.Sub(began).Round(100*time.Millisecond), len(c.d.Nodes), gap.Round(time.Millisecond), least)
}

// tell prints the numbers, and fails the test for what clients and watch saw.
func (c *churn) tell() {
	t, f := c.t, c.traffic
	t.Helper()
	t.Logf("%d pushes acknowledged, the longest took %v; %d attempts failed, of %d pushes, each repeated at most %d times; %d pulls, %d cut and repeated",
		len(f.Images), f.LongestPush.Round(time.Millisecond), len(f.PushFailures), len(f.Retries), slices.Max(append(f.Retries, 0)), f.Pulls, f.CutPulls)
	t.Logf("longest time without an acknowledged push: p50 %v, longest %v; failure tolerance asked %d times",
		harness.Percentile(c.gaps, 50), harness.Percentile(c.gaps, 100), c.watch.Polls)
	for _, failure := range f.PushFailures[:min(10, len(f.PushFailures))] {
		t.Logf("repeated: %.300s", failure)
	}
	if c.watch.Polls == 0 || f.Pulls == 0 {
		t.Error("nothing was asked or pulled: the test shows nothing")
	}
	for _, problem := range slices.Concat(f.Violations, c.watch.Drops)[:min(20, len(f.Violations)+len(c.watch.Drops))] {
		t.Error(problem)
	}
}

// judge compares the nodes, once nothing changes any more.
func (c *churn) judge() {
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
