package e2e

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestAnAcknowledgedPushSurvivesItsRegion is the short form of the tests in chaos/soak/regions.
func TestAnAcknowledgedPushSurvivesItsRegion(t *testing.T) {
	t.Parallel()
	c := harness.NewRegionalCluster(t, nil, 1, harness.Options{}, harness.TeamRules, "ann", "ben")
	clients := c.Clients(harness.User("ann").BasicAuth())
	clients[0].PushTiny(t, harness.TeamRepo, "first")
	_, err := clients[2].PullImage(t.Context(), harness.TeamRepo, "first")
	harness.Must(t, err)

	last := clients[2].PushTiny(t, harness.TeamRepo, "last")
	c.Destroy(c.Cluster, 2)
	for _, client := range clients[:2] {
		harness.Eventually(t, time.Minute, "the last image of the destroyed region", func() error {
			_, err := client.PullImage(t.Context(), last.Repo, last.Tag)
			return err
		})
	}
	harness.Eventually(t, time.Minute, "a push to the remaining regions", func() error {
		return harness.PushSmall(t.Context(), clients[1], harness.TeamRepo, "after")
	})
}
