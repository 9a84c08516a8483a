package ledger

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestADistantNodeRegistersUnderLoad queues commands while there is no leader. They arrive faster than the leader responds.
func TestADistantNodeRegistersUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leaders := NewLeaders()
		p := &proposer{origin: newOrigin("me", "b"), forward: newQueue(), registering: make(chan struct{}, 1),
			Config: &Config{NodeID: "me", Leaders: leaders, Hold: 2 * time.Second, Metrics: noMetrics{},
				Wait: func(context.Context, uint64) error { return nil }}}
		ctx, stop := context.WithCancel(t.Context())
		var group sync.WaitGroup
		defer group.Wait()
		defer stop()
		group.Go(func() {
			for calls, err := p.forward.take(ctx); err == nil; calls, err = p.forward.take(ctx) {
				time.Sleep(300 * time.Millisecond)
				finishAll(calls, outcome{result: &metav1.Result{Index: 1}})
			}
		})
		time.AfterFunc(3*time.Second, func() { leaders.Set("other") })
		for range 100 {
			group.Go(func() { _ = p.register(ctx) }) // fails while there is no leader
			time.Sleep(100 * time.Millisecond)
		}
		if !p.origin.isRegistered() {
			t.Error("the node has not registered although it has had a leader for 7s")
		}
	})
}
