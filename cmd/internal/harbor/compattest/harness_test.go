package compattest

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/cluster/signtest"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
)

const (
	base       = "/api/v2.0/"
	app        = "projects/store/repositories/app/artifacts"
	reportType = "application/vnd.security.vulnerability.report; version=1.1"
)

// image is a line of testdata/images.jsonl. The scan of an image without the member vulnerabilities fails.
type image struct {
	Repository                string
	Tags, Blobs               []string
	Manifest, Vulnerabilities json.RawMessage
}

func (i image) digest() string { return digest.FromBytes(i.Manifest).String() }

func readLines[T any](t *testing.T, path string) (all []T) {
	content, err := os.ReadFile(path)
	signtest.Must(t, err)
	for line := range strings.Lines(string(content)) {
		var item T
		signtest.Must(t, json.Unmarshal([]byte(line), &item))
		all = append(all, item)
	}
	return all
}

// node is a complete registry in simulated time, with the private project store and the public project open.
type node struct {
	*site.Site
	t      *testing.T
	admin  *site.Client
	images []image
	// scanTime is the duration of a scan, in nanoseconds.
	scanTime atomic.Int64
}

func withNode(t *testing.T, settings map[string]string, test func(*node)) {
	if testing.Short() {
		t.Skip("starts a node: make test has it")
	}
	synctest.Test(t, func(t *testing.T) {
		all := map[string]string{"harborapi.enabled": "true", "scan.scanners": `[{name: example, url: "http://example.test"}]`}
		maps.Copy(all, settings)
		world, err := site.Open(t.Context(), site.Config{Users: []string{"outsider"}, Settings: all})
		signtest.Must(t, err)
		defer func() { signtest.Must(t, world.Close()) }()
		n := &node{Site: world.Main, t: t, admin: world.Main.As(site.Admin), images: readLines[image](t, "testdata/images.jsonl")}
		world.Serve("example.test", n.scanner())
		signtest.Must(t, n.Restart(t.Context())) // the scanner was unreachable during the first start
		n.run("project create store")
		n.run("project create open --visibility public")
		test(n)
	})
}

// scanner follows https://github.com/goharbor/pluggable-scanner-spec, and returns the reports that Harbor was given.
func (n *node) scanner() http.Handler {
	const product = `"scanner": {"name": "Example Scanner", "vendor": "Example", "version": "1.2.3"}`
	mux := http.NewServeMux()
	mux.HandleFunc("GET /api/v1/metadata", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{%s, "capabilities": [{"consumes_mime_types": ["application/vnd.oci.image.manifest.v1+json"],
			"produces_mime_types": [%q]}]}`, product, reportType)
	})
	mux.HandleFunc("POST /api/v1/scan", func(w http.ResponseWriter, r *http.Request) {
		var scan struct{ Artifact struct{ Digest string } }
		json.NewDecoder(r.Body).Decode(&scan)
		w.WriteHeader(http.StatusAccepted)
		fmt.Fprintf(w, `{"id": %q}`, scan.Artifact.Digest)
	})
	mux.HandleFunc("GET /api/v1/scan/{id}/report", func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(time.Duration(n.scanTime.Load())):
		case <-r.Context().Done():
		}
		for _, i := range n.images {
			if i.digest() == r.PathValue("id") && i.Vulnerabilities != nil {
				fmt.Fprintf(w, `{%s, "vulnerabilities": %s}`, product, i.Vulnerabilities)
				return
			}
		}
		http.Error(w, `{"error": {"message": "cannot unpack the layer"}}`, http.StatusInternalServerError)
	})
	return mux
}

func (n *node) run(command string) string {
	n.t.Helper()
	out, err := n.admin.Command(n.t.Context(), strings.Fields(command)...)
	signtest.Must(n.t, err)
	return strings.TrimSpace(out)
}

func (n *node) send(client *site.Client, method, path, body string) site.Response {
	n.t.Helper()
	var typed struct{ MediaType string }
	json.Unmarshal([]byte(body), &typed)
	res, err := client.Request(n.t.Context(), method, path, http.Header{"Content-Type": {typed.MediaType}}, []byte(body))
	signtest.Must(n.t, err)
	return res
}

// expect checks the status of a response, and a part of its body.
func (n *node) expect(res site.Response, status int, part string) site.Response {
	n.t.Helper()
	if res.Status != status || !strings.Contains(string(res.Body), part) {
		n.t.Errorf("got %d %s, expected %d with %q", res.Status, res.Body, status, part)
	}
	return res
}

func (n *node) get(client *site.Client, path string) site.Response {
	return n.send(client, http.MethodGet, base+path, "")
}

func (n *node) push(images ...image) {
	for _, i := range images {
		for _, blob := range i.Blobs {
			path := fmt.Sprintf("/v2/%s/blobs/uploads/?digest=%s", i.Repository, digest.FromString(blob))
			n.expect(n.send(n.admin, http.MethodPost, path, blob), http.StatusCreated, "")
		}
		if len(i.Tags) == 0 {
			i.Tags = []string{i.digest()}
		}
		for _, tag := range i.Tags {
			time.Sleep(time.Second) // simulated: each push has its own time
			n.expect(n.send(n.admin, http.MethodPut, "/v2/"+i.Repository+"/manifests/"+tag, string(i.Manifest)), http.StatusCreated, "")
		}
	}
}

// attachment returns a referrer of subject that holds one document.
func attachment(subject image, mediaType, document string) image {
	describe := func(mediaType, content string) string {
		return fmt.Sprintf(`{"mediaType": %q, "digest": %q, "size": %d}`, mediaType, digest.FromString(content), len(content))
	}
	const manifestType = "application/vnd.oci.image.manifest.v1+json"
	manifest := fmt.Appendf(nil, `{"schemaVersion": 2, "mediaType": %q, "artifactType": %q, "config": %s, "layers": [%s], "subject": %s}`,
		manifestType, mediaType, describe("application/vnd.oci.empty.v1+json", "{}"), describe(mediaType, document),
		describe(manifestType, string(subject.Manifest)))
	return image{Repository: subject.Repository, Blobs: []string{"{}", document}, Manifest: manifest}
}
