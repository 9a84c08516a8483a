package replication

import (
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

var markedBlobsPattern = regexp.MustCompile(`(?i)condemned_?blobs": *"?[1-9]`)

// fingerprint returns the size, modification time and checksum of each of distribution's files.
func fingerprint(t *testing.T, p peerregistry.OldStore) map[string]string {
	all := map[string]string{}
	harness.Must(t, filepath.WalkDir(filepath.Join(p.Root, "docker"), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		harness.Must(t, err)
		content, err := os.ReadFile(path)
		all[path] = fmt.Sprint(info.Size(), info.ModTime().UnixNano(), harness.DigestOf(content))
		return err
	}))
	return all
}

// putImage pushes a manifest and records it in all. A reference that ends with @ means a push by digest.
func putImage(t *testing.T, all peerregistry.Images, r *harness.Client, reference string, m harness.Manifest) harness.Descriptor {
	t.Helper()
	body := m.Encode()
	if strings.HasSuffix(reference, "@") {
		reference += harness.DigestOf(body)
	}
	repo, rest := peerregistry.SplitReference(reference)
	harness.Must(t, r.PutManifest(t.Context(), repo, rest, m.MediaType, body))
	all[reference] = harness.DigestOf(body)
	return harness.Describe(m.MediaType, body)
}

// formerImage pushes an image's blobs and returns its manifest. The config and one layer are shared, and the other layer
// is derived from name.
func formerImage(t *testing.T, r *harness.Client, repo, name string) harness.Manifest {
	t.Helper()
	config, base, own := []byte("{}"), harness.RandomBytes("base", 200_000), harness.RandomBytes(name, 10_000)
	for _, content := range [][]byte{config, base, own} {
		harness.Must(t, r.PushBlob(t.Context(), repo, content))
	}
	return harness.Manifest{MediaType: harness.MediaManifest, Config: new(harness.Describe(harness.MediaConfig, config)), Layers: []harness.Descriptor{harness.Describe(harness.MediaLayer, base), harness.Describe(harness.MediaLayer, own)}}
}

// importInPlace runs an import pass, whose output must contain all the words.
func importInPlace(n *harness.Node, flags string, words ...string) {
	n.T.Helper()
	out := n.MustCLI(strings.Fields("import adopt old " + flags)...)
	for _, want := range words {
		if !strings.Contains(out, want) {
			n.T.Errorf("expected %q in:\n%s", want, out)
		}
	}
}

// TestImportInPlaceFromDistribution follows deploy/docs/admin/import-in-place.md with a real distribution. With
// distribution 3, the cluster stores its own layers in the same location.
func TestImportInPlaceFromDistribution(t *testing.T) {
	t.Parallel()
	peerregistry.ForEachKind(t, func(t *testing.T, kind peerregistry.Kind) {
		t.Run("directory", func(t *testing.T) { checkInPlaceImport(t, kind, peerregistry.NewOldStore(t, false)) })
		t.Run("s3", func(t *testing.T) { checkInPlaceImport(t, kind, peerregistry.NewOldStore(t, true)) })
	}, peerregistry.Distribution2, peerregistry.Distribution3)
}

func checkInPlaceImport(t *testing.T, kind peerregistry.Kind, place peerregistry.OldStore) {
	// Distribution 2.8 panics if AWS_CA_BUNDLE is set, and the test's bucket does not use TLS.
	ctx, old := t.Context(), peerregistry.Start(t, kind, peerregistry.Options{Root: place.Root, Bucket: place.Bucket, Env: []string{"AWS_CA_BUNDLE="}})
	there, images := old.DirectClient(), peerregistry.Images{}
	image := func(reference, name string) harness.Descriptor {
		repo, _ := peerregistry.SplitReference(reference)
		return putImage(t, images, there, reference, formerImage(t, there, repo, name))
	}
	first := image("team/app:latest", "first")
	image("team/app:latest", "second")
	image("team/app:both", "second")
	image("team/app/deep/er:v1", "deep")
	image("short/lived:v1", "short")
	deleted := image("team/app:doomed", "doomed")
	index := putImage(t, images, there, "team/app:multi", harness.Manifest{MediaType: harness.MediaIndex, Manifests: []harness.Descriptor{image("team/app@", "amd"), image("team/app@", "arm")}})
	m := formerImage(t, there, "alpine", "docker")
	m.MediaType = harness.MediaDocker
	putImage(t, images, there, "alpine:3", m)
	m = formerImage(t, there, "team/app", "sbom")
	m.Subject, m.ArtifactType, m.Annotations = &index, "chaos/sbom", map[string]string{"large": strings.Repeat("x", 70_000)}
	sbom := putImage(t, images, there, "team/app@", m)
	putImage(t, images, there, "team/app:"+strings.Replace(index.Digest, ":", "-", 1), harness.Manifest{MediaType: harness.MediaIndex, Manifests: []harness.Descriptor{sbom}})
	_, err := there.OpenUpload(ctx, "team/app")
	harness.Must(t, err)

	own, extra := harness.Store(harness.NewDirectory(t)), place.Config()
	if kind == peerregistry.Distribution3 {
		own, extra = place.Store, "stores: [{name: old}]\n"
	}
	short := harness.GCConfig{Grace: 2 * time.Second, Delay: time.Second, BackupYAML: []string{"  enabled: false"}}
	d := harness.NewCluster(t, own, harness.Options{NoBalancer: true, DrainDelay: "0s", ExtraYAML: extra + short.YAML()})
	importInPlace(d.Nodes[0], "--dry-run", "would import 11 manifests, 11 blobs", "8 new")
	importInPlace(d.Nodes[0], "", "imported 11 manifests, 11 blobs", "1 former value", "8 new", "unfinished uploads are not imported: 1")
	images.ExpectAll(t, "the first pass", harness.NewClient(d.Nodes[1].URL()))

	image("team/app:latest", "third")
	image("team/app:both", "third")
	image("team/new:v1", "new")
	_, err = there.Expect(ctx, http.StatusAccepted, http.MethodDelete, "/v2/team/app/manifests/"+deleted.Digest, nil, nil)
	harness.Must(t, err)
	delete(images, "team/app:doomed")
	d.Nodes[2].PushSmall("team/app", "both")
	here := maps.Clone(images)
	here["team/app:both"], err = harness.NewClient(d.Nodes[2].URL()).Resolve(ctx, "team/app", "both")
	harness.Must(t, err)

	old.Kill()
	old.Start(`REGISTRY_STORAGE_MAINTENANCE_READONLY={"enabled":true}`)
	if _, err := there.OpenUpload(ctx, "team/app"); err == nil {
		t.Error("the old registry is not read-only")
	}
	before := fingerprint(t, place)
	importInPlace(d.Nodes[1], "", "imported 2 manifests", "of 5 repositories", "1 new, 1 moved, 1 deleted, 5 unchanged, 1 kept")
	for _, n := range d.Nodes {
		here.ExpectAll(t, n.Name, harness.NewClient(n.URL()))
		n.ExpectGet(http.StatusNotFound, "/v2/team/app/manifests/doomed")
		n.ExpectGet(http.StatusOK, "/v2/team/app/referrers/"+index.Digest, sbom.Digest, "chaos/sbom")
	}
	n := d.Nodes[0]
	n.WaitForOutput(first.Digest[:19], "tag", "history", "team/app:latest")
	if kind == peerregistry.Distribution2 && own.(*harness.Directory).Contains(t, harness.RandomBytes("base", 200_000)) {
		t.Error("a layer was copied")
	}

	n.MustCLI("repo", "remove", "short/lived", "--yes")
	delete(here, "short/lived:v1")
	harness.Eventually(t, time.Minute, "the layer of a deleted image to be marked for deletion", func() error {
		if out := n.MustCLI("gc", "run", "--wait", "-o", "json"); !markedBlobsPattern.MatchString(out) {
			return fmt.Errorf("the GC cycle reports %s", out)
		}
		return nil
	})
	harness.Sleep(ctx, 2*short.Delay)
	n.MustCLI("gc", "run", "--wait")
	n.VerifyStoreAndAudit("store.adopt")
	here.ExpectAll(t, "after garbage collection", harness.NewClient(n.URL()))
	if after := fingerprint(t, place); !maps.Equal(before, after) {
		t.Errorf("the old registry's files changed from %v to %v", before, after)
	}
	old.Kill()
	old.Start()
	images.ExpectAll(t, "the old registry", old.DirectClient())
}

// TestImportInPlaceExplainsFailures verifies that an in-place import explains two failures: an index whose platforms
// were deleted by the garbage collection of distribution 2.8, and a directory written by zot.
func TestImportInPlaceExplainsFailures(t *testing.T) {
	t.Parallel()
	peerregistry.ForEachKind(t, func(t *testing.T, kind peerregistry.Kind) {
		place := peerregistry.NewOldStore(t, false)
		old, images := peerregistry.Start(t, kind, peerregistry.Options{Root: place.Root}), peerregistry.Images{}
		there := old.DirectClient()
		child := putImage(t, peerregistry.Images{}, there, "team/app@", formerImage(t, there, "team/app", "amd"))
		putImage(t, peerregistry.Images{}, there, "team/app:multi", harness.Manifest{MediaType: harness.MediaIndex, Manifests: []harness.Descriptor{child}})
		putImage(t, images, there, "team/app:v1", formerImage(t, there, "team/app", "v1"))
		old.Kill()
		want := "written by zot"
		if kind == peerregistry.Distribution2 {
			want = "missing  team/app:multi: its manifest"
			if out, err := exec.Command(kind.Program(t), "garbage-collect", "--delete-untagged", old.Config).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
		}
		n := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{NoBalancer: true, InitialNodes: 1, DrainDelay: "0s", ExtraYAML: place.Config()}).Nodes[0]
		if out, _, err := n.MeasureCLI("import", "adopt", "old"); err == nil || !strings.Contains(out, want) {
			t.Errorf("got %v, expected %q in:\n%s", err, want, out)
		}
		if kind == peerregistry.Distribution2 {
			images.ExpectAll(t, n.Name, harness.NewClient(n.URL()))
		}
	}, peerregistry.Distribution2, peerregistry.Zot2)
}

// TestImportInPlaceSurvivesKills verifies that an in-place import completes after kills of the importing node and of the
// leader. A proxy stalls each pass at one tag, which holds up that tag's repository.
func TestImportInPlaceSurvivesKills(t *testing.T) {
	t.Parallel()
	place, images := peerregistry.NewOldStore(t, true), peerregistry.Images{}
	for i := range 120 {
		place.WriteImage(t, images, fmt.Sprint("team/r", i%3), fmt.Sprint("v", i), fmt.Sprint(i), time.Now().AddDate(0, 0, -i))
	}
	var held atomic.Pointer[peerregistry.Stall]
	var reached atomic.Bool
	behind, err := url.Parse(place.Bucket.Endpoint)
	harness.Must(t, err)
	pass := httputil.NewSingleHostReverseProxy(behind)
	pass.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if h := held.Load(); h != nil && strings.Contains(r.URL.Path, h.Part) {
			reached.Store(true)
			select {
			case <-h.Released:
			case <-r.Context().Done():
			}
		}
		pass.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{NoBalancer: true, DrainDelay: "0s", ExtraYAML: strings.Replace(place.Config(), place.Bucket.Endpoint, front.URL, 1)})

	const stopAt = "/team/r1/_manifests/tags/v1/"
	// cut kills a node while an import on a follower is partly done, and returns the import's error.
	cut := func(victim func(runner, leader *harness.Node) *harness.Node) (err error) {
		h := &peerregistry.Stall{Part: stopAt, Released: make(chan struct{})}
		reached.Store(false)
		held.Store(h)
		leader := d.Leader(time.Minute)
		runner := d.Others(leader)[0]
		var running sync.WaitGroup
		running.Go(func() {
			_, err = runner.CLI("import", "adopt", "old")
			t.Logf("the import on %s returned: %v", runner.Name, err)
		})
		defer running.Wait()
		leader.WaitForOutput("sha256:", "tag", "list", "team/r0")
		harness.Eventually(t, time.Minute, "the import pass to stall", func() error {
			if !reached.Load() {
				return fmt.Errorf("%s has not been requested", stopAt)
			}
			return nil
		})
		lost := victim(runner, leader)
		lost.Proc.Kill()
		close(h.Released)
		running.Wait()
		d.Restart(lost)
		d.WaitVoters()
		return err
	}
	if cut(func(runner, _ *harness.Node) *harness.Node { return runner }) == nil {
		t.Error("the import pass succeeded although its node was killed")
	}
	harness.Must(t, cut(func(_, leader *harness.Node) *harness.Node { return leader }))
	importInPlace(d.Nodes[0], "", "imported 0 manifests", "120 unchanged")
	images.ExpectAll(t, "the cluster", harness.NewClient(d.Nodes[0].URL()))
	d.Nodes[0].MustCLI("gc", "verify")
	d.WaitConverged()
}

// TestImportReadsHarborTags verifies that an in-place import reads tags from a simulated Harbor API through a remote.
// Distribution writes the store by digest only, as it does behind Harbor 2.15.
func TestImportReadsHarborTags(t *testing.T) {
	t.Parallel()
	place := peerregistry.NewOldStore(t, false)
	there := peerregistry.Start(t, peerregistry.Distribution2, peerregistry.Options{Root: place.Root}).DirectClient()
	image := putImage(t, peerregistry.Images{}, there, "team/a/b@", formerImage(t, there, "team/a/b", "v1"))
	answers := map[string]string{
		"/api/v2.0/projects": `[{"name":"team"}]`,
		"/api/v2.0/projects/team/repositories/a%252Fb/artifacts": `[{"digest":"` + image.Digest + `","tags":[{"name":"v1","push_time":"2024-03-01T10:00:00.123Z"}]}]`,
	}
	harbor := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "Harbor12345" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprint(w, answers[r.URL.EscapedPath()])
	}))
	t.Cleanup(harbor.Close)
	n := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{NoBalancer: true, InitialNodes: 1, DrainDelay: "0s", ExtraYAML: place.Config() + "egress: {allow: [127.0.0.1/32]}\n"}).Nodes[0]
	if _, err := n.CLI("import", "adopt", "old"); !strings.Contains(fmt.Sprint(err), "--harbor") {
		t.Errorf("import without Harbor's API: got %v, want an error that suggests --harbor", err)
	}
	password := filepath.Join(t.TempDir(), "password")
	harness.Must(t, os.WriteFile(password, []byte("Harbor12345\n"), 0o600))
	n.MustCLI("remote", "add", "harbor", harbor.URL, "--user", "admin", "--password-file", password)
	importInPlace(n, "--harbor harbor", "tags: 1 new")
	peerregistry.Images{"team/a/b:v1": image.Digest}.ExpectAll(t, n.Name, harness.NewClient(n.URL()))
	n.WaitForOutput("2024-03-01", "tag", "list", "team/a/b")
}
