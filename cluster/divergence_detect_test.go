package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestDivergenceRequiresMajority verifies that a node considers itself diverged only if a majority of the voters agrees on a
// different hash (META-9).
func TestDivergenceRequiresMajority(t *testing.T) {
	abc := []string{"a", "b", "c"}
	notes := func(pairs ...any) map[uint64]string {
		m := map[uint64]string{}
		for i := 0; i < len(pairs); i += 2 {
			m[uint64(pairs[i].(int))] = pairs[i+1].(string)
		}
		return m
	}
	type responses = map[string]map[uint64]string
	for _, c := range []struct {
		name   string
		voters []string
		own    map[uint64]string
		others responses
		want   comparisonResult
		index  uint64
	}{
		{"all agree", abc, notes(1000, "x", 2000, "y"), responses{"b": notes(1000, "x", 2000, "y"), "c": notes(1000, "x", 2000, "y")}, hashesAgree, 2000},
		{"one lags", abc, notes(1000, "x", 2000, "y"), responses{"b": notes(1000, "x"), "c": notes(1000, "x")}, hashesAgree, 1000},
		{"one is silent", abc, notes(1000, "x"), responses{"b": notes(1000, "x")}, hashesAgree, 1000},
		{"this one is odd", abc, notes(1000, "x", 2000, "z"), responses{"b": notes(2000, "y"), "c": notes(2000, "y")}, selfDiverged, 2000},
		{"odd at an older index", abc, notes(1000, "z", 2000, "q"), responses{"b": notes(1000, "x", 2000, "y"), "c": notes(1000, "x")}, selfDiverged, 1000},
		{"another is odd", abc, notes(1000, "x"), responses{"b": notes(1000, "x"), "c": notes(1000, "z")}, othersDiverged, 1000},
		{"another is odd, and knows only recorded hashes", abc, notes(1000, "x", 1007, "y"),
			responses{"b": notes(1000, "x", 1007, "y"), "c": notes(1000, "z")}, othersDiverged, 1000},
		{"one against one, one silent", abc, notes(1000, "x"), responses{"b": notes(1000, "z")}, noMajority, 1000},
		{"three ways", abc, notes(1000, "x"), responses{"b": notes(1000, "y"), "c": notes(1000, "z")}, noMajority, 1000},
		{"a tie of two", abc[:2], notes(1000, "x"), responses{"b": notes(1000, "y")}, noMajority, 1000},
		{"a tie of four", []string{"a", "b", "c", "d"}, notes(1000, "x"), responses{"b": notes(1000, "x"), "c": notes(1000, "y"), "d": notes(1000, "y")}, noMajority, 1000},
		{"newer notes differ without a majority", abc, notes(1000, "x", 2000, "y"), responses{"b": notes(1000, "x", 2000, "z"), "c": notes(1000, "x")}, noMajority, 2000},
		{"two of five are no majority", []string{"a", "b", "c", "d", "e"}, notes(1000, "x"), responses{"b": notes(1000, "y"), "c": notes(1000, "y")}, noMajority, 1000},
		{"nobody answers", abc, notes(1000, "x"), responses{}, hashesMissing, 0},
		{"nothing in common", abc, notes(2000, "x"), responses{"b": notes(1000, "y"), "c": notes(1000, "y")}, hashesMissing, 0},
		{"without a vote, odd", []string{"b", "c", "d"}, notes(1000, "x"), responses{"b": notes(1000, "y"), "c": notes(1000, "y")}, selfDiverged, 1000},
		{"without a vote, it counts for nothing", []string{"b", "c", "d"}, notes(1000, "x"), responses{"b": notes(1000, "x")}, hashesMissing, 0},
		{"alone", abc[:1], notes(1000, "x"), responses{}, hashesAgree, 1000},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := compareHashes("a", c.own, c.voters, c.others)
			if v.result != c.want || v.index != c.index {
				t.Errorf("got %d at %d, want %d at %d", v.result, v.index, c.want, c.index)
			}
		})
	}
}

// clockRow is the key of the cluster clock in the state.
var clockRow = []byte{0x02}

// corruptClock simulates disk corruption on a halted node by moving its stored clock five hours ahead. Every later entry
// carries the error forward.
func corruptClock(t testing.TB, dir string) {
	t.Helper()
	path, err := state.Path(dir)
	if err != nil {
		t.Fatal(err)
	}
	store, err := kv.Open(path, kv.Options{})
	if err != nil {
		t.Fatal(err)
	}
	value, found, err := store.Get(clockRow, nil)
	var clock metav1.Clock
	if err != nil || !found || proto.Unmarshal(value, &clock) != nil {
		t.Fatal("no clock in the state", err)
	}
	clock.ClusterTime += int64(5 * time.Hour)
	if value, err = proto.Marshal(&clock); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(store.Set(clockRow, value), store.Sync(), store.Close()); err != nil {
		t.Fatal(err)
	}
}

// writePast writes until the node's applied index exceeds index.
func writePast(t testing.TB, n *testNode, index uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // allows for a thousand syncs on a busy disk
	defer cancel()
	var writers sync.WaitGroup
	for w := range 6 {
		writers.Go(func() {
			for i := 0; ; i++ {
				if at, _ := n.State(); at > index || ctx.Err() != nil {
					return
				}
				// A diverged node rejects writes. The caller checks for that.
				_, _ = n.Propose(ctx, putNode(fmt.Sprintf("w%d", w), fmt.Sprintf("host-%d:1", i)))
			}
		})
	}
	writers.Wait()
	if ctx.Err() != nil {
		t.Fatal("the entries were not written in time")
	}
}

// divergenceMetrics counts the comparisons in which this node was found to have diverged.
type divergenceMetrics struct {
	noMetrics
	diverged atomic.Int64
}

func (m *divergenceMetrics) Diverged(own bool) {
	if own {
		m.diverged.Add(1)
	}
}

// TestANodeWithADamagedStateHealsItself verifies that a diverged node is detected, stops serving, installs the leader's state,
// keeps its log and converges (META-9), even if it is the leader when it is detected.
func TestANodeWithADamagedStateHealsItself(t *testing.T) {
	t.Parallel()
	for _, isLeader := range []bool{false, true} {
		t.Run(fmt.Sprintf("leads=%v", isLeader), func(t *testing.T) {
			t.Parallel()
			simulated(t, func(t testing.TB) {
				metrics := &divergenceMetrics{}
				nodes, _ := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.compareInterval = 200 * time.Millisecond }, func(*Node) {})
				leader, followers := leaderOf(t, nodes)
				rest, diverged := followers[0], followers[1]
				cfg := diverged.cfg
				cfg.Listen, cfg.GossipListen = diverged.advertise, diverged.gossip.Addr().String()
				_, gossip := leader.Addresses()
				cfg.Join, cfg.Metrics = []string{gossip}, metrics
				var refused atomic.Bool
				var logs atomic.Pointer[Node]
				firstBefore, firstAfter := uint64(0), uint64(0)
				cfg.Step = func(name string) error {
					n := logs.Load()
					if name == "raft is down" {
						err := n.View(t.Context(), meta.Read{Content: true}, func(*meta.View) error { return nil })
						_, perr := n.Propose(t.Context(), putNode("x", "y:1"))
						rerr := n.Ready(t.Context())
						refused.Store(refusal.IsUnavailable(err) && refusal.IsUnavailable(perr) && rerr != nil && strings.Contains(err.Error(), "diverged from the majority"))
						firstBefore, _ = n.logs.FirstIndex()
					}
					if name == "stub is written" {
						firstAfter, _ = n.logs.FirstIndex()
					}
					return nil
				}
				diverged.halt(t)
				corruptClock(t, cfg.DataDir)
				// The node must apply an entry before it can lead.
				// Otherwise all nodes would adopt its corrupt clock and agree.
				mustWrite(t, leader, putNode("before", "leading:1"))
				diverged, err := startWith(t, cfg, func(n *Node) { logs.Store(n) })
				if err != nil {
					t.Fatal(err)
				}
				eventually(t, "it is ready", func() error { return diverged.Ready(t.Context()) })
				if isLeader {
					eventually(t, "the odd one leads", func() error {
						if diverged.term.opened.Load() != nil {
							return nil
						}
						l, _ := leaderOf(t, []*testNode{leader, rest, diverged})
						if l != diverged {
							_ = l.raft.current().LeadershipTransferToServer(raftID(diverged), raftAddress(diverged)).Error() // retried
						}
						return errors.New("not yet")
					})
				}
				writePast(t, leader, 1000)
				eventually(t, "it is noticed", func() error {
					if metrics.diverged.Load() == 0 {
						return errors.New("not yet")
					}
					return nil
				})
				eventually(t, "it serves again", func() error { return diverged.integrity.checkNotDiverged() })
				eventually(t, "it is ready", func() error { return diverged.Ready(t.Context()) })
				if !refused.Load() {
					t.Error("it served while its state was known to be wrong")
				}
				if firstBefore != 1 || firstAfter != 1 {
					t.Errorf("its log began at %d before, at %d after: it forgot what it had acknowledged", firstBefore, firstAfter)
				}
				mustWrite(t, diverged, putNode("after", "healing:1"))
				awaitSameState(t, leader, rest, diverged)
				for _, index := range diverged.state.NotedIndexes(1) {
					a, _ := diverged.state.HashAt(index)
					b, _ := leader.state.HashAt(index)
					if !bytes.Equal(a, b) {
						t.Errorf("the notes at %d differ", index)
					}
				}
			})
		})
	}
}

func TestADivergenceIsReportedWithinAMinuteOfOneWrite(t *testing.T) {
	t.Parallel()
	for _, writesContinue := range []bool{false, true} {
		t.Run(fmt.Sprintf("writes continue=%v", writesContinue), func(t *testing.T) {
			t.Parallel()
			simulated(t, func(t testing.TB) {
				nodes, _ := formWith(t, 3, &testMark{}, func(int, *Config) {}, func(*Node) {})
				leader, followers := leaderOf(t, nodes)
				time.Sleep(time.Minute)
				diverged := followers[1]
				if err := diverged.CheckState(t.Context()); err != nil {
					t.Fatalf("equal states: %v", err)
				}
				cfg := diverged.cfg
				cfg.Listen, cfg.GossipListen = diverged.advertise, diverged.gossip.Addr().String()
				_, gossip := leader.Addresses()
				cfg.Join = []string{gossip}
				diverged.halt(t)
				corruptClock(t, cfg.DataDir)
				mustWrite(t, leader, putNode("first", "host:1"))
				diverged, err := startWith(t, cfg, func(*Node) {})
				if err != nil {
					t.Fatal(err)
				}
				for range 200 {
					time.Sleep(300 * time.Millisecond)
					if writesContinue {
						mustWrite(t, leader, putNode("next", "host:2"))
					}
				}
				if err := diverged.CheckState(t.Context()); err == nil || !strings.Contains(err.Error(), "this node diverged") {
					t.Fatalf("after a minute: got %v, want the divergence", err)
				}
				eventually(t, "it serves again", func() error { return diverged.Ready(t.Context()) })
				awaitSameState(t, leader, followers[0], diverged)
				time.Sleep(time.Minute)
				if err := diverged.CheckState(t.Context()); err == nil || !strings.Contains(err.Error(), "have agreed since") {
					t.Errorf("after the repair: got %v, want the past divergence", err)
				}
			})
		})
	}
}
