package cluster

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestAReadThatCannotFallBackWaitsForTheLeader covers a pull that reaches a newly started node during an election. A load
// balancer may not have noticed that the node was down.
func TestAReadThatCannotFallBackWaitsForTheLeader(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, network := formWith(t, 3, &testMark{}, func(_ int, c *Config) {
			c.ReadsOffline = time.Hour // an election takes longer than fallbackAfter
		}, func(*Node) {})
		leader, followers := leaderOf(t, nodes)
		network.isolate(leader.host.Addr().String())
		f := followers[0]
		f.fresh.nanos.Store(0) // as after a restart
		began := time.Now()
		err := f.View(t.Context(), meta.Read{Content: true}, func(v *meta.View) error {
			if v.Stale() {
				t.Error("a state that was never proven fresh was served")
			}
			return nil
		})
		if err != nil {
			t.Fatalf("read during the election, after %v: %v", time.Since(began), err)
		}
	})
}

// TestAReadByDigestDoesNotWaitForAnElection verifies that, without access rules, a follower falls back to its own state early.
func TestAReadByDigestDoesNotWaitForAnElection(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, network := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.ReadsOffline = time.Hour }, func(*Node) {})
		leader, followers := leaderOf(t, nodes)
		readContent(t, followers[0])
		network.isolate(leader.host.Addr().String())
		network.isolate(followers[1].host.Addr().String()) // so that no election ends before the read
		want := fallbackAfter + fallbackRounds*followers[0].ledger.RoundTime()
		if stale, took := readContent(t, followers[0]); !stale || took > want {
			t.Errorf("stale %t after %v, expected a stale read within %v", stale, took, want)
		}
	})
}

// readContent reads as a pull by digest does.
func readContent(t testing.TB, n *testNode) (stale bool, took time.Duration) {
	t.Helper()
	began := time.Now()
	err := n.View(t.Context(), meta.Read{Content: true}, func(v *meta.View) error {
		stale = v.Stale()
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return stale, time.Since(began)
}

// TestOnlyIsolatedNodeFallsBackWithAccessRules verifies that, with access rules, an election does not cause reads with stale
// permissions, and that an isolated node waits the full time only once.
func TestOnlyIsolatedNodeFallsBackWithAccessRules(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, network := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.ReadsOffline = time.Hour }, func(*Node) {})
		leader, followers := leaderOf(t, nodes)
		rules := &metav1.Command{Envelope: &metav1.Envelope{}, Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: &metav1.ApplyPolicy{EndInitial: true}}}
		if _, err := leader.Propose(t.Context(), rules); err != nil {
			t.Fatal(err)
		}
		readContent(t, leader)
		readContent(t, followers[0])
		network.isolate(leader.host.Addr().String())
		if stale, took := readContent(t, followers[0]); stale && took < leader.Node.cfg.Hold {
			t.Errorf("a follower fell back after %v of an election", took)
		}
		for _, wait := range []time.Duration{leader.Node.cfg.Hold, fallbackAfter + fallbackRounds*leader.ledger.RoundTime()} {
			if stale, took := readContent(t, leader); !stale || took != wait {
				t.Errorf("the node that is cut off: stale %t after %v, expected after %v", stale, took, wait)
			}
		}
	})
}
