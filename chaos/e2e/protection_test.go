package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// noAutomaticScrub is for tests that must find their own damage. The verification otherwise starts a scrub when it misses a layer.
const noAutomaticScrub = "scrub: {enabled: false}\n"

// noVerification also leaves the damage in a replica, which the verification repairs without a scrub.
const noVerification = "backup: {verify: {enabled: false}}\n"

func TestADamagedBackupInALockedReplicaIsFoundAndReplaced(t *testing.T) {
	t.Parallel()
	const survivesSite = "survives  loss of the site"
	primary, replica := harness.NewBucket(t), harness.NewLockedBucket(t)
	settings := "backup: {verify: {separatesites: true}}\n" + harness.ReplicaYAML(replica)
	d := harness.NewCluster(t, primary, harness.Options{NoBalancer: true, ExtraYAML: settings})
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

func TestAReplicaThatSharesThePrimaryStorageProtectsNothing(t *testing.T) {
	t.Parallel()
	for _, host := range []string{"127.0.0.1", "localhost"} {
		b := harness.NewBucket(t)
		replica := strings.Replace(harness.ReplicaYAML(b), "127.0.0.1", host, 1)
		options := harness.Options{InitialNodes: 1, NoBalancer: true, ExtraYAML: replica}
		options.BeforeStart = func(d *harness.Cluster) {
			d.Nodes[0].EditConfig("replica:\n  s3:\n", "replica:\n  s3:\n    rootdirectory: /replica\n")
			d.Nodes[0].EditConfig(b.YAML(), b.YAML()+"    rootdirectory: /primary\n")
		}
		n := harness.NewCluster(t, b, options).Nodes[0]
		n.WaitForOutput("at risk   loss of the bucket: the replica is in the bucket", "status")
	}
}

func TestEveryNodeMustSeeTheBackupDirectory(t *testing.T) {
	t.Parallel()
	shared := t.TempDir()
	settings := "backup: {verify: {separatedisks: true}, directory: " + shared + "}\n"
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{NoBalancer: true, ExtraYAML: settings})
	leader, followers := d.Roles()
	leader.WaitForOutput("survives  loss of all disks", "status")
	followers[0].Proc.Kill()
	followers[0].EditConfig(shared, t.TempDir())
	followers[0].Start()
	leader.WaitForOutput("at risk   loss of all disks: the nodes do not share backup.directory", "status")
}

func TestADeletedBucketIsOneProblemThatNamesTheRefill(t *testing.T) {
	t.Parallel()
	b := harness.NewBucket(t)
	d := harness.NewCluster(t, b, harness.Options{NoBalancer: true, ExtraYAML: harness.ReplicaYAML(harness.NewBucket(t))})
	n := d.Nodes[0]
	pushLayer(t, n, "v1", 1000)
	n.WaitForOutput("survives  loss of the bucket", "status")
	b.Server.Kill() // A write in progress could create the directory again.
	harness.Must(t, os.Rename(filepath.Join(b.Root, b.Name), filepath.Join(b.Root, "deleted")))
	b.Restart()
	n.WaitForOutput("store-identity", "status")
	harness.Eventually(t, harness.SettleTimeout, "one problem names the refill", func() error {
		out, err := n.CLI("status") // It fails during an election.
		isClear := strings.Contains(out, "#refill-an-emptied-store") && strings.Contains(out, "survives  loss of the bucket")
		if strings.Count(out, "\nproblem") != 1 || !isClear {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
}

func TestACorruptStateFileNamesTheRecovery(t *testing.T) {
	t.Parallel()
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true})
	n := d.Nodes[0]
	pushLayer(t, n, "v1", 1000)
	harness.Must(t, n.Proc.Terminate(harness.SettleTimeout))
	n.Start() // The start writes the state's log to a table.
	n.WaitReady()
	n.Proc.Kill()
	for _, file := range filesBelow(t, filepath.Join(d.DataDir, n.Name, "state*/*.sst")) {
		content, err := os.ReadFile(file)
		harness.Must(t, err)
		if len(content) == 0 { // The kill has interrupted a compaction.
			continue
		}
		content[1]++
		harness.Must(t, os.WriteFile(file, content, 0o600))
	}
	n.StartAllowingExit()
	harness.Must(t, n.WaitForLog(t.Context(), 0, "let the node join as a new node", harness.SettleTimeout))
}

func TestRegionsThatDifferInCaseAreOneRegion(t *testing.T) {
	t.Parallel()
	options := harness.Options{NoBalancer: true, BeforeStart: func(d *harness.Cluster) {
		for i, region := range []string{"frankfurt", "Frankfurt", "paris"} {
			d.Nodes[i].EditConfig("cluster:\n", "cluster:\n  region: "+region+"\n")
		}
	}}
	harness.NewCluster(t, harness.NewDirectory(t), options).Nodes[0].WaitForOutput("no quorum without frankfurt;", "status")
}
