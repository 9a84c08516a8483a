package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// layerFiles returns the paths of all storage keys.
func (d revertible) layerFiles() []string {
	paths, err := filepath.Glob(filepath.Join(d.store.Root, "[0-9a-f]*", strings.Repeat("[0-9a-f]", 32), "*"))
	if len(paths) == 0 {
		d.T.Fatalf("the store has no layers: %v", err)
	}
	return paths
}

// plantOld writes a file that is older than the default of gc.orphans, unless the path exists.
func plantOld(t *testing.T, path string, content []byte) {
	t.Helper()
	if _, err := os.Stat(path); err == nil {
		return
	}
	old := time.Now().Add(-48 * time.Hour)
	harness.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	harness.Must(t, os.WriteFile(path, content, 0o600))
	harness.Must(t, os.Chtimes(path, old, old))
}

// GC-11. The store is reverted too, except for the layers, so nothing reveals the other copy.
func TestTheLayersOfAnUndetectedCopyAreKeptUntilTheirRelease(t *testing.T) {
	t.Parallel()
	d := newRevertible(t, 1, "")
	own, foreign := []byte("sealed at the shutdown"), []byte("of the other copy")
	orphan := d.layerFiles()[0] + ".7"
	var pushed []string
	d.revert(func() { pushed = d.layerFiles() }, d.DataDir, d.store.Root)
	plantOld(t, orphan, own)
	for _, path := range pushed {
		plantOld(t, path, foreign)
	}
	d.start()
	d.n.MustCLI("gc", "run", "--wait")
	if d.store.Contains(t, own) || !d.store.Contains(t, foreign) {
		t.Fatalf("expected only %s to be deleted; the store has %q", orphan, d.layerFiles())
	}
	d.n.WaitForOutput("gc run --delete-leftovers", "gc", "status")
	d.n.WaitForOutput("sum of keep-leftover", "gc", "run", "--dry-run")
	d.n.MustCLI("gc", "verify")
	d.expectRejected("--yes", "gc", "run", "--delete-leftovers")
	out := d.n.MustCLI("gc", "run", "--delete-leftovers", "--yes", "--wait")
	if d.store.Contains(t, foreign) || strings.Contains(out, "leftovers") {
		t.Errorf("leftovers remain: %s", out)
	}
}

// GC-11
func TestARunningNodeReclaimsItsOrphansAndResumesUploads(t *testing.T) {
	t.Parallel()
	d := newRevertible(t, 1, "gc: {unsafeshort: true, orphans: 1s}\n")
	client, layer, orphan := harness.NewClient(d.n.URL()), harness.RandomBytes("layer", 2000), []byte("orphan")
	location, err := client.OpenUpload(t.Context(), "app")
	harness.Must(t, err)
	location, err = client.Patch(t.Context(), location, 0, layer[:1000])
	harness.Must(t, err)
	before := d.layerFiles()
	chunked, err := client.OpenUpload(t.Context(), "app")
	harness.Must(t, err)
	chunked, err = client.Patch(t.Context(), chunked, 0, layer[:10])
	harness.Must(t, err)
	harness.Must(t, client.CommitUpload(t.Context(), chunked, harness.DigestOf(layer[:10])))
	for _, path := range d.layerFiles() {
		if !slices.Contains(before, path) {
			plantOld(t, path+".7", orphan)
		}
	}
	harness.Eventually(t, harness.SettleTimeout, "the orphan is deleted", func() error {
		out := d.n.MustCLI("gc", "run", "--wait")
		if d.store.Contains(t, orphan) {
			return errors.New(out)
		}
		return nil
	})
	location, err = client.Patch(t.Context(), location, 1000, layer[1000:])
	harness.Must(t, err)
	harness.Must(t, client.CommitUpload(t.Context(), location, harness.DigestOf(layer)))
	harness.Must(t, client.PullBlob(t.Context(), "app", harness.DigestOf(layer)))
}

func TestLeftoversAreNotReleasedDuringTwoHistories(t *testing.T) {
	t.Parallel()
	d := newRevertible(t, 1, "")
	clone := d.bootClone("")
	clone.n.PushSmall("app", "cloned")
	clone.stop()
	d.n.WaitForOutput("two histories", "status")
	d.expectRejected("cannot delete leftovers", "gc", "run", "--delete-leftovers", "--yes")
	d.n.MustCLI("cluster", "resume", "--discard-newer", "--yes")
	d.n.MustCLI("gc", "run", "--delete-leftovers", "--yes", "--wait")
}

// Both copies know the upload's storage key. Without backups, only the original's head shows that it was committed.
func TestACloneKeepsAnOpenUploadThatTheOriginalCommitted(t *testing.T) {
	t.Parallel()
	const noBackups = "backup: {enabled: false}\n"
	d := newRevertible(t, 1, noBackups)
	client, layer := harness.NewClient(d.n.URL()), harness.RandomBytes("layer", 2000)
	location, err := client.OpenUpload(t.Context(), "app")
	harness.Must(t, err)
	location, err = client.Patch(t.Context(), location, 0, layer)
	harness.Must(t, err)
	clone := d.clone(noBackups + "gc: {unsafeshort: true, uploads: 1s, delay: 1s}\n")
	harness.Must(t, client.CommitUpload(t.Context(), location, harness.DigestOf(layer)))
	d.stop()
	clone.start()
	clone.expectPaused("its stores were used by a newer state")
	if !d.store.Contains(t, layer) {
		t.Error("the layer was deleted")
	}
}

func TestACloneThatSharesOnlyTheReplicaPostponesItsDeletions(t *testing.T) {
	t.Parallel()
	withReplica := harness.ReplicaYAML(harness.NewDirectory(t))
	d := newRevertible(t, 1, withReplica)
	d.waitReplicated()
	clone := d.bootClone(withReplica)
	clone.n.WaitForOutput("belong to another copy", "status")
	clone.stop()
	harness.Must(t, os.RemoveAll(filepath.Join(d.store.Root, "pontoon-head")))
	d.n.MustCLI("cluster", "resume", "--dry-run") // It compares the stores.
	d.expectRejected("within gc.delay", "storage", "prune-replica", "--yes")
}
