package cluster

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var (
	simDuration = flag.Duration("sim.duration", simDefault(), "cluster time of TestTheClusterKeepsItsPromisesUnderSimulatedFaults")
	simSeed     = flag.Uint64("sim.seed", 1, "seed of its faults and clients; 0: a new one, as make sim takes")
	simNodes    = flag.Int("sim.nodes", 3, "its nodes")
	simDistance = flag.Duration("sim.distance", 0, "one-way delay between its nodes")
)

// sized returns brief if the environment variable BRIEF is set, and full otherwise.
func sized[T any](full, brief T) T {
	if os.Getenv("BRIEF") != "" {
		return brief
	}
	return full
}

// simDefault returns the default duration. It is shorter under the race detector, which is several times slower.
func simDefault() time.Duration {
	info, _ := debug.ReadBuildInfo()
	if info != nil && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		return sized(2*time.Minute, time.Minute)
	}
	return sized(10*time.Minute, 4*time.Minute)
}

// simulation configures one run.
type simulation struct {
	seed     uint64
	nodes    int
	duration time.Duration
	// change injects a bug into every node between Open and Run. lying makes disks lose synced data.
	change func(*Node)
	lying  bool
	// longLease makes one node's lease outlast the others' elections.
	longLease bool
	// distance is the one-way delay between all nodes. It makes read rounds overlap.
	distance time.Duration
}

// simReport lists the violations that a run found, and summarizes what it did.
type simReport struct {
	problems []string
	summary  string
}

// run runs the simulation in its own synctest bubble.
func (r simulation) run(t *testing.T) (report simReport) {
	if testing.Short() {
		t.Skip("simulates for long: make test has it")
	}
	// Simulated time advances when all goroutines are blocked. One processor reaches that point several times faster than
	// two.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	synctest.Test(t, func(t *testing.T) {
		s := newSimCluster(t, r.seed, r.nodes, func(n *Node) {
			n.Lead(simLeaderJob(n))
			if r.change != nil {
				r.change(n)
			}
		})
		s.net.distance = r.distance
		if r.longLease {
			pick(rand.New(rand.NewPCG(s.seed, 1)), s.slots).scale = 8
		}
		if err := s.form(); err != nil {
			s.problem("first start: %v", err)
			s.end()
			report.problems = s.failed()
			return
		}
		d, h, l := newDriver(s), newHistory(), newLockWatch()
		d.lying = r.lying
		ctx, stop := context.WithCancel(context.Background())
		var clients sync.WaitGroup
		for i := range 6 {
			clients.Go(func() { s.client(i, h).run(ctx, 800*time.Millisecond) })
		}
		for i := range 3 {
			clients.Go(func() { s.lockClient(ctx, i, l) })
		}
		if err := d.run(r.duration); err != nil {
			s.problem("%v", err)
		}
		stop()
		clients.Wait()
		for _, sl := range s.slots {
			for sl.busy.Load() {
				time.Sleep(10 * time.Millisecond)
			}
			d.revive(sl)
		}
		if len(s.failed()) == 0 {
			s.checkEnd(h, d.observer)
		}
		s.end()
		report.problems = s.failed()
		report.summary = fmt.Sprintf("%s; %d locks; %d compactions, %d installs; faults:", h.summary(), l.grants, d.observer.compactions, d.observer.installs)
		for _, k := range slices.Sorted(maps.Keys(d.counts)) {
			report.summary += fmt.Sprintf(" %s %d,", k, d.counts[k])
		}
	})
	return report
}

//test:race
//test:sim
func TestTheClusterKeepsItsPromisesUnderSimulatedFaults(t *testing.T) {
	seed := *simSeed
	if seed == 0 {
		seed = rand.Uint64() >> 32
	}
	t.Logf("seed %d, %d nodes, %v of cluster time; repeat with: go test ./cluster -run '^%s$' -sim.seed=%d -sim.nodes=%d -sim.duration=%v -sim.distance=%v",
		seed, *simNodes, *simDuration, t.Name(), seed, *simNodes, *simDuration, *simDistance)
	began := time.Now()
	report := simulation{seed: seed, nodes: *simNodes, duration: *simDuration, longLease: seed%2 == 0, distance: *simDistance}.run(t)
	t.Logf("%v: %s", time.Since(began).Round(time.Millisecond), report.summary)
	if len(report.problems) > 0 {
		t.Errorf("seed %d:\n%s", seed, strings.Join(report.problems, "\n"))
	}
}

// TestADistantClusterKeepsItsPromises has five voters, so that a follower samples terms while it waits for the leader.
//
//test:check
func TestADistantClusterKeepsItsPromises(t *testing.T) {
	report := simulation{seed: 2, nodes: 5, duration: simDefault() / 2, longLease: true, distance: 20 * time.Millisecond}.run(t)
	t.Log(report.summary)
	if len(report.problems) > 0 {
		t.Error(strings.Join(report.problems, "\n"))
	}
}
