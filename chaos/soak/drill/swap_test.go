package drill

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

const noCache = "cache: {size: 0}\n"

// singleNode starts a cluster of one node without a layer cache.
func singleNode(t *testing.T, store harness.Store, extra string, env ...string) (*harness.Cluster, *harness.Node) {
	d := harness.NewCluster(t, store, harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s", ExtraYAML: noCache + extra, Env: env})
	return d, d.Nodes[0]
}

// pushLayer pushes team/app:tag with one new layer, adds the image to images, and returns the layer.
func pushLayer(t *testing.T, n *harness.Node, images peerregistry.Images, tag string, size int64) []byte {
	t.Helper()
	client, layer := harness.NewClient(n.URL()), harness.RandomBytes(tag, size)
	harness.Eventually(t, time.Minute, "the push of "+tag, func() (err error) {
		if _, err = harness.PushLayers(t.Context(), client, "team/app", tag, "", layer); err == nil {
			images["team/app:"+tag], err = client.Resolve(t.Context(), "team/app", tag)
		}
		return err
	})
	return layer
}

// expectOutput runs a command, and checks its success and that it prints the words.
func expectOutput(t *testing.T, n *harness.Node, succeeds bool, command, words string) string {
	t.Helper()
	out, _, err := n.MeasureCLI(strings.Fields(command)...)
	if (err == nil) != succeeds || !strings.Contains(out, words) {
		t.Errorf("`pontoon %s` on %s: %v, want %q in:\n%s", command, n.Name, err, words, out)
	}
	return out
}

// waitForOutput repeats a command until it prints the words, whether it succeeds or not.
func waitForOutput(t *testing.T, n *harness.Node, command, words string) {
	t.Helper()
	harness.Eventually(t, time.Minute, "`pontoon "+command+"` to print "+words, func() error {
		if out, _, _ := n.MeasureCLI(strings.Fields(command)...); !strings.Contains(out, words) {
			harness.Sleep(t.Context(), 300*time.Millisecond)
			return errors.New(out)
		}
		return nil
	})
}

// TestJobsFollowASwapBetweenABucketAndADirectory swaps in both directions, with an imported store and redirects.
func TestJobsFollowASwapBetweenABucketAndADirectory(t *testing.T) {
	t.Parallel()
	bucket, directory, old := harness.NewBucket(t), harness.NewDirectory(t), peerregistry.NewOldStore(t, false)
	images := peerregistry.Images{}
	old.WriteImage(t, images, "old/app", "v1", "imported", time.Now())
	_, n := singleNode(t, bucket, archived+"  keep: 1\n  keepfor: 1s\n"+harness.ReplicaYAML(directory)+old.Config(), "REGISTRY_STORAGE_REDIRECT_DISABLE=false")
	n.MustCLI("import", "in-place", "old")
	client := harness.NewClient(n.URL())
	for _, step := range []struct{ name, root, redirect string }{
		{"directory", directory.Root, ""}, {"bucket", filepath.Join(bucket.Root, bucket.Name), bucket.Endpoint},
	} {
		primary := &harness.Directory{Root: step.root}
		kept := pushLayer(t, n, images, "before-"+step.name, 50_000+int64(len(step.name)))
		garbage := pushLayer(t, n, peerregistry.Images{}, "garbage-"+step.name, 40_000)
		n.MustCLI("storage", "status", "--wait", "50s")
		n.MustCLI("storage", "swap", "--yes")
		pushLayer(t, n, images, "after-"+step.name, 30_000)
		n.MustCLI("storage", "status", "--wait", "50s")
		images.ExpectAll(t, n.Name, client)
		harness.Eventually(t, time.Minute, "redirects to follow the roles", func() error {
			if got := redirectOf(t, n, kept); !strings.HasPrefix(got, step.redirect) || (got == "") != (step.redirect == "") {
				return fmt.Errorf("a pull is redirected to %q", got)
			}
			return nil
		})

		harness.Must(t, os.WriteFile(fileWith(t, step.root, kept), make([]byte, len(kept)), 0o600))
		expectOutput(t, n, true, "storage scrub --wait", "1 repaired")
		if !primary.Contains(t, kept) || !primary.Contains(t, garbage) {
			t.Fatalf("the %s lacks a layer", step.name)
		}
		digest, err := client.Resolve(t.Context(), "team/app", "garbage-"+step.name)
		harness.Must(t, err)
		n.MustCLI("manifest", "delete", "team/app@"+digest, "--yes")
		harness.Eventually(t, 2*time.Minute, "garbage collection in the "+step.name, func() error {
			n.MustCLI("snapshot", "save")
			if out := n.MustCLI("gc", "run", "--wait"); primary.Contains(t, garbage) {
				return errors.New(out)
			}
			return nil
		})
		n.MustCLI("gc", "verify")
		n.MustCLI("snapshot", "verify", "latest", "--deep")
	}
	harness.Must(t, os.RemoveAll(old.Root))
	images.ExpectAll(t, "the replica", client)
}

// fileWith returns the file below root that has the content.
func fileWith(t *testing.T, root string, content []byte) (found string) {
	harness.Must(t, filepath.WalkDir(root, func(path string, _ os.DirEntry, _ error) error {
		if got, _ := os.ReadFile(path); bytes.Equal(got, content) { // It fails for a directory.
			found = path
		}
		return nil
	}))
	return found
}

// redirectOf returns the URL to which a download of the layer is redirected, or "".
func redirectOf(t *testing.T, n *harness.Node, layer []byte) string {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.URL()+"/v2/team/app/blobs/"+harness.DigestOf(layer), nil)
	harness.Must(t, err)
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	harness.Must(t, err)
	harness.Must(t, res.Body.Close())
	if res.StatusCode != http.StatusTemporaryRedirect {
		return ""
	}
	return res.Header.Get("Location")
}

func TestALayerIsNotLostIfTheOldStoreIsRemovedTooEarly(t *testing.T) {
	t.Parallel()
	old, fresh, images := harness.NewDirectory(t), harness.NewDirectory(t), peerregistry.Images{}
	slow := harness.ReplicaYAML(fresh) + "  bandwidth: 64KiB\n"
	d, n := singleNode(t, old, slow)
	n.MustCLI("storage", "status", "--wait", "50s")
	pushLayer(t, n, images, "queued", 16<<20)
	n.MustCLI("storage", "swap", "--yes")
	d.Stop(n)
	n.EditConfig(slow, "# no replica\n")
	n.EditConfig(old.Root, fresh.Root)
	n.Start()
	n.WaitReady()
	waitForOutput(t, n, "status", "may be only in filesystem "+old.Root)
	if _, err := harness.NewClient(n.URL()).PullImage(t.Context(), "team/app", "queued"); err == nil {
		t.Fatal("the layer was copied too soon")
	}
	expectOutput(t, n, false, "storage scrub --wait", "is not marked as lost")

	d.Stop(n)
	n.EditConfig("# no replica\n", harness.ReplicaYAML(old))
	n.Start()
	n.WaitReady()
	n.MustCLI("storage", "status", "--wait", "50s")
	images.ExpectAll(t, n.Name, harness.NewClient(n.URL()))
	n.MustCLI("gc", "verify")
}

// The roles in the metadata still call the first location the replica.
func TestASwapAfterTheStoreWasMovedBackByHand(t *testing.T) {
	t.Parallel()
	first, second, third, images := harness.NewDirectory(t), harness.NewDirectory(t), harness.NewDirectory(t), peerregistry.Images{}
	d, n := singleNode(t, first, harness.ReplicaYAML(second))
	pushLayer(t, n, images, "v1", 1000)
	n.MustCLI("storage", "status", "--wait", "50s")
	n.MustCLI("storage", "swap", "--yes")
	n.MustCLI("storage", "status", "--wait", "50s")
	d.Stop(n)
	harness.Must(t, os.RemoveAll(first.Root))
	harness.Must(t, os.Rename(second.Root, first.Root))
	n.EditConfig(second.Root, third.Root)
	n.Start()
	n.WaitReady()
	n.MustCLI("storage", "status", "--wait", "50s")
	expectOutput(t, n, true, "storage swap --yes --wait 30s", "the primary store is filesystem "+third.Root)
	images.ExpectAll(t, n.Name, harness.NewClient(n.URL()))
}

func TestASwapStopsAStandby(t *testing.T) {
	t.Parallel()
	replica, images := harness.NewBucket(t), peerregistry.Images{}
	d, n := singleNode(t, harness.NewBucket(t), harness.ReplicaYAML(replica))
	pushLayer(t, n, images, "v1", 1000)
	n.MustCLI("storage", "status", "--wait", "50s")
	standby := startStandby(d, "standby", replica, 1, "").Nodes[0]
	n.MustCLI("storage", "swap", "--yes")
	waitForOutput(t, standby, "standby status", "is the primary store of cluster")
	expectOutput(t, standby, false, "standby failover --yes --force", "already the primary store")
	images.ExpectAll(t, standby.Name, harness.NewClient(standby.URL()))

	pushLayer(t, n, images, "v2", 1000)
	n.MustCLI("storage", "status", "--wait", "50s")
	n.MustCLI("storage", "swap", "--yes")
	harness.Eventually(t, 2*time.Minute, "the standby to follow again", func() error {
		_, err := harness.NewClient(standby.URL()).PullImage(t.Context(), "team/app", "v2")
		return err
	})
}
