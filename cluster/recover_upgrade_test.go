package cluster

import (
	"errors"
	"testing"
	"time"
)

func TestARecoveryLeavesAnUpgradeUnfinalized(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.minVersion, c.maxVersion = 1, 10 }, func(*Node) {})
		awaitMembers(t, nodes, nil)
		cfg := haltAll(t, nodes)[0]
		r, err := OpenRecovery(cfg.DataDir)
		if err != nil {
			t.Fatal(err)
		}
		r.KeepVersion = true
		if err := errors.Join(r.Recover(time.Now()), r.Close()); err != nil || r.Finalized {
			t.Fatalf("finalized: %v, %v", r.Finalized, err)
		}
		alone := start(t, cfg) // with the older release
		eventually(t, "ready", func() error { return alone.Ready(t.Context()) })
		if system, err := alone.System(); err != nil || system.GetVersion() != 10 || system.GetIncarnation() != 2 {
			t.Errorf("the cluster is %v, %v", system, err)
		}
	})
}
