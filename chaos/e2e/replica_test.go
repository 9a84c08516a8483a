package e2e

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestTheReplicaSurvivesTheLossOfTheSite follows deploy/docs/admin/replica.md with two S3 servers.
func TestTheReplicaSurvivesTheLossOfTheSite(t *testing.T) {
	t.Parallel()
	const repo, noCache = "team/app", "cache: {size: 0}\n"
	primary, replica := harness.NewBucket(t), harness.NewBucket(t)
	d := harness.NewCluster(t, primary, harness.Options{NoBalancer: true, ExtraYAML: noCache + "replica:\n" + replica.YAML()})
	var layers [][]byte
	push := func(n *harness.Node) {
		layer := harness.RandomBytes(fmt.Sprint("replica", len(layers)), int64(100_000+len(layers)))
		harness.Eventually(t, time.Minute, "a push", func() error {
			_, err := harness.PushLayers(t.Context(), harness.NewClient(n.URL()), repo, fmt.Sprint("v", len(layers)), "", layer)
			return err
		})
		layers = append(layers, layer)
	}
	pullAll := func(n *harness.Node) {
		t.Helper()
		for i := range layers {
			if _, err := harness.NewClient(n.URL()).PullImage(t.Context(), repo, fmt.Sprint("v", i)); err != nil {
				t.Errorf("pull v%d from %s: %v", i, n.Name, err)
			}
		}
	}

	// The next leader copies what a killed leader has left.
	leader, followers := d.Roles()
	n := followers[0]
	push(n)
	n.MustCLI("storage", "status", "--wait", "50s")
	push(n)
	leader.Proc.Kill()
	push(n)
	n.MustCLI("storage", "status", "--wait", "50s")

	// Pulls fall back to the replica, and repair the primary bucket.
	files := []string{primary.FileOfSize(t, len(layers[0])), primary.FileOfSize(t, len(layers[1]))}
	harness.Must(t, os.Remove(files[0]))
	harness.Must(t, os.WriteFile(files[1], make([]byte, len(layers[1])), 0o600))
	pullAll(n)
	harness.Eventually(t, time.Minute, "the repair", func() error {
		for i, file := range files {
			if content, _ := os.ReadFile(file); !bytes.Equal(content, layers[i]) {
				return fmt.Errorf("%s is not repaired", file)
			}
		}
		return nil
	})

	// A push completes while the replica hangs.
	replica.Server.Pause()
	push(n)
	if out, err := n.CLI("storage", "status", "--wait", "1s"); err == nil {
		t.Errorf("the wait succeeded while the replica hangs:\n%s", out)
	}
	replica.Server.Resume()
	n.MustCLI("storage", "status", "--wait", "50s")

	primary.Server.Kill()
	pullAll(n)

	// A new cluster uses the replica as its storage.
	for _, n := range followers {
		n.Proc.Kill()
	}
	restored := d.Sibling("restored", noCache)
	n = restored.Nodes[0]
	n.EditConfig(primary.Endpoint, replica.Endpoint)
	restored.Restore("latest")
	restored.StartFirst()
	pullAll(n)
	push(n)
	n.MustCLI("gc", "take-ownership", "--yes")
	n.MustCLI("gc", "verify")
}

func TestTheReplicasCredentialsAreCheckedAndReloaded(t *testing.T) {
	t.Parallel()
	const wrong = "wrong-secret"
	replica := strings.Replace(harness.NewBucket(t).YAML(), harness.SecretKey, wrong, 1)
	n := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true, ExtraYAML: "replica:\n" + replica}).Nodes[0]
	n.PushSmall("team/app", "v1")
	n.WaitForOutput("problem   replica", "status")
	if out, _, err := n.MeasureCLI("config", "check"); err != nil || !strings.Contains(out, "nothing is copied to the replica") {
		t.Errorf("config check does not report the replica: %v\n%s", err, out)
	}
	if diagnosis := strings.Join(n.Doctor(), "\n"); !strings.Contains(diagnosis, "SignatureDoesNotMatch") {
		t.Errorf("doctor does not report the replica:\n%s", diagnosis)
	}
	n.EditConfig(wrong, harness.SecretKey)
	n.Proc.Signal(syscall.SIGHUP)
	n.MustCLI("storage", "status", "--wait", "50s")
}
