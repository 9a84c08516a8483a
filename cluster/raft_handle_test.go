package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestApplyOnStoppedRaftFails verifies that nothing is submitted to a stopped Raft. Raft might accept the entry and never
// respond, which would block the node's shutdown.
func TestApplyOnStoppedRaftFails(t *testing.T) {
	simulated(t, func(t testing.TB) {
		cfg := testConfig(t, nil)
		cfg.Listen, cfg.GossipListen = "", ""
		n := start(t, cfg)
		eventually(t, "ready", func() error { return n.Ready(t.Context()) })
		n.halt(t)
		for range 20 { // Raft chooses randomly between accepting and rejecting
			answered := make(chan error, 1)
			go func() { answered <- n.raft.apply(emptyEntry(), time.Second).Error() }()
			select {
			case err := <-answered:
				if !errors.Is(err, raft.ErrRaftShutdown) {
					t.Errorf("got %v", err)
				}
			case <-time.After(time.Minute):
				t.Fatal("no answer")
			}
		}
	})
}
