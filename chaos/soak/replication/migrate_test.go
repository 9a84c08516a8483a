package replication

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/bench"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

// importedStoreStatus is one store in the output of `pontoon import status -o json`.
type importedStoreStatus struct {
	Served, Unverified, Settled, Lost, Unused struct {
		Layers int `json:"layers,string"`
	}
	Problems       []string
	NeededByBackup string
}

func importStatus(n *harness.Node) (s importedStoreStatus, err error) {
	out, err := n.CLI("import", "status", "-o", "json")
	var all struct{ Stores []importedStoreStatus }
	if err == nil {
		err = json.Unmarshal([]byte(out), &all)
	}
	if err != nil || len(all.Stores) != 1 {
		return s, errors.Join(err, fmt.Errorf("got %s", out))
	}
	return all.Stores[0], nil
}

// oldFiles returns the digest of each of distribution's files under root.
func oldFiles(t *testing.T, root string) map[string]string {
	files := map[string]string{}
	harness.Must(t, filepath.WalkDir(filepath.Join(root, "docker"), func(path string, e os.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		files[path] = harness.DigestOf(content)
		return err
	}))
	return files
}

// TestMigrateSurvivesKills imports and migrates a real distribution's store while leaders are killed and a client pulls.
// It covers the cluster's own bucket, where the copy is server-side, and a directory, where the data passes through the
// leader.
func TestMigrateSurvivesKills(t *testing.T) {
	for _, where := range []string{"bucket", "directory"} {
		t.Run(where, func(t *testing.T) { migrateUnderKills(t, where == "directory") })
	}
}

func migrateUnderKills(t *testing.T, inDirectory bool) {
	const images, repo = 5, "old/app"
	const layers = images * 31
	b, ctx := harness.NewBucket(t), t.Context()
	opt := peerregistry.Options{Root: filepath.Join(b.Root, b.Name), Bucket: &bench.Bucket{Endpoint: b.Endpoint, Name: b.Name, AccessKey: harness.AccessKey, SecretKey: harness.SecretKey}}
	entry := "{name: old, bandwidth: 64KiB}"
	if inDirectory {
		opt = peerregistry.Options{Root: t.TempDir()}
		entry = fmt.Sprintf("{name: old, bandwidth: 64KiB, filesystem: {rootdirectory: %q}}", opt.Root)
	}
	opt.Env = []string{"AWS_CA_BUNDLE="} // distribution 2.8 does not start on S3 if this is set
	old := peerregistry.Start(t, peerregistry.Distribution2, opt)
	for i := range images {
		m := harness.Manifest{MediaType: harness.MediaManifest}
		for j := range layers / images {
			content := harness.RandomBytes(fmt.Sprintf("%d-%d", i, j), 8<<10)
			harness.Must(t, old.DirectClient().PushBlob(ctx, repo, content))
			if j == 0 {
				m.Config = new(harness.Describe(harness.MediaConfig, content))
			} else {
				m.Layers = append(m.Layers, harness.Describe(harness.MediaLayer, content))
			}
		}
		harness.Must(t, old.DirectClient().PutManifest(ctx, repo, fmt.Sprint("v", i), harness.MediaManifest, m.Encode()))
	}
	old.Kill()
	before := oldFiles(t, opt.Root)

	storage := func(n *harness.Node) string { // only node1 redirects clients to the stores
		return fmt.Sprintf("%s\n  redirect: {disable: %v}\n", strings.TrimRight(b.YAML(), "\n"), n.Name != "node1")
	}
	d := harness.NewCluster(t, b, harness.Options{NoAccessLog: true, NoBalancer: true, DrainDelay: "0s", Storage: storage, ExtraYAML: "stores: [" + entry + "]\n" +
		"cache: {size: 64MiB, minfree: 0}\ngc: {unsafeshort: true, grace: 10m, delay: 2s, schedule: never}\nbackup: {enabled: false}\n"})
	says := func(words string, args ...string) {
		t.Helper()
		out, err := d.Leader(time.Minute).CLI(args...)
		if t.Logf("pontoon %s\n%s", strings.Join(args, " "), out); err != nil || !strings.Contains(out, words) {
			t.Fatalf("expected %q, got %v", words, err)
		}
	}
	pulls := func(n *harness.Node, i int) error {
		r := harness.NewClient(n.URL())
		defer r.HTTP.CloseIdleConnections()
		_, err := r.PullImage(ctx, repo, fmt.Sprint("v", i%images))
		return err
	}
	says("", "import", "adopt", "old")
	for _, n := range d.Nodes {
		harness.Must(t, pulls(n, 0))
		r, want := harness.NewClient(n.URL()), http.StatusOK
		r.HTTP.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
		if n.Name == "node1" && !inDirectory {
			want = http.StatusTemporaryRedirect
		}
		_, err := r.Expect(ctx, want, http.MethodGet, "/v2/"+repo+"/blobs/"+harness.DigestOf(harness.RandomBytes("0-1", 8<<10)), nil, nil)
		harness.Must(t, err)
	}
	says("do not run the old registry's garbage-collect", "status")
	says("", "gc", "verify")
	saved := filepath.Join(t.TempDir(), "adopted.tar")
	says("", "snapshot", "save", saved)
	says("layers: 155, ", "snapshot", "verify", saved, "--deep")
	drill := d.Sibling("drill", "stores: ["+entry+"]\nbackup: {enabled: false}\n")
	drill.Restore(saved, "--accept-missing")
	drill.StartFirst()
	harness.Must(t, pulls(drill.Nodes[0], 1))
	drill.Nodes[0].Proc.Kill()
	says("would copy 155 layers", "import", "settle", "old", "--dry-run")
	says("migrating", "import", "settle", "old", "--yes")

	for kills, left := 0, layers; kills < 2; kills++ {
		harness.Eventually(t, 2*time.Minute, "a batch to be migrated", func() error {
			s, err := importStatus(d.Leader(time.Minute))
			if err == nil && s.Served.Layers == left && left > 0 {
				return errors.Join(fmt.Errorf("%+v", s), pulls(d.Nodes[kills], kills))
			}
			if err == nil {
				left = s.Served.Layers
			}
			return err
		})
		t.Logf("killing the leader with %d layers left", left)
		harness.Must(t, pulls(d.RestartLeader(), kills+2))
	}
	says("still needs it", "import", "settle", "old", "--yes", "--wait")
	status, err := importStatus(d.Leader(time.Minute))
	harness.Must(t, err)
	says("", "snapshot", "retire", status.NeededByBackup)
	says("not in use", "import", "status")
	time.Sleep(2 * time.Second) // wait out gc.delay, so that an incorrect deletion would happen now
	says("", "gc", "run", "--wait")
	if !maps.Equal(before, oldFiles(t, opt.Root)) {
		t.Fatal("the old store changed before it was decommissioned")
	}

	says("deletes 155 unused objects", "import", "give-up", "old", "--dry-run")
	says("decommissioned", "import", "give-up", "old", "--yes")
	harness.Eventually(t, time.Minute, "the imported objects to be deleted", func() error {
		_, err := d.Leader(time.Minute).CLI("gc", "run", "--wait")
		if left := len(oldFiles(t, opt.Root)); left != len(before)-layers {
			return errors.Join(err, fmt.Errorf("%d files of %d are left", left, len(before)))
		}
		return nil
	})
	says("", "gc", "verify")
	for i := range images {
		harness.Must(t, pulls(d.Nodes[i%len(d.Nodes)], i))
	}
	d.WaitConverged()
}
