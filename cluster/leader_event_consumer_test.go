package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/follow"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// listener is a duty that follows the locks which are taken.
type listener struct {
	mu       sync.Mutex
	broken   bool
	heard    []string
	dirWatch int
}

func (l *listener) attach(n *Node) {
	f := follow.New(follow.Config{Name: "listener", Ledger: n, Log: n.log, Handle: func(_ context.Context, b follow.Batch) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.broken {
			panic(errors.New("broken"))
		}
		if b.Missed != nil {
			l.heard = append(l.heard, "missed")
		}
		for _, e := range b.Events {
			if e.GetAction() == metav1.Action_ACTION_ACQUIRE_LOCK {
				l.heard = append(l.heard, e.GetSubject())
			}
		}
		return nil
	}})
	n.Lead(Duty{Name: "listener", Run: func(ctx context.Context, _ Leadership) error { return f.Run(ctx) }})
}

// take takes further locks while the listener is broken, and answers their names.
func (l *listener) take(t testing.TB, n *running, count int) (names []string) {
	l.mu.Lock()
	l.broken, l.heard = true, nil
	l.mu.Unlock()
	for range count {
		l.dirWatch++
		names = append(names, fmt.Sprint("lock", l.dirWatch))
		mustWrite(t, n, systemCommand("", &metav1.Command{Kind: &metav1.Command_AcquireLock{
			AcquireLock: &metav1.AcquireLock{Name: names[len(names)-1], Holder: "test", Ttl: int64(time.Hour)}}}))
	}
	return names
}

func (l *listener) hears(t testing.TB, want []string) {
	t.Helper()
	eventually(t, "the follower has caught up", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.broken = false; !slices.Equal(l.heard, want) {
			return fmt.Errorf("heard %v, expected %v", l.heard, want)
		}
		return nil
	})
	time.Sleep(time.Second) // its cursor moves
}

//test:race
func TestAFollowerGoesOnUnderTheNextLeader(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		l := &listener{}
		nodes, _ := formWith(t, 3, &testMark{}, func(int, *Config) {}, l.attach)
		leader, _ := leaderOf(t, nodes)
		l.hears(t, l.take(t, leader, 3))
		rest := l.take(t, leader, 3)
		leader.halt(t)
		l.hears(t, rest)
	})
}

func TestTrimmingWaitsForAFollowerUpToABound(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		l := &listener{}
		nodes, _ := formWith(t, 1, &testMark{}, func(_ int, c *Config) { c.Settings.EventCount = 5 }, l.attach)
		keeps := func(want int) {
			t.Helper()
			time.Sleep(3 * nodes[0].Node.cfg.scaleInterval(expiryInterval))
			v := nodes[0].state.View()
			defer v.Close()
			if events, _, err := v.Events(meta.EventCursor{}, 100); err != nil || len(events) != want {
				t.Fatalf("%d events are kept, expected %d: %v", len(events), want, err)
			}
		}
		l.hears(t, l.take(t, nodes[0], 1))
		some := l.take(t, nodes[0], 9)
		keeps(9)
		l.hears(t, some)
		keeps(5)
		many := l.take(t, nodes[0], 14)
		keeps(10)
		l.hears(t, append([]string{"missed"}, many[4:]...))
	})
}
