package replica

import (
	"errors"
	"testing"
)

func TestAnUnmountedReplicaDoesNotProveThatACopyIsMissing(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.replica.asDirectory("mnt")
		l := c.push(10)
		c.lead()
		c.expectComplete(untilCopied)
		c.replica = newTestStore().asDirectory("mnt")
		c.lead()
		if err := c.node.Repair(t.Context(), l.Layer); err == nil || errors.Is(err, ErrNoCopy) {
			t.Errorf("Repair = %v, want an error about the mount", err)
		}
	})
}
