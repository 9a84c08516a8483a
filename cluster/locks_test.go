package cluster

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
)

// TestLateLockGrantFails verifies that a grant that arrives after its TTL is an error, because the lock may have another holder
// by then (CLUSTER-4).
func TestLateLockGrantFails(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		cfg := testConfig(t, nil)
		cfg.Listen, cfg.GossipListen, cfg.Secrets = "", "", nil
		var late atomic.Bool // delays the next command
		n, err := startWith(t, cfg, func(n *Node) {
			n.ledger.Hold = 10 * time.Second
			real := n.ledger.Stamp
			n.ledger.Stamp = func() (int64, int64, error) {
				if late.CompareAndSwap(true, false) {
					<-time.After(1100 * time.Millisecond)
				}
				return real()
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		awaitVoters(t, []*testNode{n})
		late.Store(true)
		if _, token, _, err := n.Lock(t.Context(), "late", time.Second); !refusal.IsUnavailable(err) {
			t.Errorf("token %d, %v; want unavailable", token, err)
		}
		eventually(t, "the next one", func() error {
			_, _, release, err := n.Lock(t.Context(), "late", time.Second)
			if err != nil {
				return err
			}
			return release()
		})
	})
}

// TestNoLockIsRenewedByANodeThatStopped verifies that no renewal starts after shutdown, when nothing would wait for its
// goroutine.
func TestNoLockIsRenewedByANodeThatStopped(t *testing.T) {
	simulated(t, func(t testing.TB) {
		var h lockRenewals
		held, done := make(chan struct{}), make(chan struct{})
		if !h.start(func() { <-held }) {
			t.Fatal("a lock was refused before the end")
		}
		go func() { defer close(done); h.wait() }()
		for h.start(func() {}) { // until wait rejects new renewals; the first one keeps wait blocked
			runtime.Gosched()
		}
		select {
		case <-done:
			t.Error("wait ended before the lock that it had to wait for")
		default:
		}
		close(held)
		<-done
	})
}
