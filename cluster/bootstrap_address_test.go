package cluster

import (
	"errors"
	"strings"
	"testing"
)

// TestDuplicateAdvertiseAddressIsReported verifies that the error names the setting to change. Containers on different hosts can
// have the same address behind NAT.
func TestDuplicateAdvertiseAddressIsReported(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		cfg := testConfig(t, &testMark{})
		cfg.Expect, cfg.Join = 2, []string{"127.0.0.1:1"}
		first := start(t, cfg)
		address, gossip := first.Addresses()
		cfg.DataDir, cfg.Advertise, cfg.Join = t.TempDir(), address, []string{gossip}
		start(t, cfg)
		eventually(t, "the first node names cluster.advertise", func() error {
			if what := first.phase.get(); !strings.Contains(what, "advertises "+address+", the same address as this node: set cluster.advertise") {
				return errors.New(what)
			}
			return nil
		})
	})
}
