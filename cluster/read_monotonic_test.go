package cluster

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// heldApplier blocks Apply while the channel's one slot is occupied.
type heldApplier struct {
	state.Applier
	held chan struct{}
}

func (h heldApplier) Apply(entries []meta.LogEntry) ([][]*metav1.Result, error) {
	h.held <- struct{}{}
	defer func() { <-h.held }()
	return h.Applier.Apply(entries)
}

// TestNoReadGoesBackBehindAnother verifies that a read index covers every committed entry. A follower may have applied and served
// an entry that the leader's state has not reached, and later reads must see it too.
func TestNoReadGoesBackBehindAnother(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		held := make(chan struct{}, 1)
		cfg := testConfig(t, nil)
		cfg.Listen, cfg.GossipListen = "", ""
		cfg.Applier = func(a state.Applier) state.Applier { return heldApplier{a, held} }
		n := start(t, cfg)
		eventually(t, "ready", func() error { return n.Ready(t.Context()) })
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		roundTrip(t, n, n, "early:1") // registers the origin
		held <- struct{}{}
		release := sync.OnceFunc(func() { <-held })
		before := n.raft.current().LastIndex()
		var write sync.WaitGroup
		write.Go(func() { _, _ = n.Propose(ctx, putNode("late", "a:1")) }) // acknowledged once it is applied
		defer write.Wait()
		defer release()
		eventually(t, "the write to be committed", func() error {
			for i := before + 1; i <= n.raft.current().CommitIndex(); i++ { // the range also holds the node's own commands
				var entry raft.Log
				if err := n.logs.GetLog(i, &entry); err == nil && bytes.Contains(entry.Data, []byte("late")) {
					return nil
				}
			}
			return errors.New("not yet")
		})
		at, err := n.term.readIndex()
		if err != nil || at.Index <= before || at.Index > n.raft.current().CommitIndex() || at.Index <= n.applied() {
			t.Errorf("the read index is %d, %v; committed is %d, applied %d", at.Index, err, n.raft.current().CommitIndex(), n.applied())
		}
		release()
		if address, err := addressOf(ctx, n, "late"); err != nil || address != "a:1" {
			t.Errorf("it answers %q, %v", address, err)
		}
	})
}
