package chaos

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
)

// adoptedStatus is what `pontoon import status -o json` says of a store.
type adoptedStatus struct {
	Served, Unverified, Settled, Lost, Unused struct {
		Layers int `json:"layers,string"`
	}
	Problems       []string
	NeededByBackup string
}

func (n *node) adopted() (s adoptedStatus, err error) {
	out, err := n.cli("import", "status", "-o", "json")
	var all struct{ Stores []adoptedStatus }
	if err == nil {
		err = json.Unmarshal([]byte(out), &all)
	}
	if err != nil || len(all.Stores) != 1 {
		return s, errors.Join(err, fmt.Errorf("got %s", out))
	}
	return all.Stores[0], nil
}

// oldFiles answers the digest of each file that distribution keeps below a root.
func oldFiles(t *testing.T, root string) map[string]string {
	files := map[string]string{}
	must(t, filepath.WalkDir(filepath.Join(root, "docker"), func(path string, e os.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		files[path] = digestOf(content)
		return err
	}))
	return files
}

// TestSettlingSurvivesKills adopts what a real distribution has written: in the cluster's own bucket, which
// copies by itself, and in a directory, from which the bytes pass the leader. Leaders die while a client pulls.
func TestSettlingSurvivesKills(t *testing.T) {
	for _, where := range []string{"bucket", "directory"} {
		t.Run(where, func(t *testing.T) { settleUnderKills(t, where == "directory") })
	}
}

func settleUnderKills(t *testing.T, inDirectory bool) {
	const images, repo = 5, "old/app"
	const layers = images * 31
	b, ctx := newBucket(t), t.Context()
	opt := outsiderOptions{root: filepath.Join(b.root, b.name), bucket: &bench.Bucket{Endpoint: b.endpoint, Name: b.name, AccessKey: accessKey, SecretKey: secretKey}}
	entry := "{name: old, bandwidth: 64KiB}"
	if inDirectory {
		opt = outsiderOptions{root: t.TempDir()}
		entry = fmt.Sprintf("{name: old, bandwidth: 64KiB, filesystem: {rootdirectory: %q}}", opt.root)
	}
	opt.env = []string{"AWS_CA_BUNDLE="} // distribution 2.8 does not start on a bucket with one
	old := newOutsider(t, distribution2, opt)
	for i := range images {
		m := manifest{MediaType: mediaManifest}
		for j := range layers / images {
			content := noise(fmt.Sprintf("%d-%d", i, j), 8<<10)
			must(t, old.direct().pushBlob(ctx, repo, content))
			if j == 0 {
				m.Config = new(describe(mediaConfig, content))
			} else {
				m.Layers = append(m.Layers, describe(mediaLayer, content))
			}
		}
		must(t, old.direct().putManifest(ctx, repo, fmt.Sprint("v", i), mediaManifest, m.encode()))
	}
	old.kill()
	before := oldFiles(t, opt.root)

	storage := func(n *node) string { // one node sends its clients to the stores
		return fmt.Sprintf("%s\n  redirect: {disable: %v}\n", strings.TrimRight(b.yaml(), "\n"), n.name != "node1")
	}
	d := newDeployment(t, b, options{quiet: true, bare: true, drain: "0s", storage: storage, extra: "stores: [" + entry + "]\n" +
		"cache: {size: 64MiB, minfree: 0}\ngc: {unsafeshort: true, grace: 10m, delay: 2s, schedule: never}\nbackup: {enabled: false}\n"})
	says := func(words string, args ...string) {
		t.Helper()
		out, err := d.leader(time.Minute).cli(args...)
		if t.Logf("pontoon %s\n%s", strings.Join(args, " "), out); err != nil || !strings.Contains(out, words) {
			t.Fatalf("expected %q, got %v", words, err)
		}
	}
	pulls := func(n *node, i int) error {
		r := at(n.url())
		defer r.client.CloseIdleConnections()
		_, err := r.image(ctx, repo, fmt.Sprint("v", i%images))
		return err
	}
	says("", "import", "adopt", "old")
	for _, n := range d.nodes {
		must(t, pulls(n, 0))
		r, want := at(n.url()), http.StatusOK
		r.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
		if n.name == "node1" && !inDirectory {
			want = http.StatusTemporaryRedirect
		}
		_, err := r.want(ctx, want, http.MethodGet, "/v2/"+repo+"/blobs/"+digestOf(noise("0-1", 8<<10)), nil, nil)
		must(t, err)
	}
	says("do not run the old registry's garbage-collect", "status")
	says("", "gc", "verify")
	saved := filepath.Join(t.TempDir(), "adopted.tar")
	says("", "snapshot", "save", saved)
	says("layers: 155, ", "snapshot", "verify", saved, "--deep")
	drill := d.beside("drill", "stores: ["+entry+"]\nbackup: {enabled: false}\n")
	drill.restore(saved, "--accept-missing")
	drill.begin()
	must(t, pulls(drill.nodes[0], 1))
	drill.nodes[0].proc.kill()
	says("would copy 155 layers", "import", "settle", "old", "--dry-run")
	says("migrating", "import", "settle", "old", "--yes")

	for kills, left := 0, layers; kills < 2; kills++ {
		eventually(t, 2*time.Minute, "a batch to be settled", func() error {
			s, err := d.leader(time.Minute).adopted()
			if err == nil && s.Served.Layers == left && left > 0 {
				return errors.Join(fmt.Errorf("%+v", s), pulls(d.nodes[kills], kills))
			}
			if err == nil {
				left = s.Served.Layers
			}
			return err
		})
		t.Logf("the leader is killed with %d layers left", left)
		must(t, pulls(d.loseLeader(), kills+2))
	}
	says("still needs it", "import", "settle", "old", "--yes", "--wait")
	status, err := d.leader(time.Minute).adopted()
	must(t, err)
	says("", "snapshot", "retire", status.NeededByBackup)
	says("no longer needed", "import", "status")
	time.Sleep(2 * time.Second) // gc.delay, after which a collector that may would delete
	says("", "gc", "run", "--wait")
	if !maps.Equal(before, oldFiles(t, opt.root)) {
		t.Fatal("the old store has changed before it was given up")
	}

	says("deletes 155 unused objects", "import", "give-up", "old", "--dry-run")
	says("decommissioned", "import", "give-up", "old", "--yes")
	eventually(t, time.Minute, "the adopted objects to be deleted", func() error {
		_, err := d.leader(time.Minute).cli("gc", "run", "--wait")
		if left := len(oldFiles(t, opt.root)); left != len(before)-layers {
			return errors.Join(err, fmt.Errorf("%d files of %d are left", left, len(before)))
		}
		return nil
	})
	says("", "gc", "verify")
	for i := range images {
		must(t, pulls(d.nodes[i%len(d.nodes)], i))
	}
	d.agree()
}
