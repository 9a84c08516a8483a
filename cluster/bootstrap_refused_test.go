package cluster

import (
	"errors"
	"testing"
)

func TestRefusedFounderJoinsTheStoresClusterAfterRestart(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		mark := &testMark{}
		owner := form(t, 1, mark)[0]

		cfg := testConfig(t, mark)
		refused := start(t, cfg)
		if <-refused.ended; !errors.Is(refused.err, errRefused) {
			t.Fatalf("got %v", refused.err)
		}
		refused.halt(t)

		_, gossip := owner.Addresses()
		cfg.Expect, cfg.Join = 3, []string{gossip}
		roundTrip(t, owner, start(t, cfg), "joined:1")
	})
}
