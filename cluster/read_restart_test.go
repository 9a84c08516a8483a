package cluster

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
)

const (
	testStale, testOffline = time.Minute, 2 * time.Minute
	// cutOffWithin is the time in which an idle node notices that it is cut off.
	cutOffWithin = 7 * time.Second
)

// formWithFallbacks returns a follower that has just confirmed a write.
func formWithFallbacks(t testing.TB) (*testNode, *network) {
	nodes, network := formWith(t, 3, &testMark{}, func(_ int, c *Config) {
		c.Hold, c.ReadsStale, c.ReadsOffline = 3*time.Second, testStale, testOffline
	}, func(*Node) {})
	_, followers := leaderOf(t, nodes)
	time.Sleep(4 * time.Second) // between two periodic saves
	roundTrip(t, followers[0], followers[0], "x:1")
	return followers[0], network
}

func TestACutOffNodeServesPullsWithinItsLimitsAcrossRestarts(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		n, network := formWithFallbacks(t)
		network.isolate(n.advertise)
		cut, written := time.Now(), n.applied()
		expect := func(after time.Duration, tags, content bool) {
			t.Helper()
			time.Sleep(time.Until(cut.Add(after)))
			if n.Ready(t.Context()) == nil || n.ServesPulls() != tags {
				t.Errorf("after %v: ready: %v, serves pulls: %t", after, n.Ready(t.Context()), n.ServesPulls())
			}
			for _, read := range []meta.Read{{Content: true}, {}} {
				got, want := tryRead(t, n.Node, read), tags || (read.Content && content)
				served := got.stale && got.took == 0 && got.index >= written
				if served != want || refusal.IsUnavailable(got.err) == want {
					t.Errorf("after %v: %+v: %+v", after, read, got)
				}
			}
		}
		expect(cutOffWithin, true, true)
		n = n.restart(t)
		expect(testStale/2, true, true)
		n = n.restart(t) // a restart must not extend the limits
		expect(testStale-time.Second, true, true)
		expect(testStale+time.Second, false, true)
		expect(testOffline+time.Second, false, false)
	})
}

func TestFallbackEndsWhenTheQuorumReturns(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		n, network := formWithFallbacks(t)
		network.isolate(n.advertise)
		time.Sleep(cutOffWithin)
		network.heal()
		eventually(t, "ready", func() error { return n.Ready(t.Context()) })
		if got := tryRead(t, n.Node, meta.Read{}); got.err != nil || got.stale {
			t.Errorf("%+v", got)
		}
	})
}

func TestARestartedNodeWaitsForTheLeaderBeforeItFallsBack(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		n, network := formWithFallbacks(t)
		network.isolate(n.advertise)
		n = n.restart(t) // before it has noticed
		if n.ServesPulls() {
			t.Error("it is ready for pulls before it has tried to reach a leader")
		}
		if got := tryRead(t, n.Node, meta.Read{}); !got.stale || got.took != n.cfg.Hold {
			t.Errorf("%+v", got)
		}
	})
}

func TestAnInvalidConfirmationAllowsNoFallback(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		n, network := formWithFallbacks(t)
		network.isolate(n.advertise)
		n = n.restart(t)
		path := n.saver.path()
		var valid savedConfirmation
		if err := disk.ReadJSON(path, &valid); err != nil {
			t.Fatal(err)
		}
		for name, change := range map[string]func(*savedConfirmation){
			"valid":               func(*savedConfirmation) {},
			"state rolled back":   func(c *savedConfirmation) { c.Index = n.applied() + 1 },
			"clock set back":      func(c *savedConfirmation) { c.Time = time.Now().Add(time.Hour) },
			"no time":             func(c *savedConfirmation) { c.Time = time.Time{} },
			"another node":        func(c *savedConfirmation) { c.NodeID = "other" },
			"another incarnation": func(c *savedConfirmation) { c.Incarnation++ },
		} {
			saved := valid
			change(&saved)
			if err := disk.WriteJSON(path, saved); err != nil {
				t.Fatal(err)
			}
			n = n.restart(t)
			if got := tryRead(t, n.Node, meta.Read{Content: true}); (got.err == nil) != (name == "valid") {
				t.Errorf("%s: %+v", name, got)
			}
		}
		n.integrity.diverged.Store(&divergence{})
		time.Sleep(freshnessInterval)
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("a diverged node keeps its confirmation: %v", err)
		}
	})
}
