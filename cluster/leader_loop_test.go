package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

//test:race
func TestLeaderJobRunsOnlyOnLeader(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		var mu sync.Mutex
		runs := map[string]int{} // by node, because a deposed leader's job may briefly overlap with the next leader's
		ran := func(id string, n int) int {
			mu.Lock()
			defer mu.Unlock()
			runs[id] += n
			return runs[id]
		}
		nodes, _ := formWith(t, 3, &testMark{}, func(int, *Config) {}, func(n *Node) {
			n.Lead(Duty{Name: "test", Run: func(ctx context.Context, l Leadership) error {
				if ran(n.id, 1) > 1 {
					t.Errorf("two at once on node %s", n.id)
				}
				defer ran(n.id, -1)
				if system, err := n.System(); err != nil || system.GetTerm() < l.Term { // a later term may have been opened
					t.Errorf("the duty of term %d began in a state of term %d, %v", l.Term, system.GetTerm(), err)
				}
				<-ctx.Done()
				return nil
			}})
		})
		leader, rest := leaderOf(t, nodes)
		leader.halt(t)
		if ran(leader.id, 0) != 0 {
			t.Error("a duty runs on a node that ended")
		}
		eventually(t, "the next leader runs it, and it alone", func() error {
			next, others := leaderOf(t, rest)
			if ran(next.id, 0) != 1 || ran(others[0].id, 0) != 0 || next.term.opened.Load() == nil {
				return errors.New("not yet")
			}
			return nil
		})
	})
}

//test:race
func TestPanickingLeaderJobIsRetried(t *testing.T) {
	simulated(t, func(t testing.TB) {
		var tries atomic.Int64
		cfg := testConfig(t, nil)
		n, err := startWith(t, cfg, func(n *Node) {
			n.Lead(Duty{Name: "bad", Run: func(context.Context, Leadership) error {
				if tries.Add(1) < 3 {
					panic("a bug")
				}
				return nil
			}})
		})
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "it was tried three times", func() error {
			if tries.Load() < 3 {
				return errors.New("not yet")
			}
			return nil
		})
		roundTrip(t, n, n, "alive:1")
	})
}

//test:race
func TestALockExcludesAndItsTokensRise(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		held, first, release, err := nodes[0].Lock(t.Context(), "l", time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, _, err := nodes[1].Lock(t.Context(), "l", time.Minute); meta.KindOf(err) != metav1.Kind_KIND_CONFLICT {
			t.Errorf("a second holder: %v, want a conflict", err)
		}
		if held.Err() != nil {
			t.Error("the lock's context ended while it was held")
		}
		if err := release(); err != nil {
			t.Error(err)
		}
		if held.Err() == nil {
			t.Error("the context lives on after the release")
		}
		_, second, again, err := nodes[2].Lock(t.Context(), "l", time.Minute)
		if err != nil || second <= first {
			t.Fatalf("token %d after %d, %v", second, first, err)
		}
		if err := again(); err != nil {
			t.Error(err)
		}
	})
}

//test:race
func TestALockIsRenewedAndDiesWithoutAQuorum(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, wires := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.Hold = 3 * time.Second }, func(*Node) {})
		_, followers := leaderOf(t, nodes)
		ttl := 2 * time.Second
		const name = "l"
		began := time.Now()
		held, token, release, err := followers[0].Lock(t.Context(), name, ttl)
		if err != nil {
			t.Fatal(err)
		}
		<-time.After(ttl + ttl/2) // the lock must outlive its TTL
		if held.Err() != nil {
			_ = release() // the lock may have expired
			t.Fatalf("the context ended after %v: %v", time.Since(began), context.Cause(held))
		}
		wires.isolate(followers[0].advertise)
		late := time.After(ttl + 100*time.Millisecond)
		select {
		case <-held.Done():
		case <-late:
			wires.heal()
			_ = release()
			t.Fatal("the context lives on after the lock")
		}
		if !errors.Is(context.Cause(held), ErrLockLost) {
			t.Errorf("it ended because of %v", context.Cause(held))
		}
		_ = release() // the node is isolated, so the lock expires
		eventually(t, "somebody else gets it with a higher token", func() error {
			_, next, release, err := followers[1].Lock(t.Context(), name, ttl)
			if err != nil {
				return err
			}
			if next <= token {
				t.Errorf("token %d after %d", next, token)
			}
			return release()
		})
	})
}

//test:race
func TestBlockedLeaderJobDelaysOnlyItsOwnNextRun(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		blocked, unblock := context.WithCancel(t.Context())
		defer unblock()
		var runs atomic.Int64
		nodes, _ := formWith(t, 3, &testMark{}, func(int, *Config) {}, func(n *Node) {
			n.Lead(Duty{Name: "blocked", Run: func(context.Context, Leadership) error {
				runs.Add(1)
				<-blocked.Done()
				return nil
			}})
		})
		for range len(nodes) + 1 {
			leader, _ := leaderOf(t, nodes)
			if err := leader.StepDown(t.Context()); err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Second)
			mustWrite(t, leader, putNode("x", "a:1"))
		}
		before := runs.Load()
		unblock()
		<-time.After(time.Second)
		if before > int64(len(nodes)) || runs.Load() > before+1 {
			t.Errorf("the job started %d times while it was blocked, and %d times in all", before, runs.Load())
		}
	})
}
