package harness

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
)

// Media types of manifests and blobs.
const (
	MediaManifest = "application/vnd.oci.image.manifest.v1+json"
	MediaIndex    = "application/vnd.oci.image.index.v1+json"
	MediaDocker   = "application/vnd.docker.distribution.manifest.v2+json"
	MediaConfig   = "application/vnd.oci.image.config.v1+json"
	MediaLayer    = "application/vnd.oci.image.layer.v1.tar"
	MediaLayerGz  = "application/vnd.oci.image.layer.v1.tar+gzip"
	MediaEmpty    = "application/vnd.oci.empty.v1+json"
)

// EmptyConfig is the config blob of manifests that need no real one.
var EmptyConfig = []byte("{}")

// Descriptor is an OCI content descriptor.
type Descriptor struct {
	MediaType    string            `json:"mediaType"`
	Digest       string            `json:"digest"`
	Size         int64             `json:"size"`
	ArtifactType string            `json:"artifactType,omitempty"`
	Platform     map[string]string `json:"platform,omitempty"`
	Annotations  map[string]string `json:"annotations,omitempty"`
}

// Manifest is an OCI image manifest or index.
type Manifest struct {
	SchemaVersion int               `json:"schemaVersion"`
	MediaType     string            `json:"mediaType"`
	ArtifactType  string            `json:"artifactType,omitempty"`
	Config        *Descriptor       `json:"config,omitempty"`
	Layers        []Descriptor      `json:"layers,omitempty"`
	Manifests     []Descriptor      `json:"manifests,omitempty"`
	Subject       *Descriptor       `json:"subject,omitempty"`
	Annotations   map[string]string `json:"annotations,omitempty"`
}

// Encode returns the manifest as JSON, with schema version 2.
func (m Manifest) Encode() []byte {
	m.SchemaVersion = 2
	body, err := json.Marshal(m)
	if err != nil {
		panic(err) // a struct of strings and numbers always encodes
	}
	return body
}

// Describe returns the descriptor of the content.
func Describe(mediaType string, content []byte) Descriptor {
	return Descriptor{MediaType: mediaType, Digest: DigestOf(content), Size: int64(len(content))}
}

// DigestOf returns the SHA-256 digest of the content.
func DigestOf(content []byte) string {
	sum := sha256.Sum256(content)
	return "sha256:" + hex.EncodeToString(sum[:])
}

// RandomBytes returns n incompressible bytes, which are the same for the same name.
func RandomBytes(name string, n int64) []byte {
	content := make([]byte, n)
	_, _ = RandomReader(name).Read(content) // never fails
	return content
}

// RandomReader returns an endless stream of the bytes of RandomBytes.
func RandomReader(name string) *rand.ChaCha8 {
	return rand.NewChaCha8(sha256.Sum256([]byte(name)))
}

// TarOf returns a tar archive with one file.
func TarOf(t testing.TB, name string, content []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := WriteTar(&b, name, int64(len(content)), bytes.NewReader(content)); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// WriteTar writes a tar archive with one file.
func WriteTar(w io.Writer, name string, size int64, content io.Reader) error {
	out := tar.NewWriter(w)
	if err := out.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: size}); err != nil {
		return err
	}
	if _, err := io.Copy(out, content); err != nil {
		return err
	}
	return out.Close()
}

// TinyImage is a pushed image whose only blob is its config.
type TinyImage struct {
	Repo, Tag      string
	Blob, Manifest []byte
}

// PushTiny pushes a TinyImage that is unique to the repository and tag.
func (r *Client) PushTiny(t testing.TB, repo, tag string) TinyImage {
	t.Helper()
	s := TinyImage{Repo: repo, Tag: tag, Blob: fmt.Appendf(nil, `{"image":"%s:%s"}`, repo, tag)}
	s.Manifest = Manifest{MediaType: MediaManifest, Config: new(Describe(MediaConfig, s.Blob))}.Encode()
	Must(t, r.PushBlob(t.Context(), repo, s.Blob))
	Must(t, r.PutManifest(t.Context(), repo, tag, MediaManifest, s.Manifest))
	return s
}

// TagPath returns the URL path of the manifest by tag.
func (s TinyImage) TagPath() string { return "/v2/" + s.Repo + "/manifests/" + s.Tag }

// DigestPath returns the URL path of the manifest by digest.
func (s TinyImage) DigestPath() string { return "/v2/" + s.Repo + "/manifests/" + DigestOf(s.Manifest) }

// BlobPath returns the URL path of the blob.
func (s TinyImage) BlobPath() string { return "/v2/" + s.Repo + "/blobs/" + DigestOf(s.Blob) }

// UploadsPath returns the URL path that starts an upload in the repository.
func (s TinyImage) UploadsPath() string { return "/v2/" + s.Repo + "/blobs/uploads/" }

// PushSmall pushes an image with a 4 KiB layer that is unique to the repository and tag.
func PushSmall(ctx context.Context, r *Client, repo, tag string) error {
	layer, config := RandomBytes(repo+tag, 4<<10), []byte(`{"tag":"`+tag+`"}`)
	for _, content := range [][]byte{layer, config} {
		if err := r.PushBlob(ctx, repo, content); err != nil {
			return err
		}
	}
	body := Manifest{MediaType: MediaManifest, Config: new(Describe(MediaConfig, config)),
		Layers: []Descriptor{Describe(MediaLayer, layer)}}.Encode()
	return r.PutManifest(ctx, repo, tag, MediaManifest, body)
}

// PushLayers pushes an image with the uncompressed layers and returns its digest. Different labels give different images.
func PushLayers(ctx context.Context, to *Client, repo, tag, label string, tars ...[]byte) (string, error) {
	m, diffs := Manifest{MediaType: MediaManifest}, []string{}
	for _, layer := range tars {
		if err := to.PushBlob(ctx, repo, layer); err != nil {
			return "", err
		}
		m.Layers, diffs = append(m.Layers, Describe("application/vnd.oci.image.layer.v1.tar", layer)), append(diffs, DigestOf(layer))
	}
	config := AsJSON(map[string]any{
		"architecture": "amd64", "os": "linux", "config": map[string]any{"Labels": map[string]string{"label": label}},
		"rootfs": map[string]any{"type": "layers", "diff_ids": diffs},
	})
	if err := to.PushBlob(ctx, repo, []byte(config)); err != nil {
		return "", err
	}
	m.Config = new(Describe(MediaConfig, []byte(config)))
	return DigestOf(m.Encode()), to.PutManifest(ctx, repo, tag, MediaManifest, m.Encode())
}
