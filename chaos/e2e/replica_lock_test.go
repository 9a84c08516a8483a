package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestALockedReplicaSurvivesDeleteMarkers follows deploy/docs/admin/replica-object-lock.md.
func TestALockedReplicaSurvivesDeleteMarkers(t *testing.T) {
	t.Parallel()
	const repo, noCache = "team/app", "cache: {size: 0}\n"
	ctx, primary, replica := t.Context(), harness.NewBucket(t), harness.NewLockedBucket(t)
	d := harness.NewCluster(t, primary, harness.Options{InitialNodes: 1, NoBalancer: true, ExtraYAML: noCache + "replica:\n" + replica.YAML()})
	n := d.Nodes[0]
	layer := harness.RandomBytes("locked", 100_000)
	_, err := harness.PushLayers(ctx, harness.NewClient(n.URL()), repo, "v1", "", layer)
	harness.Must(t, err)
	n.MustCLI("storage", "status", "--wait", "50s")
	for _, line := range n.Doctor() {
		if strings.Contains(line, "replica") {
			t.Errorf("doctor: %s", line)
		}
	}
	pull := func(n *harness.Node) {
		t.Helper()
		_, err := harness.NewClient(n.URL()).PullImage(ctx, repo, "v1")
		harness.Must(t, err)
	}
	deleteEverything := func() {
		list, err := replica.Client.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: &replica.Name})
		harness.Must(t, err)
		for _, o := range list.Contents {
			_, err := replica.Client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &replica.Name, Key: o.Key})
			harness.Must(t, err)
		}
	}

	// A running cluster reads hidden layers. It undeletes them and renews their locks.
	layers, err := replica.LayerKeys(ctx)
	harness.Must(t, err)
	deleteEverything()
	harness.Must(t, os.Remove(primary.FileOfSize(t, len(layer))))
	pull(n)
	n.PushSmall(repo, "v2")
	harness.Eventually(t, time.Minute, "visible and locked layers", func() error {
		for key := range layers {
			if _, err := replica.Client.GetObjectRetention(ctx, &s3.GetObjectRetentionInput{Bucket: &replica.Name, Key: &key}); err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
		}
		return nil
	})
	n.PushSmall(repo, "v3")
	if out := n.MustCLI("storage", "status", "--wait", "50s"); strings.Contains(out, "problem") {
		t.Errorf("storage status:\n%s", out)
	}

	// The site is lost.
	n.Proc.Kill()
	primary.Server.Kill()
	deleteEverything()
	restored := d.Sibling("restored", noCache)
	n = restored.Nodes[0]
	n.EditConfig(primary.YAML(), replica.YAML())
	if out, err := n.CLI("storage", "undelete"); err == nil {
		t.Errorf("undelete did not ask for confirmation:\n%s", out)
	}
	for _, step := range [][2]string{{"--dry-run", "would undelete "}, {"--yes", "undeleted "}, {"--dry-run", "no object "}} {
		if out := n.MustCLI("storage", "undelete", step[0]); !strings.HasPrefix(out, step[1]) {
			t.Errorf("undelete %s printed %q, want %q", step[0], out, step[1])
		}
	}
	restored.Restore("latest", "--accept-missing")
	restored.StartFirst()
	pull(n)
	n.PushSmall(repo, "v4")
}
