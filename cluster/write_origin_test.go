package cluster

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// startSingle starts one node without a network.
func startSingle(t testing.TB) *testNode {
	t.Helper()
	cfg := testConfig(t, nil)
	cfg.Listen, cfg.GossipListen, cfg.Secrets = "", "", nil
	n := start(t, cfg)
	awaitVoters(t, []*testNode{n})
	return n
}

func TestLateRegistrationOfOlderBootDoesNotBlockWrites(t *testing.T) {
	simulated(t, func(t testing.TB) {
		n := startSingle(t)
		roundTrip(t, n, n, "before:1")
		// Simulate a registration that was queued while the node restarted.
		if _, err := n.Propose(t.Context(), registerOriginCommand(n.id, "an-older-boot")); err != nil {
			t.Fatal(err)
		}
		roundTrip(t, n, n, "after:1")
	})
}

func TestAWriteThatNeverLeftTheNodeIsUnavailableAndNotUnknown(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, wires := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.Hold = 500 * time.Millisecond }, func(*Node) {})
		_, followers := leaderOf(t, nodes)
		cutOff := followers[0]
		roundTrip(t, cutOff, cutOff, "x:1")
		wires.isolate(cutOff.advertise)
		// A write on a connection that is not yet known to be broken counts as sent.
		eventually(t, "it has no connections", func() error {
			if n := len(cutOff.host.Standing()); n > 0 {
				return fmt.Errorf("%d stand", n)
			}
			return nil
		})
		for range 5 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			began := time.Now()
			_, err := cutOff.Propose(ctx, putNode("x", "y:1"))
			cancel()
			if took := time.Since(began); !refusal.IsUnavailable(err) || took > 30*time.Second {
				t.Fatalf("after %v: %v, want unavailable after half a second", took, err)
			}
		}
	})
}

// registerOriginCommand returns the command with which a node registers a boot before its first write.
func registerOriginCommand(node, boot string) *metav1.Command {
	return systemCommand(node, &metav1.Command{Kind: &metav1.Command_RegisterOrigin{RegisterOrigin: &metav1.RegisterOrigin{NodeId: node, BootId: boot}}})
}
