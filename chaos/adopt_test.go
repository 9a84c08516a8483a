package chaos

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

	"github.com/pontoon-registry/pontoon/chaos/bench"
)

var condemnedSome = regexp.MustCompile(`(?i)condemned_?blobs": *"?[1-9]`)

// formerPlace is the directory or bucket of a registry that is adopted as the store "old".
type formerPlace struct {
	store
	root   string
	bucket *bench.Bucket
}

func newFormerPlace(t *testing.T, s3 bool) formerPlace {
	if !s3 {
		d := newDirectory(t)
		return formerPlace{store: d, root: d.root}
	}
	b := newBucket(t)
	return formerPlace{b, filepath.Join(b.root, b.name), &bench.Bucket{Endpoint: b.endpoint, Name: b.name, AccessKey: accessKey, SecretKey: secretKey}}
}

func (p formerPlace) setting() string {
	return "stores:\n- name: old\n" + strings.Replace(p.yaml(), "    shared: true\n", "", 1)
}

// fingerprint has the size, date and checksum of each file of distribution.
func (p formerPlace) fingerprint(t *testing.T) map[string]string {
	all := map[string]string{}
	must(t, filepath.WalkDir(filepath.Join(p.root, "docker"), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		must(t, err)
		content, err := os.ReadFile(path)
		all[path] = fmt.Sprint(info.Size(), info.ModTime().UnixNano(), digestOf(content))
		return err
	}))
	return all
}

// formerImages are the digests that references, such as team/app:v1 and team/app@sha256:…, must pull.
type formerImages map[string]string

func splitFormer(reference string) (repo, rest string) {
	i := strings.IndexAny(reference, "@:")
	return reference[:i], reference[i+1:]
}

// put takes a reference that ends with @ for a push by digest.
func (all formerImages) put(t *testing.T, r *registry, reference string, m manifest) descriptor {
	t.Helper()
	body := m.encode()
	if strings.HasSuffix(reference, "@") {
		reference += digestOf(body)
	}
	repo, rest := splitFormer(reference)
	must(t, r.putManifest(t.Context(), repo, rest, m.MediaType, body))
	all[reference] = digestOf(body)
	return describe(m.MediaType, body)
}

// formerImage pushes the blobs of an image: a config and a layer that all share, and a layer of this name.
func formerImage(t *testing.T, r *registry, repo, name string) manifest {
	t.Helper()
	config, base, own := []byte("{}"), noise("base", 200_000), noise(name, 10_000)
	for _, content := range [][]byte{config, base, own} {
		must(t, r.pushBlob(t.Context(), repo, content))
	}
	return manifest{MediaType: mediaManifest, Config: new(describe(mediaConfig, config)), Layers: []descriptor{describe(mediaLayer, base), describe(mediaLayer, own)}}
}

func (all formerImages) pull(t *testing.T, who string, r *registry) {
	t.Helper()
	defer r.client.CloseIdleConnections()
	for reference, want := range all {
		repo, rest := splitFormer(reference)
		if got, err := r.image(t.Context(), repo, rest); got != want {
			t.Errorf("%s from %s: got %s, %v, expected %s", reference, who, got, err, want)
		}
	}
}

// adopts makes a pass that must say all these words.
func (n *node) adopts(flags string, words ...string) {
	n.t.Helper()
	out := n.operate(strings.Fields("import adopt old " + flags)...)
	for _, want := range words {
		if !strings.Contains(out, want) {
			n.t.Errorf("expected %q in:\n%s", want, out)
		}
	}
}

// TestWhatDistributionWroteIsAdopted follows deploy/docs/admin/import-in-place.md. Beside distribution 3 the cluster keeps its own layers in
// the same place.
func TestWhatDistributionWroteIsAdopted(t *testing.T) {
	t.Parallel()
	eachOutsider(t, func(t *testing.T, kind outsiderKind) {
		t.Run("directory", func(t *testing.T) { moveIn(t, kind, newFormerPlace(t, false)) })
		t.Run("s3", func(t *testing.T) { moveIn(t, kind, newFormerPlace(t, true)) })
	}, distribution2, distribution3)
}

func moveIn(t *testing.T, kind outsiderKind, place formerPlace) {
	// Distribution 2.8 panics where a bundle is named, and its bucket has no TLS here.
	ctx, old := t.Context(), newOutsider(t, kind, outsiderOptions{root: place.root, bucket: place.bucket, env: []string{"AWS_CA_BUNDLE="}})
	there, images := old.direct(), formerImages{}
	image := func(reference, name string) descriptor {
		repo, _ := splitFormer(reference)
		return images.put(t, there, reference, formerImage(t, there, repo, name))
	}
	first := image("team/app:latest", "first")
	image("team/app:latest", "second")
	image("team/app:both", "second")
	image("team/app/deep/er:v1", "deep")
	image("short/lived:v1", "short")
	doomed := image("team/app:doomed", "doomed")
	index := images.put(t, there, "team/app:multi", manifest{MediaType: mediaIndex, Manifests: []descriptor{image("team/app@", "amd"), image("team/app@", "arm")}})
	m := formerImage(t, there, "alpine", "docker")
	m.MediaType = mediaDocker
	images.put(t, there, "alpine:3", m)
	m = formerImage(t, there, "team/app", "sbom")
	m.Subject, m.ArtifactType, m.Annotations = &index, "chaos/sbom", map[string]string{"large": strings.Repeat("x", 70_000)}
	sbom := images.put(t, there, "team/app@", m)
	images.put(t, there, "team/app:"+strings.Replace(index.Digest, ":", "-", 1), manifest{MediaType: mediaIndex, Manifests: []descriptor{sbom}})
	_, err := there.openUpload(ctx, "team/app")
	must(t, err)

	own, extra := store(newDirectory(t)), place.setting()
	if kind == distribution3 {
		own, extra = place.store, "stores: [{name: old}]\n"
	}
	short := garbage{grace: 2 * time.Second, delay: time.Second, backup: []string{"  enabled: false"}}
	d := newDeployment(t, own, options{bare: true, drain: "0s", extra: extra + short.yaml()})
	d.nodes[0].adopts("--dry-run", "would import 11 manifests, 11 blobs", "8 new")
	d.nodes[0].adopts("", "imported 11 manifests, 11 blobs", "1 former value", "8 new", "unfinished uploads are not imported: 1")
	images.pull(t, "the first pass", at(d.nodes[1].url()))

	image("team/app:latest", "third")
	image("team/app:both", "third")
	image("team/new:v1", "new")
	_, err = there.want(ctx, http.StatusAccepted, http.MethodDelete, "/v2/team/app/manifests/"+doomed.Digest, nil, nil)
	must(t, err)
	delete(images, "team/app:doomed")
	d.nodes[2].takes("team/app", "both")
	here := maps.Clone(images)
	here["team/app:both"], err = at(d.nodes[2].url()).resolve(ctx, "team/app", "both")
	must(t, err)

	old.kill()
	old.start(`REGISTRY_STORAGE_MAINTENANCE_READONLY={"enabled":true}`)
	if _, err := there.openUpload(ctx, "team/app"); err == nil {
		t.Error("the old registry is not read-only")
	}
	before := place.fingerprint(t)
	d.nodes[1].adopts("", "imported 2 manifests", "of 5 repositories", "1 new, 1 moved, 1 deleted, 5 unchanged, 1 kept")
	for _, n := range d.nodes {
		here.pull(t, n.name, at(n.url()))
		n.replies(http.StatusNotFound, "/v2/team/app/manifests/doomed")
		n.replies(http.StatusOK, "/v2/team/app/referrers/"+index.Digest, sbom.Digest, "chaos/sbom")
	}
	n := d.nodes[0]
	n.prints(first.Digest[:19], "tag", "history", "team/app:latest")
	if kind == distribution2 && own.(*directory).has(t, noise("base", 200_000)) {
		t.Error("a layer was copied")
	}

	n.operate("repo", "remove", "short/lived", "--yes")
	delete(here, "short/lived:v1")
	eventually(t, time.Minute, "the layer of a removed image to be condemned", func() error {
		if out := n.operate("gc", "run", "--wait", "-o", "json"); !condemnedSome.MatchString(out) {
			return fmt.Errorf("a cycle says %s", out)
		}
		return nil
	})
	pause(ctx, 2*short.delay)
	n.operate("gc", "run", "--wait")
	n.isSound("store.adopt")
	here.pull(t, "after garbage collection", at(n.url()))
	if after := place.fingerprint(t); !maps.Equal(before, after) {
		t.Errorf("the old registry had %v, and has %v", before, after)
	}
	old.kill()
	old.start()
	images.pull(t, "the old registry", old.direct())
}

// TestWhatOthersLeftBehindIsExplained: an index whose platforms the garbage collection of distribution 2.8 has taken, and the
// directory of zot.
func TestWhatOthersLeftBehindIsExplained(t *testing.T) {
	t.Parallel()
	eachOutsider(t, func(t *testing.T, kind outsiderKind) {
		place := newFormerPlace(t, false)
		old, images := newOutsider(t, kind, outsiderOptions{root: place.root}), formerImages{}
		there := old.direct()
		child := formerImages{}.put(t, there, "team/app@", formerImage(t, there, "team/app", "amd"))
		formerImages{}.put(t, there, "team/app:multi", manifest{MediaType: mediaIndex, Manifests: []descriptor{child}})
		images.put(t, there, "team/app:v1", formerImage(t, there, "team/app", "v1"))
		old.kill()
		want := "written by zot"
		if kind == distribution2 {
			want = "missing  team/app:multi: its manifest"
			if out, err := exec.Command(kind.program(t), "garbage-collect", "--delete-untagged", old.config).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
		}
		n := newDeployment(t, newDirectory(t), options{bare: true, first: 1, drain: "0s", extra: place.setting()}).nodes[0]
		if out, _, err := n.measured("import", "adopt", "old"); err == nil || !strings.Contains(out, want) {
			t.Errorf("got %v, expected %q in:\n%s", err, want, out)
		}
		if kind == distribution2 {
			images.pull(t, n.name, at(n.url()))
		}
	}, distribution2, zot2)
}

// write makes the files that a push to distribution leaves, which is too slow for thousands.
func (p formerPlace) write(t *testing.T, images formerImages, repo, tag, name string, date time.Time) {
	file := func(path, content string) {
		path = filepath.Join(p.root, "docker/registry/v2", path)
		must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must(t, os.WriteFile(path, []byte(content), 0o644))
		must(t, os.Chtimes(path, date, date))
	}
	object := func(content []byte, links ...string) {
		d := digestOf(content)
		file("blobs/sha256/"+d[7:9]+"/"+d[7:]+"/data", string(content))
		for _, in := range links {
			file("repositories/"+repo+"/"+in+"/sha256/"+d[7:]+"/link", d)
		}
	}
	config, base, layer := []byte(`{"name":"`+repo+name+`"}`), noise(repo, 1000), noise(repo+name, 1000)
	for _, content := range [][]byte{config, base, layer} {
		object(content, "_layers")
	}
	body := manifest{MediaType: mediaManifest, Config: new(describe(mediaConfig, config)),
		Layers: []descriptor{describe(mediaLayer, base), describe(mediaLayer, layer)}}.encode()
	object(body, "_manifests/revisions", "_manifests/tags/"+tag+"/index")
	file("repositories/"+repo+"/_manifests/tags/"+tag+"/current/link", digestOf(body))
	images[repo+":"+tag] = digestOf(body)
}

// TestAnAdoptionGoesOnAfterKills of the node that makes it, and of the leader. The store holds each pass up at one tag, and so its repository.
func TestAnAdoptionGoesOnAfterKills(t *testing.T) {
	t.Parallel()
	place, images := newFormerPlace(t, true), formerImages{}
	for i := range 120 {
		place.write(t, images, fmt.Sprint("team/r", i%3), fmt.Sprint("v", i), fmt.Sprint(i), time.Now().AddDate(0, 0, -i))
	}
	var held atomic.Pointer[hitch]
	var reached atomic.Bool
	behind, err := url.Parse(place.bucket.Endpoint)
	must(t, err)
	pass := httputil.NewSingleHostReverseProxy(behind)
	pass.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if h := held.Load(); h != nil && strings.Contains(r.URL.Path, h.part) {
			reached.Store(true)
			select {
			case <-h.released:
			case <-r.Context().Done():
			}
		}
		pass.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	d := newDeployment(t, newDirectory(t), options{bare: true, drain: "0s", extra: strings.Replace(place.setting(), place.bucket.Endpoint, front.URL, 1)})

	const stopAt = "/team/r1/_manifests/tags/v1/"
	// cut kills a node while a follower's pass has written some, and waits for that pass.
	cut := func(victim func(runner, leader *node) *node) (err error) {
		h := &hitch{part: stopAt, released: make(chan struct{})}
		reached.Store(false)
		held.Store(h)
		leader := d.leader(time.Minute)
		runner := d.others(leader)[0]
		var running sync.WaitGroup
		running.Go(func() { _, err = runner.cli("import", "adopt", "old") })
		leader.prints("sha256:", "tag", "list", "team/r0")
		eventually(t, time.Minute, "the pass to be held up", func() error {
			if !reached.Load() {
				return fmt.Errorf("nobody has asked for %s", stopAt)
			}
			return nil
		})
		lost := victim(runner, leader)
		lost.proc.kill()
		close(h.released)
		running.Wait()
		d.comeBack(lost)
		d.voting()
		return err
	}
	if cut(func(runner, _ *node) *node { return runner }) == nil {
		t.Error("a pass whose node was killed has ended well")
	}
	must(t, cut(func(_, leader *node) *node { return leader }))
	d.nodes[0].adopts("", "imported 0 manifests", "120 unchanged")
	images.pull(t, "the cluster", at(d.nodes[0].url()))
	d.nodes[0].operate("gc", "verify")
	d.agree()
}

// TestTagsComeFromHarborsAPI through a remote. Distribution writes the store, by digest alone as it does behind Harbor 2.15. The API
// is a stand-in.
func TestTagsComeFromHarborsAPI(t *testing.T) {
	t.Parallel()
	place := newFormerPlace(t, false)
	there := newOutsider(t, distribution2, outsiderOptions{root: place.root}).direct()
	image := formerImages{}.put(t, there, "team/a/b@", formerImage(t, there, "team/a/b", "v1"))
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
	n := newDeployment(t, newDirectory(t), options{bare: true, first: 1, drain: "0s", extra: place.setting() + "egress: {allow: [127.0.0.1/32]}\n"}).nodes[0]
	if _, err := n.cli("import", "adopt", "old"); !strings.Contains(fmt.Sprint(err), "--harbor") {
		t.Errorf("without its API: got %v", err)
	}
	password := filepath.Join(t.TempDir(), "password")
	must(t, os.WriteFile(password, []byte("Harbor12345\n"), 0o600))
	n.operate("remote", "add", "harbor", harbor.URL, "--user", "admin", "--password-file", password)
	n.adopts("--harbor harbor", "tags: 1 new")
	formerImages{"team/a/b:v1": image.Digest}.pull(t, n.name, at(n.url()))
	n.prints("2024-03-01", "tag", "list", "team/a/b")
}
