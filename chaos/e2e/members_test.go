package e2e

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestNonVotersServeRequests joins a fourth and a fifth node to a cluster with three voters. Both must serve pushes
// and pulls as non-voters, and one must be promoted when a voter leaves.
func TestNonVotersServeRequests(t *testing.T) {
	t.Parallel()
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{ClusterYAML: []string{"voters: 3"}, DrainDelay: "0s"})
	joined := []*harness.Node{d.Join(), d.Join()}
	d.WaitHealthy(time.Minute)
	for _, n := range joined {
		m, err := n.Members()
		if err != nil {
			t.Fatal(err)
		}
		for _, who := range m.Members {
			if who.Name == n.Name && who.Voter {
				t.Errorf("%s became a fourth voter", n.Name)
			}
		}
		if err := harness.PushSmall(t.Context(), harness.NewClient(n.URL()), "chaos/beyond", n.Name); err != nil {
			t.Errorf("push to %s: %v", n.Name, err)
		}
	}
	for _, n := range d.Nodes {
		for _, tag := range joined {
			if _, err := harness.NewClient(n.URL()).PullImage(t.Context(), "chaos/beyond", tag.Name); err != nil {
				t.Errorf("pull from %s: %v", n.Name, err)
			}
		}
	}
	d.Leave(d.Leader(20 * time.Second))
	d.WaitHealthy(time.Minute)
	d.ExpectNoStalePeers()
	d.WaitConverged()
}
