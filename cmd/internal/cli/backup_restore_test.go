package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	blobsfs "github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/demo"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// testHost is a machine with one directory of layers, which successive registries use.
type testHost struct {
	t      *testing.T
	dir    string
	client *demo.Client
	// pushed has the pushed images by repository:tag.
	pushed map[string]*demo.Image
}

func newTestHost(t *testing.T) *testHost {
	s := &testHost{t: t, dir: socketDir(t), client: demo.NewClient(), pushed: map[string]*demo.Image{}}
	if err := os.Mkdir(filepath.Join(s.dir, "layers"), 0o700); err != nil {
		t.Fatal(err)
	}
	return s
}

// config returns the configuration of a node with the data directory.
func (host *testHost) config(data string) string {
	return fmt.Sprintf("version: 0.1\nhttp: {addr: \"127.0.0.1:0\", debug: {addr: none}}\n"+
		"storage: {filesystem: {rootdirectory: %[1]s/layers}, delete: {enabled: true}}\ncluster: {datadir: %[1]s/%[2]s}\n", host.dir, data)
}

func (host *testHost) path(name string) string { return filepath.Join(host.dir, name) }

// serve runs a node with the data directory.
func (host *testHost) serve(data string) *testNode {
	host.t.Helper()
	folder := host.path(data + "-config")
	if err := os.MkdirAll(folder, 0o700); err != nil {
		host.t.Fatal(err)
	}
	return startNode(host.t, folder, host.config(data))
}

func (host *testHost) push(at *testNode, repository, tag string) *demo.Image {
	host.t.Helper()
	i, err := demo.NewImage(repository + tag)
	if err == nil {
		err = host.client.Push(host.t.Context(), []string{at.url(host.t)}, repository, tag, i)
	}
	if err != nil {
		host.t.Fatal(err)
	}
	host.pushed[repository+":"+tag] = i
	return i
}

// pullAll pulls all pushed images and compares their bytes.
func (host *testHost) pullAll(at *testNode) {
	host.t.Helper()
	for name, i := range host.pushed {
		repository, tag, _ := strings.Cut(name, ":")
		if err := host.client.Pull(host.t.Context(), at.url(host.t), repository, tag, i); err != nil {
			host.t.Errorf("pull %s: %v", name, err)
		}
	}
}

// save writes the state of a stopped node to a file, and returns the cluster's system record.
func (host *testHost) save(data, file string) *metav1.System {
	host.t.Helper()
	store, err := kv.Open(filepath.Join(host.path(data), "state"), kv.Options{})
	if err != nil {
		host.t.Fatal(err)
	}
	defer func() { closeAll(host.t, store.Close) }()
	state, err := meta.Open(store)
	if err != nil {
		host.t.Fatal(err)
	}
	defer func() { closeAll(host.t, state.Close) }()
	v := state.View()
	defer v.Close()
	var b bytes.Buffer
	if _, err := backup.WriteFile(host.t.Context(), v, "test", &b, nil); err != nil {
		host.t.Fatal(err)
	}
	if err := os.WriteFile(host.path(file), b.Bytes(), 0o600); err != nil {
		host.t.Fatal(err)
	}
	system, err := v.System()
	if err != nil {
		host.t.Fatal(err)
	}
	return system
}

func closeAll(t *testing.T, closers ...func() error) {
	for _, c := range closers {
		if err := c(); err != nil {
			t.Error(err)
		}
	}
}

// run runs a command with the configuration of a stopped node.
func (host *testHost) run(data string, args ...string) (out, errs string, err error) {
	host.t.Helper()
	config := host.path(data + ".yml")
	if err := os.WriteFile(config, []byte(host.config(data)), 0o600); err != nil {
		host.t.Fatal(err)
	}
	var o, e syncBuffer
	err = run(host.t.Context(), append(args, "--config", config), stdio{strings.NewReader(""), &o, &e})
	return o.String(), e.String(), err
}

// wantFailure checks that a command fails with the exit code and with all the texts in its error.
func (host *testHost) wantFailure(code int, texts []string, data string, args ...string) {
	host.t.Helper()
	out, _, err := host.run(data, args...)
	if err == nil || exitCode(err) != code {
		host.t.Errorf("%s: exit code %d, expected %d: %v\n%s", strings.Join(args, " "), exitCode(err), code, err, out)
		return
	}
	for _, text := range texts {
		if !strings.Contains(err.Error(), text) {
			host.t.Errorf("%s: %q is not in %q", strings.Join(args, " "), text, err)
		}
	}
}

// hostWithSnapshot returns a host with a stopped single-node cluster, a few images, and a snapshot in file.tar.
func hostWithSnapshot(t *testing.T) (*testHost, *metav1.System) {
	t.Helper()
	s := newTestHost(t)
	at := s.serve("one")
	s.push(at, "team/app", "v1")
	s.push(at, "team/app", "v2")
	s.push(at, "team/tool", "latest")
	if err := at.shutDown(t); err != nil {
		t.Fatal(err)
	}
	return s, s.save("one", "file.tar")
}

// The restored node generates a new cluster secret in its data directory, and leaves the ownership marker unchanged.
func TestARestoredRegistryServesEverything(t *testing.T) {
	s, old := hostWithSnapshot(t)
	before, err := os.ReadFile(s.path("layers/_objects/" + owner.MarkName))
	if err != nil {
		t.Fatal(err)
	}
	out, _, err := s.run("two", "snapshot", "restore", s.path("file.tar"))
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"Restored cluster " + old.GetClusterId(), "pontoon serve", "join", "pontoon gc take-ownership --from " + old.GetClusterId()} {
		if !strings.Contains(out, text) {
			t.Errorf("%q is not in\n%s", text, out)
		}
	}
	secrets := [2][]byte{}
	at := s.serve("two")
	s.pullAll(at)
	s.push(at, "team/app", "v3")
	s.pullAll(at)
	if err := at.shutDown(t); err != nil {
		t.Fatal(err)
	}
	for i, data := range []string{"one", "two"} {
		if secrets[i], err = os.ReadFile(filepath.Join(s.path(data), "secret")); err != nil {
			t.Fatal(err)
		}
	}
	if bytes.Equal(secrets[0], secrets[1]) {
		t.Error("both clusters have one secret: the test shows nothing of another one")
	}
	if after, err := os.ReadFile(s.path("layers/_objects/" + owner.MarkName)); err != nil || !bytes.Equal(before, after) {
		t.Errorf("the owner mark was\n%s\nand is\n%s\n%v", before, after, err)
	}
	// The old cluster is not affected.
	delete(s.pushed, "team/app:v3")
	one := s.serve("one")
	s.pullAll(one)
	s.push(one, "team/app", "v4")
}

// A restore that would lose data or use invalid data fails, and its error names the problem and its location.
func TestRestoreRejectsUnsafeOrInvalidInput(t *testing.T) {
	s, system := hostWithSnapshot(t)
	file := s.path("file.tar")
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	restore := func(code int, texts []string, args ...string) {
		t.Helper()
		s.wantFailure(code, texts, "two", append([]string{"snapshot", "restore"}, args...)...)
	}
	s.wantFailure(exitConflict, []string{"holds a node's state", system.GetClusterId()}, "one", "snapshot", "restore", file)
	if out, _, err := s.run("one", "snapshot", "restore", file, "--if-empty"); err != nil || !strings.Contains(out, "nothing was restored") {
		t.Errorf("--if-empty: %v\n%s", err, out)
	}
	restore(exitNotFound, []string{"no such file"}, s.path("nothing.tar"))
	restore(exitNotFound, []string{"there is no complete backup"}, "latest")
	restore(exitUsage, []string{"--to", "10m"}, file, "--to", "yesterday")
	restore(exitNotFound, []string{"cannot be reached", "index"}, file, "--to", "999999")
	restore(exitNotFound, []string{"cannot be reached", "index"}, file, "--to", "1h")
	damaged := func(name string, change func([]byte) []byte) string {
		t.Helper()
		if err := os.WriteFile(s.path(name), change(bytes.Clone(whole)), 0o600); err != nil {
			t.Fatal(err)
		}
		return s.path(name)
	}
	restore(exitFailure, []string{"is truncated", "short.tar"}, damaged("short.tar", func(b []byte) []byte { return b[:len(b)/2] }))
	restore(exitFailure, []string{"was modified or corrupted", "bit.tar: rows-00000.zst"}, damaged("bit.tar", func(b []byte) []byte { b[600] ^= 1; return b }))
	restore(exitFailure, []string{"cannot read", "newer.tar: manifest.json"}, damaged("newer.tar", func(b []byte) []byte {
		return bytes.Replace(b, []byte(`"format": 1`), []byte(`"format": 9`), 1)
	}))
	// This node was started but found no cluster. With --if-empty, the next start would bootstrap an empty one.
	if err := os.MkdirAll(s.path("started/state"), 0o700); err != nil {
		t.Fatal(err)
	}
	s.wantFailure(exitConflict, []string{"found state in", "no cluster"}, "started", "snapshot", "restore", file, "--if-empty")
	// All these restores failed before they stored anything, so the directory can still be restored into.
	if _, _, err := s.run("two", "snapshot", "restore", file); err != nil {
		t.Fatal(err)
	}
	s.pullAll(s.serve("two"))
}

// rewriteMark changes the ownership marker in a store, as its owner would.
func rewriteMark(t *testing.T, objects blobs.Objects, change func(*owner.Ownership)) {
	t.Helper()
	body, version, err := objects.Get(t.Context(), owner.MarkName)
	if err != nil {
		t.Fatal(err)
	}
	var o owner.Ownership
	if err := json.Unmarshal(body, &o); err != nil {
		t.Fatal(err)
	}
	change(&o)
	if body, err = json.Marshal(o); err != nil {
		t.Fatal(err)
	}
	if _, err := objects.PutIfMatch(t.Context(), owner.MarkName, body, version); err != nil {
		t.Fatal(err)
	}
}

// rewriteMark changes the ownership marker of the host's store, as its owner would.
func (host *testHost) rewriteMark(change func(*owner.Ownership)) {
	host.t.Helper()
	c := parseConfig(host.t, host.config("mark"))
	store, err := blobsfs.Open(host.t.Context(), blobsfs.Config{Root: c.Storage.Filesystem.RootDirectory})
	if err != nil {
		host.t.Fatal(err)
	}
	defer closeAll(host.t, store.Close)
	rewriteMark(host.t, store, change)
}

// A restore to a state whose layers may have been collected fails unless every layer is checked (GC-9). Missing layers are
// listed, marked as lost, and repaired by a push.
func TestRestoreOfStateBeforeGCListsMissingLayers(t *testing.T) {
	s, _ := hostWithSnapshot(t)
	s.rewriteMark(func(o *owner.Ownership) { o.SweptThrough = 1 << 20 })
	s.wantFailure(exitConflict, []string{"has collected garbage", "--accept-missing"}, "two", "snapshot", "restore", s.path("file.tar"))
	gone := s.pushed["team/tool:latest"]
	layer := gone.Layer
	s.removeLayer(layer)
	out, _, err := s.run("two", "snapshot", "restore", s.path("file.tar"), "--accept-missing", "-o", "json")
	if err != nil {
		t.Fatal(err)
	}
	var result struct {
		Restored bool `json:"restored"`
		Missing  []missingLayer
	}
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		t.Fatal(err)
	}
	if !result.Restored || len(result.Missing) != 1 || result.Missing[0].Size != int64(len(layer)) || strings.Join(result.Missing[0].Repositories, " ") != "team/tool" {
		t.Fatalf("it says %s", out)
	}
	at := s.serve("two")
	// Even before the first pull, a client must be told that the layer is absent, so that it sends the layer (BLOB-7).
	head := at.url(t) + "/v2/team/tool/blobs/" + result.Missing[0].Digest
	if res, _ := request(t, http.MethodHead, head, ""); res.StatusCode != http.StatusNotFound {
		t.Errorf("HEAD of the lost layer: %s", res.Status)
	}
	if err := s.client.Pull(t.Context(), at.url(t), "team/tool", "latest", gone); err == nil || !strings.Contains(err.Error(), "404") {
		t.Errorf("the lost layer is served: %v", err)
	}
	if err := s.client.Push(t.Context(), []string{at.url(t)}, "team/tool", "latest", gone); err != nil {
		t.Fatal(err)
	}
	s.pullAll(at)
}

// removeLayer deletes the file of a layer without the registry's knowledge.
func (host *testHost) removeLayer(layer []byte) {
	host.t.Helper()
	removed := 0
	err := filepath.Walk(host.path("layers"), func(path string, info os.FileInfo, err error) error {
		if err != nil || info.IsDir() || info.Size() != int64(len(layer)) {
			return err
		}
		body, err := os.ReadFile(path)
		if err == nil && bytes.Equal(body, layer) {
			removed++
			err = os.Remove(path)
		}
		return err
	})
	if err != nil || removed != 1 {
		host.t.Fatalf("removed %d files, %v", removed, err)
	}
}

func TestSnapshotsAreInspectedAndVerifiedWithoutANode(t *testing.T) {
	t.Setenv("TMPDIR", socketDir(t)) // the shared directory may have files with these names
	s, system := hostWithSnapshot(t)
	file := s.path("file.tar")
	at := s.serve("one")
	s.push(at, "team/app", "v3")
	if err := at.shutDown(t); err != nil {
		t.Fatal(err)
	}
	s.save("one", "later.tar")

	out, _, err := s.run("two", "snapshot", "inspect", file, "--tags")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{system.GetClusterId(), "team/app ", "team/tool:latest  sha256:", "(2 repositories)"} {
		if !strings.Contains(out, text) {
			t.Errorf("%q is not in\n%s", text, out)
		}
	}
	out, _, err = s.run("two", "snapshot", "inspect", file, s.path("later.tar"), "-o", "json")
	if err != nil {
		t.Fatal(err)
	}
	var diff struct{ Changes []snapshotChange }
	if err := json.Unmarshal([]byte(out), &diff); err != nil {
		t.Fatal(err)
	}
	if len(diff.Changes) != 2 || diff.Changes[0].Repository != "team/app" || diff.Changes[0].Manifests != 1 || diff.Changes[1].Tag != "v3" || diff.Changes[1].Change != "added" {
		t.Errorf("changes are %+v", diff.Changes)
	}

	for _, option := range []string{"", "--blobs", "--deep"} {
		args := []string{"snapshot", "verify", file}
		if option != "" {
			args = append(args, option)
		}
		if out, _, err := s.run("two", args...); err != nil || !strings.Contains(out, "valid: cluster "+system.GetClusterId()) {
			t.Errorf("verify %s: %v\n%s", option, err, out)
		}
	}
	layer := s.pushed["team/tool:latest"].Layer
	s.removeLayer(layer)
	for _, option := range []string{"--blobs", "--deep"} {
		out, _, err := s.run("two", "snapshot", "verify", file, option)
		if exitCode(err) != exitFailure || !strings.Contains(out, "it is missing from the store") || !strings.Contains(out, "team/tool") {
			t.Errorf("verify %s: %v\n%s", option, err, out)
		}
	}
	if _, _, err := s.run("two", "snapshot", "verify", file); err != nil {
		t.Errorf("without its layers: %v", err)
	}
	if _, err := os.Lstat(s.path("two")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("looking made a data directory: %v", err)
	}
	left, err := filepath.Glob(filepath.Join(os.TempDir(), "pontoon-snapshot-*"))
	if err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
