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

// lockConsumer is a leader job that consumes lock acquisition events.
type lockConsumer struct {
	mu       sync.Mutex
	broken   bool
	received []string
	acquired int
}

func (l *lockConsumer) attach(n *Node) {
	f := follow.New(follow.Config{Name: "listener", Ledger: n, Log: n.log, Handle: func(_ context.Context, b follow.Batch) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.broken {
			panic(errors.New("broken"))
		}
		if b.Missed != nil {
			l.received = append(l.received, "missed")
		}
		for _, e := range b.Events {
			if e.GetAction() == metav1.Action_ACTION_ACQUIRE_LOCK {
				l.received = append(l.received, e.GetSubject())
			}
		}
		return nil
	}})
	n.Lead(Duty{Name: "listener", Run: func(ctx context.Context, _ Leadership) error { return f.Run(ctx) }})
}

// acquireLocks makes the consumer fail, then acquires count new locks and returns their names.
func (l *lockConsumer) acquireLocks(t testing.TB, n *testNode, count int) (names []string) {
	l.mu.Lock()
	l.broken, l.received = true, nil
	l.mu.Unlock()
	for range count {
		l.acquired++
		names = append(names, fmt.Sprint("lock", l.acquired))
		mustWrite(t, n, systemCommand("", &metav1.Command{Kind: &metav1.Command_AcquireLock{
			AcquireLock: &metav1.AcquireLock{Name: names[len(names)-1], Holder: "test", Ttl: int64(time.Hour)}}}))
	}
	return names
}

func (l *lockConsumer) awaitReceived(t testing.TB, want []string) {
	t.Helper()
	eventually(t, "the follower has caught up", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.broken = false; !slices.Equal(l.received, want) {
			return fmt.Errorf("heard %v, expected %v", l.received, want)
		}
		return nil
	})
	time.Sleep(time.Second) // let the cursor advance
}

//test:race
func TestEventConsumerResumesUnderNextLeader(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		l := &lockConsumer{}
		nodes, _ := formWith(t, 3, &testMark{}, func(int, *Config) {}, l.attach)
		leader, _ := leaderOf(t, nodes)
		l.awaitReceived(t, l.acquireLocks(t, leader, 3))
		rest := l.acquireLocks(t, leader, 3)
		leader.halt(t)
		l.awaitReceived(t, rest)
	})
}

func TestEventTrimmingWaitsForConsumerUpToLimit(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		l := &lockConsumer{}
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
		l.awaitReceived(t, l.acquireLocks(t, nodes[0], 1))
		some := l.acquireLocks(t, nodes[0], 9)
		keeps(9)
		l.awaitReceived(t, some)
		keeps(5)
		many := l.acquireLocks(t, nodes[0], 14)
		keeps(10)
		l.awaitReceived(t, append([]string{"missed"}, many[4:]...))
	})
}
