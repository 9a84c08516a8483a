package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

// importRig is a real registry behind an admin socket, and an in-memory source registry.
type importRig struct {
	*testing.T
	source  *remotetest.Registry
	address string
	socket  string
	handler http.Handler
	ledger  *meta.Solo
}

func newImportRig(t *testing.T, o remotetest.Options) *importRig {
	dir, err := os.MkdirTemp("", "import") // a socket path must be short
	must(t, err)
	t.Setenv("HOME", dir)
	t.Setenv("DOCKER_CONFIG", dir)
	must(t, os.WriteFile(filepath.Join(dir, "config.json"), []byte("{}"), 0o600))
	r := &importRig{T: t, source: remotetest.New(o), socket: filepath.Join(dir, "s")}
	source := httptest.NewServer(r.source)
	r.address = source.Listener.Addr().String()
	store, err := kv.OpenMemory()
	must(t, err)
	solo, err := meta.NewSolo(store, func() int64 { return 1 })
	must(t, err)
	images, err := oci.New(oci.Config{Ledger: solo, Store: mem.New(1 << 20), StoreName: "mem", Access: admin.Operator{}})
	must(t, err)
	r.ledger, r.handler = solo, admin.WithRegistry(http.NotFoundHandler(), images)
	l, err := admin.Listen(t.Context(), r.socket, slog.New(slog.DiscardHandler))
	must(t, err)
	server := &http.Server{Handler: r.handler, ConnContext: admin.ConnContext, Protocols: new(http.Protocols)}
	server.Protocols.SetUnencryptedHTTP2(true)
	go server.Serve(l)
	t.Cleanup(func() {
		source.Close()
		must(t, errors.Join(server.Shutdown(context.Background()), solo.Close(), store.Close(), os.RemoveAll(dir)))
	})
	return r
}

// importResult is the JSON summary, the output and the error of an import.
type importResult struct {
	Complete                        bool
	Images, Equal, Manifests, Blobs int
	Problems                        []struct{ Image, Kind string }
	Error                           string

	text string
	err  error
}

func (r *importRig) run(asJSON bool, args ...string) (got importResult) {
	var out bytes.Buffer
	args = append([]string{"import", "--socket", r.socket}, args...)
	if asJSON {
		args = append(args, "--output=json")
	}
	got.err = newTestApp(&out).execute(r.Context(), args)
	if got.text = out.String(); asJSON && got.text != "" {
		must(r, json.Unmarshal(out.Bytes(), &got))
	}
	return got
}

func (r *importRig) importRegistry(args ...string) importResult {
	return r.run(true, append([]string{"registry", r.address, "--patience=0"}, args...)...)
}

// targetTags lists all tags in the target.
func (r *importRig) targetTags() string {
	var all []string
	must(r, r.ledger.View(r.Context(), meta.Read{}, func(v *meta.View) error {
		return backup.Repositories(v, func(repository backup.Repository) error {
			return backup.Tags(v, repository.Name, func(tag meta.TagItem) error {
				all = append(all, repository.Name+":"+tag.Name)
				return nil
			})
		})
	}))
	return strings.Join(all, " ")
}

func (r *importRig) fill(images ...string) {
	for _, image := range images {
		repository, tag, _ := strings.Cut(image, ":")
		r.source.AddImage(repository, tag, []byte("base"), []byte(image))
	}
}

// wantResult checks the status code of an import, which is 0 for success, and its problems.
func (r *importRig) wantResult(got importResult, code connect.Code, problems string) {
	r.Helper()
	var kinds []string
	for _, p := range got.Problems {
		kinds = append(kinds, fmt.Sprint(p.Image, " ", p.Kind))
	}
	if (got.err == nil) != (code == 0) || got.Complete != (code == 0) || code != 0 && connect.CodeOf(got.err) != code || strings.Join(kinds, ", ") != problems {
		r.Errorf("got %v with %s; want code %v and %q", got.err, got.text, code, problems)
	}
}

func TestImportSelectorsAndRenames(t *testing.T) {
	for args, want := range map[string]string{
		"":                                   "base:1 team/app:dev-1 team/app:v1 team/sub/lib:v2 teammate:v1",
		"team/**":                            "team/app:dev-1 team/app:v1 team/sub/lib:v2",
		"*/app:v* base":                      "base:1 team/app:v1",
		"**:v1":                              "team/app:v1 teammate:v1",
		"--exclude **:dev-* --exclude team*": "base:1 team/app:v1 team/sub/lib:v2",
		"base team/app:v1 --prefix old/":     "old/base:1 old/team/app:v1",
		"**:v* --rename team=x --rename team/sub=": "lib:v2 teammate:v1 x/app:v1",
	} {
		t.Run(args, func(t *testing.T) {
			r := newImportRig(t, remotetest.Options{PageSize: 1})
			r.fill("team/app:v1", "team/app:dev-1", "team/sub/lib:v2", "teammate:v1", "base:1")
			got := r.importRegistry(strings.Fields(args)...)
			if r.wantResult(got, 0, ""); r.targetTags() != want || got.Equal != len(strings.Fields(want)) || r.source.Count("", ".sig") > 0 && !strings.Contains(args, "app:v1") {
				t.Errorf("got %s, want %s; %s", r.targetTags(), want, got.text)
			}
		})
	}
}

func TestImportWithoutCatalogRequiresNames(t *testing.T) {
	r := newImportRig(t, remotetest.Options{Tokens: true})
	r.fill("app:v1", "app:v2")
	untagged := r.source.AddImage("app", "", []byte("untagged"))
	r.source.Fail("", "_catalog", 0, remotetest.Status(http.StatusUnauthorized))
	if got := r.importRegistry(); got.err == nil || got.Complete || !strings.Contains(got.Error, "list the repositories by name") {
		t.Errorf("got %v, %s", got.err, got.text)
	}
	r.source.Fail("", "/tags/list", 0, remotetest.Status(http.StatusForbidden))
	got := r.importRegistry("app:v1\r", "app@"+untagged.Digest.String())
	if r.wantResult(got, 0, ""); r.targetTags() != "app:v1" || got.Manifests != 2 {
		t.Errorf("got %s, %s", r.targetTags(), got.text)
	}
	r.wantResult(r.importRegistry("app"), connect.CodeUnknown, "app failed")
}

func TestImportContinuesAfterFailedTag(t *testing.T) {
	r := newImportRig(t, remotetest.Options{})
	r.fill("a:good", "a:liar", "a:sick", "z:good")
	r.source.AddManifest("a", "ancient", "application/vnd.docker.distribution.manifest.v1+prettyjws", []byte(`{"schemaVersion":1}`))
	child := r.source.AddImage("a", "", []byte("child"))
	r.source.AddIndex("a", "hollow", child.Descriptor)
	r.source.Remove("a", child.Digest.String())
	r.source.Fail("GET", digest.FromString("a:liar").String(), 0, remotetest.Lie())
	r.source.Fail("", "/manifests/sick", 0, remotetest.Status(http.StatusInternalServerError))
	got := r.importRegistry("**", "absent")
	r.wantResult(got, connect.CodeUnknown, "a:ancient failed, a:hollow incomplete, a:liar failed, a:sick unavailable, absent missing")
	if r.targetTags() != "a:good z:good" || got.Equal != 2 || !strings.Contains(got.err.Error(), "validation.manifests.sparse") {
		t.Errorf("got %s, %v", r.targetTags(), got.err)
	}
	r.wantResult(r.importRegistry("a:sick", "a:none"), connect.CodeUnavailable, "a:none missing, a:sick unavailable")
	r.wantResult(r.importRegistry("a:v*"), connect.CodeNotFound, "a:v* missing")
}

func TestImportStopsWhenSourceIsUnavailable(t *testing.T) {
	for name, c := range map[string]struct {
		part  string
		fault remotetest.Fault
		most  int
	}{"dead": {"", remotetest.Down(), 2}, "limited": {"/manifests/", remotetest.Status(429), 2}, "without its store": {"/manifests/", remotetest.Status(500), 19}} {
		t.Run(name, func(t *testing.T) {
			r := newImportRig(t, remotetest.Options{})
			for i := range 30 {
				r.fill(fmt.Sprint("app:", i))
			}
			r.source.Fail("", "/tags/list", 1, remotetest.Before(func() { r.source.Fail("", c.part, 0, c.fault) }))
			if got := r.importRegistry("--parallel=1"); connect.CodeOf(got.err) != connect.CodeUnavailable || got.Images > c.most || got.Complete || got.Error == "" {
				t.Errorf("got %v, %s", got.err, got.text)
			}
		})
	}
}

func TestImportKeepsDifferingTagWithoutOverwrite(t *testing.T) {
	r := newImportRig(t, remotetest.Options{})
	r.fill("app:v1")
	r.wantResult(r.importRegistry(), 0, "")
	r.source.AddImage("app", "v1", []byte("moved"))
	r.wantResult(r.importRegistry(), connect.CodeAborted, "app:v1 differs")
	dryRun := r.run(false, "registry", r.address, "--overwrite", "--dry-run")
	if dryRun.err != nil || !strings.HasPrefix(dryRun.text, "would copy app:v1") || !strings.Contains(dryRun.text, "replacing sha256:") || strings.Contains(dryRun.text, "compared") {
		t.Errorf("got %v, %s", dryRun.err, dryRun.text)
	}
	r.wantResult(r.importRegistry(), connect.CodeAborted, "app:v1 differs")
	r.wantResult(r.importRegistry("--overwrite"), 0, "")
}

func TestImportDetectsConcurrentPushes(t *testing.T) {
	r := newImportRig(t, remotetest.Options{})
	r.fill("app:v1")
	r.source.Fail("GET", "/blobs/", 1, remotetest.Before(func() {
		r.fill("app:v2", "new:v1")
		r.source.AddImage("app", "v1", []byte("moved"))
	}))
	r.wantResult(r.importRegistry(), connect.CodeAborted, "app:v1 changed, app:v2 changed, new:v1 changed")
	r.wantResult(r.importRegistry("--overwrite"), 0, "")
}

func TestImportUsesDockerCredentials(t *testing.T) {
	r := newImportRig(t, remotetest.Options{User: "ann", Password: "hidden", Tokens: true})
	r.fill("app:v1")
	login := func(password string) {
		text := fmt.Sprintf(`{"auths":{%q:{"username":"ann","password":%q}}}`, r.address, password)
		must(t, os.WriteFile(filepath.Join(os.Getenv("DOCKER_CONFIG"), "config.json"), []byte(text), 0o600))
	}
	login("mistaken")
	if got := r.importRegistry(); got.err == nil || !strings.Contains(got.err.Error(), "docker login "+r.address) || strings.Contains(got.err.Error(), "mistaken") {
		t.Errorf("with a wrong password: %v", got.err)
	}
	login("hidden")
	r.wantResult(r.importRegistry(), 0, "")
}

func TestImportVerifiesSourceCertificate(t *testing.T) {
	r := newImportRig(t, remotetest.Options{})
	r.fill("app:v1")
	secure := httptest.NewUnstartedServer(r.source)
	secure.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, 0)
	secure.StartTLS()
	defer secure.Close()
	if got := r.run(true, "registry", secure.Listener.Addr().String()); got.err == nil || !strings.Contains(got.err.Error(), "--source-ca") {
		t.Errorf("an unknown authority: %v", got.err)
	}
	if got := r.run(true, "registry", "https://"+r.address); got.err == nil || !strings.Contains(got.err.Error(), "add http://") {
		t.Errorf("no TLS: %v", got.err)
	}
	ca := filepath.Join(t.TempDir(), "ca.crt")
	must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}), 0o600))
	r.wantResult(r.run(true, "registry", secure.URL, "--source-ca", ca), 0, "")
}

// writeLayout writes a layout of one image whose digests are all of one algorithm.
func writeLayout(t *testing.T, algorithm digest.Algorithm, name string) (dir string) {
	dir = t.TempDir()
	put := func(mediaType, content, more string) string {
		d := algorithm.FromString(content)
		must(t, os.MkdirAll(filepath.Join(dir, "blobs", algorithm.String()), 0o755))
		must(t, os.WriteFile(filepath.Join(dir, "blobs", algorithm.String(), d.Encoded()), []byte(content), 0o644))
		return fmt.Sprintf(`{"mediaType":%q,"digest":%q,"size":%d%s}`, mediaType, d, len(content), more)
	}
	quoted, _ := json.Marshal(name)
	image := put(meta.MediaTypeImage, `{"schemaVersion":2,"config":`+put("a/config", "{}", "")+`,"layers":[`+put("a/layer", "", "")+`]}`,
		`,"annotations":{"org.opencontainers.image.ref.name":`+string(quoted)+`}`)
	must(t, os.WriteFile(filepath.Join(dir, "index.json"), []byte(`{"manifests":[`+image+`]}`), 0o644))
	return dir
}

func TestImportSHA512EmptyLayerAndUntypedManifest(t *testing.T) {
	r := newImportRig(t, remotetest.Options{})
	got := r.run(true, "layout", writeLayout(t, digest.SHA512, "team/app:v1"))
	if r.wantResult(got, 0, ""); got.Equal != 1 || got.Blobs != 2 || r.targetTags() != "team/app:v1" {
		t.Errorf("got %s, %s", r.targetTags(), got.text)
	}
}

func TestImportRejectsAndEscapesInvalidLayoutNames(t *testing.T) {
	r := newImportRig(t, remotetest.Options{})
	for _, name := range []string{"x/\x1b]0;title\a:v1", "x/app:\x1b[2J\n", "x/../../escape:v1", "x/Upper:v1"} {
		got := r.run(false, "layout", writeLayout(t, digest.SHA256, name), "--prefix", "in/side")
		if got.err == nil || strings.ContainsAny(got.text+got.err.Error(), "\x1b\a") || r.targetTags() != "" {
			t.Errorf("%q: %v, %q, and here %q", name, got.err, got.text, r.targetTags())
		}
	}
}

func TestImportValidatesArgumentsBeforeRequests(t *testing.T) {
	r := newImportRig(t, remotetest.Options{})
	for args, words := range map[string]string{
		"registry": "SOURCE is missing", "layout": "PATH is missing", "registry OLD Team/App": "lowercase", "registry OLD app:": "matches nothing",
		"registry OLD a*@sha256:0": "after one repository", "registry OLD app@sha256:0": "digest", "registry OLD --exclude=": "--exclude",
		"registry OLD --prefix=": "is empty", "registry OLD --prefix=A": "--prefix", "registry OLD --rename=a": "OLD=NEW",
		"registry OLD --rename=a=b --rename=a/=c": "twice", "registry OLD --parallel=0": "1 to 64", "registry OLD --patience=-1s": "0 or more",
		"registry OLD/team/app": "pass images as separate arguments", "registry http://ann:hidden@OLD": "give them separately", "layout . --as=app:": "--as",
	} {
		got := r.run(false, strings.Fields(strings.Replace(args, "OLD", r.address, 1))...)
		if !errors.As(got.err, new(*usageError)) || !strings.Contains(got.err.Error(), words) || strings.Contains(got.err.Error(), "hidden") || len(r.source.Requests()) > 0 {
			t.Errorf("%s: got %v, want %q", args, got.err, words)
		}
	}
}

func TestSocketRegistryRejectsOtherConnections(t *testing.T) {
	w := httptest.NewRecorder()
	newImportRig(t, remotetest.Options{}).handler.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/v2/app/blobs/uploads/", nil))
	if w.Code != http.StatusForbidden {
		t.Errorf("got %d: %s", w.Code, w.Body)
	}
}

func TestImportSkipsDanglingTagUnlessRequested(t *testing.T) {
	r := newImportRig(t, remotetest.Options{})
	r.fill("app:v1", "app:dead")
	r.source.Fail("", "/manifests/dead", 0, remotetest.Status(404))
	r.wantResult(r.importRegistry("\ufeffapp\r"), 0, "")
	r.wantResult(r.importRegistry("app:dead"), connect.CodeNotFound, "app:dead missing")
}
