package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// expectOutput checks that a command has the exit code and prints all the words.
func expectOutput(t *testing.T, n *harness.Node, command string, code int, words ...string) {
	t.Helper()
	out, _, err := n.MeasureCLI(strings.Fields(command)...)
	if got := exitCodeOf(err); got != code {
		t.Fatalf("%s: got exit code %d (%v), want %d:\n%s", command, got, err, code, out)
	}
	for _, word := range words {
		if !strings.Contains(out, word) {
			t.Errorf("%s does not print %q:\n%s", command, word, out)
		}
	}
	t.Logf("%s:\n%s", command, out)
}

func exitCodeOf(err error) int {
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return exit.ExitCode()
	}
	if err != nil {
		return -1
	}
	return 0
}

// changeBytes changes four bytes of the object that has the given size, without the S3 server's knowledge.
func changeBytes(t *testing.T, b *harness.Bucket, size int) {
	t.Helper()
	file, err := os.OpenFile(b.FileOfSize(t, size), os.O_WRONLY, 0)
	harness.Must(t, err)
	_, err = file.WriteAt([]byte("XXXX"), 100)
	harness.Must(t, errors.Join(err, file.Close()))
}

func pushLayer(t *testing.T, n *harness.Node, tag string, size int) []byte {
	t.Helper()
	layer := harness.RandomBytes(tag, int64(size))
	_, err := harness.PushLayers(t.Context(), harness.NewClient(n.URL()), "team/app", tag, tag, layer)
	harness.Must(t, err)
	return layer
}

func pullEverywhere(t *testing.T, d *harness.Cluster, tags ...string) {
	t.Helper()
	for _, n := range d.Nodes {
		for _, tag := range tags {
			if _, err := harness.NewClient(n.URL()).PullImage(t.Context(), "team/app", tag); err != nil {
				t.Errorf("pull %s from %s: %v", tag, n.Name, err)
			}
		}
	}
}

func TestTheScrubFindsChangedBytesAndAPushHealsThem(t *testing.T) {
	t.Parallel()
	b := harness.NewBucket(t)
	d := harness.NewCluster(t, b, harness.Options{NoBalancer: true, ExtraYAML: "scrub: {interval: 3s}\n"})
	_, followers := d.Roles()
	n := followers[0]
	layer := pushLayer(t, n, "v1", 400_001)
	expectOutput(t, n, "storage scrub --wait", 0, "checked 2 layers", "no damage remains")

	expectOutput(t, n, "gc verify", 0, "pontoon storage scrub")
	changeBytes(t, b, len(layer))
	n.WaitForOutput("team/app:v1", "storage", "status") // A new cluster scrubs without a request.
	expectOutput(t, n, "storage scrub --wait", 1, harness.DigestOf(layer)+" is corrupt", "affects  team/app:v1")
	if damaged, err := n.Metric("pontoon_scrub_damaged_layers"); damaged != 1 {
		t.Errorf("the metric counts %v damaged layers: %v", damaged, err)
	}
	n.ExpectDiagnosis("warning scrub .* layers are damaged")
	harness.Must(t, harness.NewClient(n.URL()).Check(t.Context(), http.StatusNotFound, http.MethodHead, "/v2/team/app/blobs/"+harness.DigestOf(layer)))

	harness.Must(t, harness.NewClient(n.URL()).PushBlob(t.Context(), "another/repository", layer))
	pullEverywhere(t, d, "v1")
	b.Server.Kill()
	expectOutput(t, n, "storage scrub --wait", 1, "the scrub is paused")
	b.Restart()
	n.WaitForOutput("no damage remains", "storage", "scrub", "--wait")
	expectOutput(t, n, "storage status", 0, "one pass every 3s", "oldest check")
}

func TestRepeatingAPushWithCraneHealsALostLayer(t *testing.T) {
	t.Parallel()
	const size = 300_007
	b := harness.NewBucket(t)
	n := harness.NewCluster(t, b, harness.Options{NoBalancer: true}).Nodes[0]
	crane := clienttools.NewCrane(t, n.Addr)
	image := clienttools.NewLayout(t)
	layer := image.Put("application/vnd.oci.image.layer.v1.tar", harness.RandomBytes("layer", size))
	image.SetRoot(image.PutImage("amd64", []harness.Descriptor{layer}, []string{layer.Digest}))
	harness.Must(t, crane.Push(t.Context(), image, "team/app:v1"))
	changeBytes(t, b, size)
	expectOutput(t, n, "storage scrub --wait", 1, "affects  team/app:v1")
	harness.Must(t, harness.NewClient(n.URL()).Check(t.Context(), http.StatusOK, http.MethodHead, "/v2/team/app/manifests/v1"))

	harness.Must(t, crane.Push(t.Context(), image, "team/app:v1"))
	clienttools.ExpectPull(t, crane, "team/app:v1", image)
}

func TestTheScrubRepairsBothStoresAndRefillsAnEmptiedBucket(t *testing.T) {
	t.Parallel()
	primary, replica := harness.NewBucket(t), harness.NewBucket(t)
	d := harness.NewCluster(t, primary, harness.Options{NoBalancer: true, ExtraYAML: noVerification + harness.ReplicaYAML(replica)})
	_, followers := d.Roles()
	n := followers[0]
	one, two := pushLayer(t, n, "v1", 400_001), pushLayer(t, n, "v2", 400_002)
	n.MustCLI("storage", "status", "--wait", "90s")
	changeBytes(t, primary, len(one))
	changeBytes(t, replica, len(two))
	expectOutput(t, n, "storage scrub --wait", 0, "1 repaired, 1 queued for a new copy")
	n.MustCLI("storage", "status", "--wait", "90s")

	primary.Empty(t)
	pullEverywhere(t, d, "v1", "v2")
	for _, n := range d.Nodes {
		n.WaitForOutput("--new-store", "gc", "status")
	}
	pullEverywhere(t, d, "v1", "v2")
	expectOutput(t, n, "storage scrub --wait", 1, "the scrub is paused", "gc take-ownership --new-store")
	expectOutput(t, n, "gc take-ownership --new-store --dry-run", 0, "copied from the replica")
	if keys, err := primary.LayerKeys(t.Context()); len(keys) > 0 || err != nil {
		t.Fatalf("the bucket was refilled without a confirmation: %v, %v", keys, err)
	}

	expectOutput(t, n, "gc take-ownership --new-store --yes", 0, "refilling")
	pullEverywhere(t, d, "v1", "v2")
	harness.Eventually(t, time.Minute, "the refill and a new backup", func() error {
		if keys, err := primary.LayerKeys(t.Context()); len(keys) != 4 {
			return errors.Join(err, fmt.Errorf("the bucket has %d layers", len(keys)))
		}
		_, err := n.CLI("snapshot", "verify", "latest", "--deep")
		return err
	})
	expectOutput(t, n, "gc verify", 0, "clean")
	pushLayer(t, n, "v3", 400_003)
	n.MustCLI("storage", "status", "--wait", "90s")
	replica.Server.Kill()
	pullEverywhere(t, d, "v1", "v2", "v3")
}
