package drill

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// TestAFailoverTransfersNoLayers checks that the time of a failover cannot depend on the bytes stored: until the first push, the
// standby exchanges less with the replica than the smallest layer has.
func TestAFailoverTransfersNoLayers(t *testing.T) {
	t.Parallel()
	const layerBytes = 8 << 20
	replica, images := harness.NewBucket(t), peerregistry.Images{}
	d, n := singleNode(t, harness.NewBucket(t), harness.ReplicaYAML(replica))
	for i := range 8 {
		pushLayer(t, n, images, fmt.Sprint("v", i), layerBytes)
	}
	n.MustCLI("storage", "status", "--wait", "100s")
	n.Proc.Kill()
	line, counted := harness.NewLine(t, strings.TrimPrefix(replica.Endpoint, "http://"), proxy.Mode{}), *replica
	counted.Endpoint = "http://" + line.Addr()
	standby := startStandby(d, "standby", &counted, 1, "").Nodes[0]
	client := harness.NewClient(standby.URL())
	failOver(t, standby, client, "team/app")
	counts := line.Counts()
	if t.Logf("with %d bytes stored, the standby read %d bytes and wrote %d", len(images)*layerBytes, counts.Down, counts.Up); counts.Down+counts.Up >= layerBytes {
		t.Error("the failover has transferred layers")
	}
	images.ExpectAll(t, standby.Name, client)
}

func TestMonitoringAndDeleteMarkersOnAStandby(t *testing.T) {
	t.Parallel()
	replica, images := harness.NewLockedBucket(t), peerregistry.Images{}
	d, n := singleNode(t, harness.NewBucket(t), harness.ReplicaYAML(replica), "REGISTRY_STORAGE_REDIRECT_DISABLE=false")
	layer := pushLayer(t, n, images, "v1", 100_000)
	n.MustCLI("storage", "status", "--wait", "50s")
	standby := startStandby(d, "standby", replica, 3, "").Nodes[0]
	for _, line := range standby.Doctor() {
		if !strings.Contains(line, " fsync ") { // The machine may be busy.
			t.Errorf("doctor: %s", line)
		}
	}
	for range 50 {
		expectOutput(t, standby, false, "status", "this node is a standby")
	}
	n.Proc.Kill()
	for name, want := range map[string]bool{"lag_seconds": true, "serving": true, "problems": false} {
		if value, err := standby.Metric("pontoon_standby_" + name); err != nil || (value > 0) != want {
			t.Errorf("pontoon_standby_%s is %v: %v", name, value, err)
		}
	}

	if redirectOf(t, standby, layer) == "" {
		t.Error("the standby does not redirect")
	}
	list, err := replica.Client.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &replica.Name})
	harness.Must(t, err)
	for _, o := range list.Contents {
		_, err := replica.Client.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &replica.Name, Key: o.Key})
		harness.Must(t, err)
	}
	client := harness.NewClient(standby.URL())
	images.ExpectAll(t, standby.Name, client)
	expectOutput(t, standby, false, "standby failover --yes", "pontoon storage undelete")
	standby.MustCLI("storage", "undelete", "--yes")
	standby.MustCLI("standby", "failover", "--yes")
	images.ExpectAll(t, standby.Name, client)
}

func TestAStandbyExplainsAWrongConfiguration(t *testing.T) {
	t.Parallel()
	primary, replica := harness.NewBucket(t), harness.NewDirectory(t)
	d, n := singleNode(t, primary, harness.ReplicaYAML(replica))
	n.MustCLI("storage", "status", "--wait", "50s")
	start := func(name, storage string) *harness.Node {
		site := d.Sibling(name, "standby: {enabled: true}\n")
		site.SecretFile = filepath.Join(t.TempDir(), "secret")
		n.MustCLI("cluster", "secret", site.SecretFile)
		site.Options.Storage = func(*harness.Node) string { return storage }
		site.Readdress()
		site.Nodes[0].Start()
		return site.Nodes[0]
	}
	for name, c := range map[string]struct{ storage, words string }{
		"folder": {primary.YAML() + "    rootdirectory: typo\n", "typo has no pontoon-replica.json"},
		"bucket": {strings.Replace(primary.YAML(), primary.Name, "typo", 1), "/typo: "},
	} {
		standby := start(name, c.storage)
		waitForOutput(t, standby, "standby status", c.words)
		t.Log(expectOutput(t, standby, false, "doctor", c.words))
	}

	wrong := d.Sibling("wrong", "standby: {enabled: true}\n").Nodes[0]
	expectOutput(t, wrong, false, "config check", "set storage to the replica")

	unmounted := &harness.Directory{Root: filepath.Join(t.TempDir(), "mount")}
	standby := start("unmounted", unmounted.YAML())
	waitForOutput(t, standby, "standby status", "mount the replica there")
	harness.Must(t, os.Symlink(replica.Root, unmounted.Root))
	standby.WaitReady()
	for command, succeeds := range map[string]bool{"standby status": true, "standby failover --dry-run": true, "doctor": false} {
		expectOutput(t, standby, succeeds, command, "lacks the cluster secret")
	}
}

func TestAFailoverNeedsNoImportedStore(t *testing.T) {
	t.Parallel()
	replica, old, images := harness.NewBucket(t), peerregistry.NewOldStore(t, false), peerregistry.Images{}
	old.WriteImage(t, images, "old/app", "v1", "imported", time.Now())
	d, n := singleNode(t, harness.NewBucket(t), harness.ReplicaYAML(replica)+old.Config())
	n.MustCLI("import", "in-place", "old")
	n.MustCLI("storage", "status", "--wait", "50s")
	n.Proc.Kill()
	harness.Must(t, os.RemoveAll(old.Root))
	second := harness.NewDirectory(t)
	standby := startStandby(d, "standby", replica, 1, noCache+harness.ReplicaYAML(second)).Nodes[0]
	client := harness.NewClient(standby.URL())
	images.ExpectAll(t, standby.Name, client)
	failOver(t, standby, client, "team/app")
	for _, command := range []string{
		"snapshot save", "gc take-ownership --delete-epoch imported --yes", "gc run --wait", "gc verify", "storage scrub --wait", "storage status --wait 50s",
	} {
		standby.MustCLI(strings.Fields(command)...)
	}
	images.ExpectAll(t, standby.Name, client)
	var status struct{ Cluster struct{ ID string } }
	standby.DecodeCLI(&status, "status")
	expectOutput(t, standby, true, "snapshot verify latest --deep", "valid: cluster "+status.Cluster.ID)
	expectOutput(t, standby, true, "import status", "not in use")
	images.ExpectAll(t, "the next standby", harness.NewClient(startStandby(d, "next", second, 1, "").Nodes[0].URL()))
}
