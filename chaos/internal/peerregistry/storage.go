package peerregistry

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/bench"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// OldStore is the directory or bucket of another registry, which Pontoon imports in place as the store "old".
type OldStore struct {
	harness.Store
	Root   string
	Bucket *bench.Bucket
}

// NewOldStore returns an empty OldStore, on S3 or in a directory.
func NewOldStore(t *testing.T, s3 bool) OldStore {
	if !s3 {
		d := harness.NewDirectory(t)
		return OldStore{Store: d, Root: d.Root}
	}
	b := harness.NewBucket(t)
	return OldStore{b, filepath.Join(b.Root, b.Name), &bench.Bucket{Endpoint: b.Endpoint, Name: b.Name, AccessKey: harness.AccessKey, SecretKey: harness.SecretKey}}
}

// Config returns the stores section of a node's configuration.
func (p OldStore) Config() string {
	return "stores:\n- name: old\n" + strings.Replace(p.YAML(), "    shared: true\n", "", 1)
}

// Images maps references, such as team/app:v1 and team/app@sha256:…, to their expected digests.
type Images map[string]string

// SplitReference splits a reference into its repository and its tag or digest.
func SplitReference(reference string) (repo, rest string) {
	i := strings.IndexAny(reference, "@:")
	return reference[:i], reference[i+1:]
}

// ExpectAll pulls every image with the client and checks its digest.
func (all Images) ExpectAll(t *testing.T, account string, r *harness.Client) {
	t.Helper()
	defer r.HTTP.CloseIdleConnections()
	for reference, want := range all {
		repo, rest := SplitReference(reference)
		if got, err := r.PullImage(t.Context(), repo, rest); got != want {
			t.Errorf("%s from %s: got %s, %v, expected %s", reference, account, got, err, want)
		}
	}
}

// WriteImage writes the files that a push to distribution would leave, and adds the image to images. Real pushes are too
// slow for thousands of images.
func (p OldStore) WriteImage(t *testing.T, images Images, repo, tag, name string, date time.Time) {
	file := func(path, content string) {
		path = filepath.Join(p.Root, "docker/registry/v2", path)
		harness.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		harness.Must(t, os.WriteFile(path, []byte(content), 0o644))
		harness.Must(t, os.Chtimes(path, date, date))
	}
	object := func(content []byte, links ...string) {
		d := harness.DigestOf(content)
		file("blobs/sha256/"+d[7:9]+"/"+d[7:]+"/data", string(content))
		for _, in := range links {
			file("repositories/"+repo+"/"+in+"/sha256/"+d[7:]+"/link", d)
		}
	}
	config, base, layer := []byte(`{"name":"`+repo+name+`"}`), harness.RandomBytes(repo, 1000), harness.RandomBytes(repo+name, 1000)
	for _, content := range [][]byte{config, base, layer} {
		object(content, "_layers")
	}
	body := harness.Manifest{MediaType: harness.MediaManifest, Config: new(harness.Describe(harness.MediaConfig, config)),
		Layers: []harness.Descriptor{harness.Describe(harness.MediaLayer, base), harness.Describe(harness.MediaLayer, layer)}}.Encode()
	object(body, "_manifests/revisions", "_manifests/tags/"+tag+"/index")
	file("repositories/"+repo+"/_manifests/tags/"+tag+"/current/link", harness.DigestOf(body))
	images[repo+":"+tag] = harness.DigestOf(body)
}
