package e2e

import (
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestClusterRestartsWithNewAddresses verifies that a cluster recovers when all nodes are killed and restarted at new
// addresses.
func TestClusterRestartsWithNewAddresses(t *testing.T) {
	t.Parallel()
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{})
	const repo = "chaos/moved"
	content := harness.RandomBytes("moved", 100_000)
	if err := harness.NewClient(d.URL()).PushBlob(t.Context(), repo, content); err != nil {
		t.Fatal(err)
	}
	body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/moved", Config: new(harness.Describe(harness.MediaConfig, content))}.Encode()
	if err := harness.NewClient(d.URL()).PutManifest(t.Context(), repo, "kept", harness.MediaManifest, body); err != nil {
		t.Fatal(err)
	}
	for _, n := range d.Nodes {
		n.Proc.Kill()
	}
	d.Readdress()
	d.Start()
	for _, n := range d.Nodes {
		r := harness.NewClient(n.URL())
		if digest, err := r.Resolve(t.Context(), repo, "kept"); err != nil || digest != harness.DigestOf(body) {
			t.Errorf("%s: tag resolves to %q, %v; pushed as %s", n.Name, digest, err, harness.DigestOf(body))
		}
		if err := r.PullBlob(t.Context(), repo, harness.DigestOf(content)); err != nil {
			t.Errorf("%s: %v", n.Name, err)
		}
		if err := r.PutManifest(t.Context(), repo, n.Name, harness.MediaManifest, body); err != nil {
			t.Errorf("%s: %v", n.Name, err)
		}
	}
	d.WaitConverged()
}
