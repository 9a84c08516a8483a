package cluster

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// withDistantNodes calls test with six nodes. Node i is in region i%3, nodes 0 to 2 vote, and node 0 leads. The round trip is near
// between regions 0 and 1, and far between those and region 2.
func withDistantNodes(t *testing.T, near, far time.Duration, test func(*testing.T, *simCluster)) {
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		s := newSimCluster(t, 1, 3, func(n *Node) { n.cfg.Voters, n.cfg.ReadsStale = 3, time.Hour })
		defer s.end()
		if err := s.form(); err != nil {
			t.Fatal(err)
		}
		s.makeLeader(s.slots[0].live())
		for range 3 {
			s.addNonvoterAt(t, 1)
		}
		for _, a := range s.slots {
			for _, b := range s.slots {
				trip := [3][3]time.Duration{{0, near, far}, {near, 0, far}, {far, far, 0}}[a.i%3][b.i%3]
				s.net.set([][2]string{{a.ip, b.ip}}, func(l *link) { l.slow = trip / 2 })
			}
		}
		time.Sleep(20 * time.Second)
		test(t, s)
	})
}

// medianRead returns the median duration of the reads of 16 clients. Each read must be current.
func medianRead(t *testing.T, p, leader *process) time.Duration {
	times := make([][]time.Duration, 16)
	var readers sync.WaitGroup
	for i := range times {
		readers.Go(func() {
			for range 12 {
				time.Sleep(time.Duration(i) * time.Millisecond)
				began, written := time.Now(), leader.applied()
				err := p.View(t.Context(), meta.Read{}, func(v *meta.View) error {
					if v.Stale() || v.Index() < written {
						return fmt.Errorf("read index %d after write %d, stale: %t", v.Index(), written, v.Stale())
					}
					return nil
				})
				if err != nil {
					t.Errorf("node %d: %v", p.slot.i, err)
				}
				times[i] = append(times[i], time.Since(began))
			}
		})
	}
	readers.Wait()
	all := slices.Concat(times...)
	slices.Sort(all)
	return all[len(all)/2]
}

func TestDistantReadsAreCurrentAndTakeOneRoundTrip(t *testing.T) {
	const near = 80 * time.Millisecond
	for _, far := range []time.Duration{150 * time.Millisecond, fallbackAfter + 50*time.Millisecond} {
		withDistantNodes(t, near, far, func(t *testing.T, s *simCluster) {
			leader := s.slots[0].live()
			expect := func(when string, limit float64) {
				for _, sl := range s.slots {
					trip := []time.Duration{near, near, far}[sl.i%3]
					trips := float64(medianRead(t, sl.live(), leader)) / float64(trip)
					t.Logf("node %d, %s: %.2f round trips of %v", sl.i, when, trips, trip)
					if trips < 1 || trips > limit {
						t.Errorf("node %d, %s: want 1 to %.1f round trips", sl.i, when, limit)
					}
				}
			}
			expect("without writes", 1.2)
			ctx, stop := context.WithCancel(t.Context())
			var writers sync.WaitGroup
			defer writers.Wait()
			defer stop()
			for _, sl := range s.slots[3:] {
				writers.Go(func() {
					for ctx.Err() == nil {
						if _, err := sl.live().Propose(t.Context(), putNode("x", "a:1")); err != nil {
							t.Errorf("write: %v", err)
							return
						}
					}
				})
			}
			expect("during writes", 1.6)
		})
	}
}

func TestAReadForAWriteOutlastsAnElection(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, network := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.ReadsStale = time.Hour }, func(*Node) {})
		leader, followers := leaderOf(t, nodes)
		network.isolate(leader.advertise)
		for _, read := range []meta.Read{{}, {ForWrite: true}} {
			if got := tryRead(t, followers[0].Node, read); got.err != nil || got.stale == read.ForWrite {
				t.Errorf("%+v: %+v", read, got)
			}
		}
	})
}

// readResult describes one read.
type readResult struct {
	index uint64
	stale bool
	took  time.Duration
	err   error
}

func tryRead(t testing.TB, n *Node, read meta.Read) (r readResult) {
	began := time.Now()
	r.err = n.View(t.Context(), read, func(v *meta.View) error {
		r.index, r.stale = v.Index(), v.Stale()
		return nil
	})
	r.took = time.Since(began)
	return r
}

// TestRecentReadsAreLocalAndMissAtMostThreeSeconds covers the worst case: a write follows a confirmation, and never arrives.
func TestRecentReadsAreLocalAndMissAtMostThreeSeconds(t *testing.T) {
	withDistantNodes(t, 80*time.Millisecond, 150*time.Millisecond, func(t *testing.T, s *simCluster) {
		far, recent := s.slots[5].live(), meta.Read{Content: true, Recent: true}
		for range 200 {
			time.Sleep(50 * time.Millisecond)
			if got := tryRead(t, far.Node, recent); got.err != nil || got.stale || got.took != 0 {
				t.Fatalf("on a connected node: %+v", got)
			}
		}
		tryRead(t, far.Node, meta.Read{})
		s.net.set(pairsOf(far.slot, s.slots, true, true), func(l *link) { l.held = true })
		defer s.net.heal()
		if _, err := s.slots[0].live().Propose(t.Context(), putNode("x", "a:1")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3*time.Second - 150*time.Millisecond) // the age counts from the start of the round
		if got := tryRead(t, far.Node, recent); !got.stale {
			t.Errorf("a read that lacks an old write is not marked as stale: %+v", got)
		}
	})
}
