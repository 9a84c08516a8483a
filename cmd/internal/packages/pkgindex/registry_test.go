package pkgindex

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/opencontainers/go-digest"
	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// registry applies pushes, including sparse ones, to a real state machine, and runs an index on it.
type registry struct {
	testing.TB
	ledger  *meta.Solo
	store   *kv.Store
	uploads int
	// contents has a func() io.Reader for each storage key.
	contents sync.Map
	reads    atomic.Int64
	// storeDown fails reads of blobs, diskLow fails CheckSpace, and diskFull fails writes to files.
	storeDown, diskLow, diskFull atomic.Bool

	dir   string
	index *Index
	jobs  health.Registry
	stop  func()
}

func newRegistry(t testing.TB) *registry {
	r := &registry{TB: t, dir: t.TempDir() + "/packages"}
	r.openState()
	t.Cleanup(r.closeState)
	settings := meta.DefaultSettings()
	settings.SparseImages, settings.SparseIndexes = true, true
	r.must(r.ledger.Configure(t.Context(), settings))
	return r
}

func (r *registry) openState() {
	var err error
	r.store, err = kv.Open(r.dir+"-state", kv.Options{}) // the defaults are those of a node
	r.must(err)
	r.ledger, err = meta.NewSolo(r.store, func() int64 { return time.Now().UnixNano() })
	r.must(err)
}

func (r *registry) closeState() { r.must(errors.Join(r.ledger.Close(), r.store.Close())) }

// simulate runs a test with a running index, in simulated time.
func simulate(t *testing.T, test func(*registry)) {
	synctest.Test(t, func(t *testing.T) {
		r := newRegistry(t)
		r.start()
		test(r)
	})
}

func (r *registry) start() {
	x := New(Config{Dir: r.dir, Ledger: r.ledger, Open: r.open, Log: slog.New(slog.DiscardHandler), CheckSpace: func() error {
		if r.diskLow.Load() {
			return errors.New("disk full")
		}
		return nil
	}})
	x.fs = errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if r.diskFull.Load() && op.Kind == errorfs.OpFileWrite {
			return syscall.ENOSPC
		}
		return nil
	}))
	ctx, cancel := context.WithCancel(r.Context())
	var running sync.WaitGroup
	running.Go(func() { r.jobs.Run(ctx, "packages", false, x.Run) })
	r.index, r.stop = x, func() {
		cancel()
		running.Wait()
	}
	r.Cleanup(r.stop)
}

func (r *registry) open(_ context.Context, b *metav1.Blob, _ int64) (io.ReadCloser, error) {
	r.reads.Add(1)
	if r.storeDown.Load() {
		return nil, errors.New("connection refused")
	}
	content, _ := r.contents.Load(b.GetKey())
	return io.NopCloser(content.(func() io.Reader)()), nil
}

func (r *registry) must(err error) {
	if err != nil {
		r.Helper()
		r.Fatal(err)
	}
}

func (r *registry) do(format string, args ...any) *metav1.Result {
	r.Helper()
	return metatest.Do(r, r.ledger, format, args...)
}

// descriptor is a blob or a manifest. more has further members of its JSON.
type descriptor struct {
	mediaType string
	digest    meta.Digest
	size      int
	more, key string
}

func describeText(mediaType, content string) descriptor {
	d, _ := meta.ParseDigest(digest.FromString(content).String())
	return descriptor{mediaType: mediaType, digest: d, size: len(content)}
}

func (d descriptor) String() string {
	return fmt.Sprintf(`{"mediaType":%q,"digest":%q,"size":%d%s}`, d.mediaType, d.digest, d.size, d.more)
}

func (d descriptor) annotated(key, value string) descriptor {
	d.more = fmt.Sprintf(`,"annotations":{%q:%q}`, key, value)
	return d
}

func (d descriptor) tag(suffix string) string {
	return strings.Replace(d.digest.String(), ":", "-", 1) + suffix
}

func (r *registry) upload(repository string, d descriptor, content func() io.Reader) descriptor {
	r.uploads++
	id := fmt.Sprintf("%032d", r.uploads)
	d.key = "solo/" + id + "/a"
	r.contents.Store(d.key, content)
	opened := r.do(`open_upload {repository: %q id: %q store: "s" algorithm: 1}`, repository, id)
	r.do(`commit_upload {repository: %q id: %q revision: %d digest: %q size: %d key: %q}`,
		repository, id, opened.GetUpload().GetRevision(), d.digest.Bytes(), d.size, d.key)
	return d
}

func textReader(content string) func() io.Reader {
	return func() io.Reader { return strings.NewReader(content) }
}

const cycloneDX = "application/vnd.cyclonedx+json"

func (r *registry) blob(repository, mediaType, content string) descriptor {
	return r.upload(repository, describeText(mediaType, content), textReader(content))
}

func (r *registry) push(repository, tag, mediaType, members string) descriptor {
	body := `{"schemaVersion":2,` + members + "}"
	d := describeText(mediaType, body)
	facts, err := meta.ParseManifest(mediaType, []byte(body))
	r.must(err)
	c := &metav1.PutManifest{
		Repository: repository, Digest: d.digest.Bytes(), MediaType: mediaType, Body: []byte(body), Size: int64(d.size),
		Subject: facts.Subject.Bytes(), ArtifactType: facts.ArtifactType, Annotations: facts.Annotations, Tags: strings.Fields(tag),
	}
	for _, blob := range facts.Blobs {
		c.Blobs = append(c.Blobs, blob.Bytes())
	}
	for _, child := range facts.Children {
		c.Children = append(c.Children, child.Bytes())
	}
	_, err = r.ledger.Propose(r.Context(), &metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: c}})
	r.must(err)
	return d
}

// manifest pushes a manifest with the config of an image, which the attachments of cosign and BuildKit have too.
func (r *registry) manifest(repository, tag string, layer descriptor, more string) descriptor {
	config := describeText("application/vnd.oci.image.config.v1+json", layer.String())
	return r.push(repository, tag, meta.MediaTypeImage, fmt.Sprintf(`"config":%s,"layers":[%s]%s`, config, layer, more))
}

func (r *registry) image(repository, tag string) descriptor {
	return r.manifest(repository, tag, describeText("application/vnd.oci.image.layer.v1.tar", tag), "")
}

func (r *registry) refer(repository string, image, layer descriptor) descriptor {
	return r.manifest(repository, "", layer, `,"subject":`+image.String())
}

func (r *registry) attach(repository string, image descriptor, content string) descriptor {
	return r.refer(repository, image, r.blob(repository, cycloneDX, content))
}

// listed pushes an image with an SBOM.
func (r *registry) listed(repository, tag string, packages ...string) descriptor {
	image := r.image(repository, tag)
	r.attach(repository, image, bom(packages...))
	return image
}

func (r *registry) delete(repository string, d descriptor) {
	r.do(`delete_manifest {repository: %q digest: %q}`, repository, d.digest.Bytes())
}

// imageBOM starts a document whose subject is an image.
const imageBOM = `{"bomFormat":"CycloneDX","metadata":{"component":{"name":"image","type":"container"}},"components":[`

// bom returns a document with packages of the form NAME or NAME@VERSION.
func bom(packages ...string) string {
	var components []string
	for _, p := range packages {
		name, version, _ := strings.Cut(p, "@")
		components = append(components, fmt.Sprintf(`{"name":%q,"version":%q}`, name, version))
	}
	return imageBOM + strings.Join(components, ",") + "]}"
}

func (r *registry) fixture(name string) string {
	content, err := os.ReadFile("../sbom/testdata/" + name)
	r.must(err)
	return string(content)
}

// search takes a request in text format. It covers all repositories except secret/app.
func (r *registry) search(request string, size int) (*adminv1.SearchPackagesResponse, error) {
	req, v := &adminv1.SearchPackagesRequest{}, r.ledger.State().View()
	defer v.Close()
	r.must(prototext.Unmarshal([]byte(request), req))
	return r.index.Search(r.Context(), v, func(repository string) bool { return repository != "secret/app" }, req, size)
}

// finds checks the images of a result, followed by the counts of images, unlisted images and partial images.
func (r *registry) finds(request, want string) {
	r.Helper()
	res, err := r.search(request, 100)
	r.must(err)
	var images []string
	for _, image := range res.GetImages() {
		images = append(images, image.GetRepository()+":"+strings.Join(image.GetTags(), ","))
	}
	slices.Sort(images)
	c := res.GetCoverage()
	got := fmt.Sprintf("%s %d/%d/%d", images, c.GetImages(), c.GetUnlisted(), c.GetPartial())
	if c.GetIndexing() {
		got += " indexing"
	}
	if got != want {
		r.Errorf("%s: got %q (%s), want %q", request, got, c.GetProblem(), want)
	}
}

func (r *registry) list(d descriptor, req *adminv1.ListPackagesRequest, size int) *adminv1.ListPackagesResponse {
	v := r.ledger.State().View()
	defer v.Close()
	res, err := r.index.List(r.Context(), v, d.digest, req, size)
	r.must(err)
	return res
}

// shows checks that the package list of an image in the repository app contains a text.
func (r *registry) shows(d descriptor, want string) {
	r.Helper()
	if got := r.list(d, &adminv1.ListPackagesRequest{Repository: "app"}, 100).String(); !strings.Contains(got, want) {
		r.Errorf("got %s, want %q", got, want)
	}
}

// reports lets a simulated minute pass, and checks the job's problem.
func (r *registry) reports(want string) {
	r.Helper()
	time.Sleep(time.Minute)
	synctest.Wait()
	problems := r.jobs.Status(r.Context())[0].Problems
	if (want == "") != (len(problems) == 0) || !strings.Contains(fmt.Sprint(problems), want) || r.index.Stats().Incomplete != (want != "") {
		r.Errorf("got the problems %q and %+v, want %q", problems, r.index.Stats(), want)
	}
}
