package e2e

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// startReplicated returns a node whose image v1, with a layer of 400,001 bytes, has reached the replica.
func startReplicated(t *testing.T) (n *harness.Node, primary, replica *harness.Bucket) {
	t.Parallel()
	primary, replica = harness.NewBucket(t), harness.NewBucket(t)
	options := harness.Options{InitialNodes: 1, NoBalancer: true, ExtraYAML: noVerification + harness.ReplicaYAML(replica)}
	n = harness.NewCluster(t, primary, options).Nodes[0]
	pushLayer(t, n, "v1", 400_001)
	n.MustCLI("storage", "status", "--wait", "50s")
	return n, primary, replica
}

func TestAPushDoesNotHideAnEmptiedStore(t *testing.T) {
	n, primary, _ := startReplicated(t)
	keys, err := primary.LayerKeys(t.Context())
	harness.Must(t, err)
	pushLayer(t, n, "v2", 400_002) // Pushing first has the same result, and does not race with the node's check.
	for _, key := range append(slices.Collect(maps.Keys(keys)), "_objects/pontoon-owner.json") {
		harness.Must(t, os.Remove(filepath.Join(primary.Root, primary.Name, key)))
	}
	n.WaitForOutput("--new-store", "storage", "status")
	n.MustCLI("gc", "take-ownership", "--new-store", "--yes")
	n.WaitForOutput("clean", "gc", "verify")
}

func TestAStoreThatLostRecentLayersIsReported(t *testing.T) {
	n, primary, _ := startReplicated(t)
	n.Proc.Kill()
	harness.Must(t, os.Remove(primary.FileOfSize(t, 400_001)))
	n.Start()
	n.WaitForOutput("the primary store lacks layers", "storage", "status")
	pushLayer(t, n, "v2", 400_002)
	n.MustCLI("storage", "scrub", "--wait")
	expectOutput(t, n, "gc verify", 0, "clean")
}

func TestWaitingForTheReplicaReplacesItsLostLayers(t *testing.T) {
	n, _, replica := startReplicated(t)
	harness.Must(t, os.Remove(replica.FileOfSize(t, 400_001)))
	n.MustCLI("storage", "status", "--wait", "50s")
	replica.FileOfSize(t, 400_001)
}

func TestOwnershipOfTheOwnReplicaIsRefused(t *testing.T) {
	n, primary, replica := startReplicated(t)
	n.Proc.Kill()
	n.EditConfig(primary.Endpoint, "EXCHANGED")
	n.EditConfig(replica.Endpoint, primary.Endpoint)
	n.EditConfig("EXCHANGED", replica.Endpoint)
	n.Start()
	n.WaitForOutput("are exchanged", "storage", "status")
	if out, err := n.CLI("gc", "take-ownership", "--new-store", "--yes"); err == nil {
		t.Errorf("the cluster took ownership of its replica:\n%s", out)
	}
}
