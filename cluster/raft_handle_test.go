package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestNothingIsGivenToARaftThatIsDown: it might take it, and never answers; the end of the node waits for answers.
func TestNothingIsGivenToARaftThatIsDown(t *testing.T) {
	simulated(t, func(t testing.TB) {
		cfg := testConfig(t, nil)
		cfg.Listen, cfg.GossipListen = "", ""
		n := start(t, cfg)
		eventually(t, "ready", func() error { return n.Ready(t.Context()) })
		n.halt(t)
		for range 20 { // Raft chooses at random between the two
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
