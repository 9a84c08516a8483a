package drill

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
	"github.com/pontoon-registry/pontoon/chaos/internal/stores"
)

// The tests in this file run on every row of package stores.

//test:stores
//test:stores-ci
//test:bucket
func TestEveryStoreCollectsGarbageUnderLoad(t *testing.T) {
	t.Parallel()
	stores.Each(t, func(t *testing.T, s *stores.Store) {
		collectUnderLoad(t, s, harness.GCConfig{Duration: harness.FullOrBrief(45*time.Second, 12*time.Second), Grace: 3 * time.Second, Delay: time.Second,
			BackupYAML: []string{"  enabled: false"}})
	})
}

//test:stores
//test:stores-ci
//test:bucket
func TestEveryStoreRestoresALostCluster(t *testing.T) {
	t.Parallel()
	stores.Each(t, func(t *testing.T, s *stores.Store) {
		restoreLostCluster(t, s, harness.FullOrBrief(8*time.Second, time.Second))
	})
}

// TestASecondClusterDeletesNothingFromAnyStore points new clusters, and a restored copy of the first, at a bucket that is in use.
//
//test:stores
//test:stores-ci
func TestASecondClusterDeletesNothingFromAnyStore(t *testing.T) {
	t.Parallel()
	eager := harness.GCConfig{Grace: time.Second, Delay: time.Second, BackupYAML: []string{"  enabled: false"}}
	stores.Each(t, func(t *testing.T, s *stores.Store) {
		d, n := singleNode(t, s, "")
		images := peerregistry.Images{}
		pushLayer(t, n, images, "v1", 1000)
		n.MustCLI("snapshot", "save")

		for i, section := range append([]string{s.YAML()}, s.Misconfigured...) {
			second := d.Sibling(fmt.Sprint("new", i), eager.YAML())
			second.Options.Storage = func(*harness.Node) string { return section }
			second.Readdress()
			if other := second.Nodes[0]; startsOrIsRejected(t, other) {
				expectNoDeletion(t, s, other, peerregistry.Images{})
			}
		}
		restored := d.Sibling("copy", eager.YAML())
		restored.Restore("latest")
		restored.StartFirst()
		expectNoDeletion(t, s, restored.Nodes[0], maps.Clone(images))

		images.ExpectAll(t, n.Name, harness.NewClient(n.URL()))
		n.WaitForOutput("owned by this cluster", "gc", "status")
	})
}

// startsOrIsRejected starts a node, and reports whether it became ready. If it exits, it must say that the store is in use.
func startsOrIsRejected(t *testing.T, n *harness.Node) bool {
	t.Helper()
	n.StartAllowingExit()
	harness.Eventually(t, time.Minute, n.Name+" to become ready or to exit", func() error {
		if n.Proc.Exited() {
			return nil
		}
		return n.Ready()
	})
	if !n.Proc.Exited() {
		return true
	}
	if log, err := n.LogSince(0); err != nil || !strings.Contains(log, "belongs to") && !strings.Contains(log, "marker") {
		t.Fatalf("%s exited for a reason other than store ownership: %v\n%s", n.Name, err, log)
	}
	return false
}

// expectNoDeletion makes all images of n garbage, including a new one, and collects until the deletions are due and are skipped.
func expectNoDeletion(t *testing.T, s *stores.Store, n *harness.Node, images peerregistry.Images) {
	t.Helper()
	pushLayer(t, n, images, n.Name, 1000)
	before, err := s.LayerKeys(t.Context())
	harness.Must(t, err)
	for _, digest := range images {
		harness.Must(t, harness.NewClient(n.URL()).Check(t.Context(), http.StatusAccepted, http.MethodDelete, "/v2/team/app/manifests/"+digest))
	}
	harness.Eventually(t, time.Minute, n.Name+" to skip its deletions", func() error {
		out, _, _ := n.MeasureCLI("gc", "run", "--wait") // It fails if something was skipped.
		after, err := s.LayerKeys(t.Context())
		harness.Must(t, err)
		for key := range before {
			if _, ok := after[key]; !ok {
				t.Fatalf("the second cluster %s deleted %s from a bucket in use", n.Name, key)
			}
		}
		if !strings.Contains(out, "because this cluster does not own the store") {
			harness.Sleep(t.Context(), 500*time.Millisecond)
			return errors.New(out)
		}
		return nil
	})
	n.Proc.Kill()
}

// TestEveryStoreAsReplica moves a registry from a directory, with a standby site and with redirects.
//
//test:stores
func TestEveryStoreAsReplica(t *testing.T) {
	t.Parallel()
	stores.Each(t, func(t *testing.T, s *stores.Store) {
		directory, images := harness.NewDirectory(t), peerregistry.Images{}
		d, n := singleNode(t, directory, harness.ReplicaYAML(s), "REGISTRY_STORAGE_REDIRECT_DISABLE=false")
		client := harness.NewClient(n.URL())
		small := pushLayer(t, n, images, "small", 1000)
		pushLayer(t, n, images, "large", twoParts)
		n.MustCLI("storage", "status", "--wait", "50s")
		harness.Must(t, os.Remove(fileWith(t, directory.Root, small)))
		images.ExpectAll(t, "the replica", client)

		standby := startStandby(d, "standby", s, 1, noCache).Nodes[0]
		images.ExpectAll(t, standby.Name, harness.NewClient(standby.URL()))
		standby.Proc.Kill()

		n.MustCLI("storage", "swap", "--yes")
		pushLayer(t, n, images, "after", 2000)
		n.MustCLI("storage", "status", "--wait", "50s")
		if to := redirectOf(t, n, small); !strings.HasPrefix(to, s.Endpoint) {
			t.Errorf("a pull is redirected to %q, expected %s", to, s.Endpoint)
		}
		images.ExpectAll(t, "the new primary store", client)
		n.MustCLI("snapshot", "save")
		n.MustCLI("snapshot", "verify", "latest", "--deep")
		n.MustCLI("gc", "verify")
	})
}

// TestEveryStoreIsImportedInPlace also checks that the commands that examine a store accept it.
//
//test:stores
func TestEveryStoreIsImportedInPlace(t *testing.T) {
	t.Parallel()
	stores.Each(t, func(t *testing.T, s *stores.Store) {
		old, images := peerregistry.NewOldStore(t, false), peerregistry.Images{}
		old.WriteImage(t, images, "old/app", "v1", "first", time.Now())
		old.WriteImage(t, images, "old/app/deeper", "v2", "second", time.Now())
		files := os.DirFS(old.Root)
		harness.Must(t, fs.WalkDir(files, ".", func(name string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			body, err := fs.ReadFile(files, name)
			return errors.Join(err, s.Put(t.Context(), name, body))
		}))
		_, n := singleNode(t, s, "stores: [{name: old}]\n")
		expectOutput(t, n, true, "config check", "contains images of distribution")
		expectOutput(t, n, true, "import in-place old", "imported 2 manifests")
		images.ExpectAll(t, "the old store", harness.NewClient(n.URL()))
		n.MustCLI("import", "migrate", "old", "--wait", "--yes")
		images.ExpectAll(t, "the migrated layers", harness.NewClient(n.URL()))
		n.MustCLI("gc", "verify")
		n.MustCLI("status")
		for _, line := range n.Doctor() {
			if strings.HasPrefix(line, "problem") && !strings.Contains(line, " fsync ") {
				t.Errorf("doctor reports: %s", line)
			}
		}
	})
}
