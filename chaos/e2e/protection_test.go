package e2e

import (
	"path/filepath"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// noVerification is for tests that must find their own damage.
const noVerification = "backup: {verify: {enabled: false}}\n"

func TestADamagedBackupInALockedReplicaIsFoundAndReplaced(t *testing.T) {
	t.Parallel()
	const survivesSite = "survives  loss of the site"
	primary, replica := harness.NewBucket(t), harness.NewLockedBucket(t)
	d := harness.NewCluster(t, primary, harness.Options{NoBalancer: true, ExtraYAML: harness.ReplicaYAML(replica)})
	leader, followers := d.Roles()
	n := followers[0]
	pushLayer(t, n, "v1", 1000)
	for _, n := range d.Nodes {
		n.WaitForOutput(survivesSite, "status")
	}
	expectOutput(t, n, "storage verify", 0, "the other nodes continue", "survives  loss of all disks", survivesSite)

	chunks := filesBelow(t, filepath.Join(replica.Root, replica.Name, "pontoon-backup/*/*/full/*/rows-00000.zst"))
	harness.Must(t, flipBit(chunks[len(chunks)-1]))
	expectOutput(t, n, "snapshot verify latest", 1, "replica damaged")
	expectOutput(t, n, "storage verify", 1, "problem   the replica's backup", "survives  loss of all disks")
	n.WaitForOutput(survivesSite, "status")
	expectOutput(t, n, "snapshot verify latest --deep", 0, "replica valid") // A new snapshot supersedes the locked copy.

	leader.Proc.Kill()
	expectOutput(t, n, "storage verify", 0, "loss of a node: the registry stops", survivesSite)
}

func TestBackupsInTheDataDirectoryProtectNothing(t *testing.T) {
	t.Parallel()
	options := harness.Options{InitialNodes: 1, NoBalancer: true, ExtraYAML: "backup: {directory: INSIDE}\n"}
	options.BeforeStart = func(d *harness.Cluster) {
		d.Nodes[0].EditConfig("INSIDE", filepath.Join(d.DataDir, d.Nodes[0].Name, "backups"))
	}
	n := harness.NewCluster(t, harness.NewDirectory(t), options).Nodes[0]
	expectOutput(t, n, "storage verify", 0, "inside cluster.datadir", "at risk   loss of all disks", "there is no replica")
}
