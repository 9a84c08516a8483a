package cluster

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// wantStableTerm checks that there is no election for longer than the pause between two handovers.
func wantStableTerm(t testing.TB, n *testNode) {
	t.Helper()
	before := n.raft.current().CurrentTerm()
	<-time.After(minHandoverPause * 3 / 2)
	if after := n.raft.current().CurrentTerm(); after != before {
		t.Fatalf("the term went from %d to %d", before, after)
	}
}

func TestLeaderWithClosedInboundPortsHandsOver(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		var closed atomic.Value
		nodes, wires := formWith(t, 3, f.mark, func(_ int, c *Config) {
			dial := c.Dial
			c.Hold = time.Second
			c.Dial = func(ctx context.Context, to string) (net.Conn, error) {
				if closed.Load() == to {
					return nil, errors.New("closed by the test")
				}
				return dial(ctx, to)
			}
		}, func(*Node) {})
		leader, followers := leaderOf(t, nodes)
		closed.Store(leader.advertise)
		wires.mu.Lock()
		for c, ends := range wires.conns {
			if ends[1] == leader.advertise {
				c.Close()
			}
		}
		wires.mu.Unlock()
		f.settle()
		f.wantOneRegistry("probe", followers...)
		wantStableTerm(t, followers[0])
	})
}

// formWithStores forms a cluster of three voters. The nodes whose IDs are in lacking cannot use the store.
func formWithStores(f fleet, size int) (nodes []*testNode, lacking *sync.Map) {
	lacking = &sync.Map{}
	configure := func(_ int, c *Config) { c.Hold, c.Voters = time.Second, 3 }
	setCheck := func(n *Node) {
		n.SetStoreCheck(func() error {
			if _, lacks := lacking.Load(n.id); lacks {
				return errors.New("no store")
			}
			return nil
		})
	}
	nodes, _ = formWith(f.t, 3, f.mark, configure, setCheck)
	for len(nodes) < size {
		cfg := testConfig(f.t, f.mark)
		_, gossip := nodes[0].Addresses()
		cfg.Name, cfg.Join, cfg.Voters = randomID(), []string{gossip}, 3
		n, err := startWith(f.t, cfg, setCheck)
		if err != nil {
			f.t.Fatal(err)
		}
		nodes = append(nodes, n)
	}
	return nodes, lacking
}

func TestLeaderWithoutTheStoreHandsOverOnlyToAVoterWithIt(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes, lacking := formWithStores(f, 3)
		first, followers := leaderOf(t, nodes)
		for _, n := range nodes {
			lacking.Store(n.id, true)
		}
		wantStableTerm(t, first)
		lacking.Delete(followers[1].id)
		f.settle()
		if next, _ := leaderOf(t, nodes); next != followers[1] {
			t.Fatalf("node %s leads", next.cfg.Name)
		}
		lacking.Clear()
		wantStableTerm(t, first)
	})
}

func TestNodeWithoutTheStoreReplacesNeitherAVoterNorTheLeader(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes, lacking := formWithStores(f, 4)
		f.settle()
		leader, followers := leaderOf(t, nodes[:3])
		by := putNode("", "").GetEnvelope()
		lacking.Store(nodes[3].id, true)
		if _, err := leader.removal.remove(t.Context(), followers[0].id, false, true, by); err == nil {
			t.Error("the removal needs no force")
		}
		lacking.Store(followers[0].id, true)
		_, err := leader.transfer.transferOnLeader(t.Context(), followers[0].id, by)
		if err == nil || !strings.Contains(err.Error(), "cannot use the layer store") {
			t.Errorf("transfer: %v", err)
		}
	})
}

func TestLeaveDoesNotRelyOnVotersWithoutTheStore(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes, lacking := formWithStores(f, 4)
		f.settle()
		leader, followers := leaderOf(t, nodes[:3])
		lacking.Store(followers[0].id, true)
		lacking.Store(followers[1].id, true)
		if _, err := leader.removal.plan(t.Context(), leader.id, false); err == nil {
			t.Error("the only voter with the store may leave")
		}
		if _, err := leader.removal.plan(t.Context(), followers[0].id, false); err != nil {
			t.Errorf("a voter without the store cannot be replaced: %v", err)
		}
	})
}

func TestNodesWithoutTheStoreAreNotPromoted(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes, _ := formWith(t, 3, f.mark, func(_ int, c *Config) { c.Voters = 5 }, func(*Node) {})
		mounted, mount := context.WithCancel(t.Context())
		defer mount()
		check := func() error {
			if mounted.Err() == nil {
				return errors.New("no store")
			}
			return nil
		}
		for range 2 {
			cfg := testConfig(t, f.mark)
			_, gossip := nodes[0].Addresses()
			cfg.Name, cfg.Join, cfg.Voters = randomID(), []string{gossip}, 5
			n, err := startWith(t, cfg, func(n *Node) { n.SetStoreCheck(check) })
			if err != nil {
				t.Fatal(err)
			}
			nodes = append(nodes, n)
		}
		<-time.After(2 * stabilizationTime)
		wantVoters(t, nodes[:3]...)
		mount()
		awaitMembers(t, nodes, nil)
	})
}
