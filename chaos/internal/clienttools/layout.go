package clienttools

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Layout is an OCI image layout in a directory, which skopeo, crane and podman can all read.
type Layout struct {
	T   testing.TB
	Dir string
}

// NewLayout returns an empty layout that is removed when the test ends.
func NewLayout(t testing.TB) *Layout {
	t.Helper()
	// t.TempDir is unsuitable: podman derives an image name from the directory, and image names must be lowercase.
	dir, err := os.MkdirTemp("", "pontoon-layout-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	l := &Layout{T: t, Dir: dir}
	if err := os.MkdirAll(filepath.Join(l.Dir, "blobs", "sha256"), 0o755); err != nil {
		t.Fatal(err)
	}
	l.writeFile("oci-layout", []byte(`{"imageLayoutVersion":"1.0.0"}`))
	return l
}

// Remove deletes the layout before the test ends, to free space.
func (l *Layout) Remove() {
	if err := os.RemoveAll(l.Dir); err != nil {
		l.T.Errorf("remove a layout: %v", err)
	}
}

// writeFile writes a file into the layout.
func (l *Layout) writeFile(name string, content []byte) {
	l.T.Helper()
	if err := os.WriteFile(filepath.Join(l.Dir, name), content, 0o644); err != nil {
		l.T.Fatal(err)
	}
}

// Put stores a blob and returns its descriptor.
func (l *Layout) Put(mediaType string, content []byte) harness.Descriptor {
	l.T.Helper()
	d := harness.Describe(mediaType, content)
	l.writeFile(BlobFile(d.Digest), content)
	return d
}

// SetRoot makes a manifest the only entry of the layout's index, with the tag v1.
func (l *Layout) SetRoot(d harness.Descriptor) {
	d.Annotations = map[string]string{"org.opencontainers.image.ref.name": "v1"}
	l.writeFile("index.json", harness.Manifest{MediaType: harness.MediaIndex, Manifests: []harness.Descriptor{d}}.Encode())
}

// PutImage stores a config and a manifest for the layers, whose uncompressed digests are diffs.
func (l *Layout) PutImage(arch string, layers []harness.Descriptor, diffs []string) harness.Descriptor {
	l.T.Helper()
	config, err := json.Marshal(map[string]any{
		"architecture": arch, "os": "linux", "created": "2026-01-01T00:00:00Z",
		"config": map[string]any{"Cmd": []string{"/bin/sh"}},
		"rootfs": map[string]any{"type": "layers", "diff_ids": diffs},
	})
	if err != nil {
		l.T.Fatal(err)
	}
	described := l.Put(harness.MediaConfig, config)
	d := l.Put(harness.MediaManifest, harness.Manifest{MediaType: harness.MediaManifest, Config: &described, Layers: layers}.Encode())
	d.Platform = map[string]string{"architecture": arch, "os": "linux"}
	return d
}

// BlobFile returns the path of a blob within a layout.
func BlobFile(digest string) string {
	return filepath.Join("blobs", strings.Replace(digest, ":", string(filepath.Separator), 1))
}

// Contents verifies everything that the layout references and returns the sizes by digest.
func (l *Layout) Contents() (map[string]int64, error) {
	index, err := os.ReadFile(filepath.Join(l.Dir, "index.json"))
	if err != nil {
		return nil, fmt.Errorf("read layout: %w", err)
	}
	found := map[string]int64{}
	return found, l.verifyManifest(index, found)
}

func (l *Layout) verifyManifest(body []byte, found map[string]int64) error {
	var m harness.Manifest
	if err := json.Unmarshal(body, &m); err != nil {
		return fmt.Errorf("decode manifest: %w", err)
	}
	for _, d := range m.Manifests {
		content, err := os.ReadFile(filepath.Join(l.Dir, BlobFile(d.Digest)))
		if err != nil {
			return fmt.Errorf("read manifest: %w", err)
		}
		if got := harness.DigestOf(content); got != d.Digest {
			return fmt.Errorf("manifest %s has digest %s", d.Digest, got)
		}
		found[d.Digest] = int64(len(content))
		if err := l.verifyManifest(content, found); err != nil {
			return err
		}
	}
	blobs := m.Layers
	if m.Config != nil {
		blobs = append([]harness.Descriptor{*m.Config}, blobs...)
	}
	for _, d := range blobs {
		file, err := os.Open(filepath.Join(l.Dir, BlobFile(d.Digest)))
		if err != nil {
			return fmt.Errorf("open blob: %w", err)
		}
		sum := sha256.New()
		size, err := io.Copy(sum, file)
		file.Close()
		if err != nil {
			return fmt.Errorf("read blob: %w", err)
		}
		if got := "sha256:" + hex.EncodeToString(sum.Sum(nil)); got != d.Digest || size != d.Size {
			return fmt.Errorf("blob %s (%d bytes) has digest %s and %d bytes", d.Digest, d.Size, got, size)
		}
		found[d.Digest] = size
	}
	return nil
}

// Root returns the only manifest in the layout's index.
func (l *Layout) Root() (harness.Descriptor, error) {
	var m harness.Manifest
	body, err := os.ReadFile(filepath.Join(l.Dir, "index.json"))
	if err != nil {
		return harness.Descriptor{}, err
	}
	if err := json.Unmarshal(body, &m); err != nil {
		return harness.Descriptor{}, fmt.Errorf("decode layout: %w", err)
	}
	if len(m.Manifests) != 1 {
		return harness.Descriptor{}, fmt.Errorf("layout names %d manifests, want one", len(m.Manifests))
	}
	return m.Manifests[0], nil
}

// RandomImage returns an image with incompressible layers that are derived from name.
func RandomImage(t testing.TB, name string, layers int, size int64) *Layout {
	t.Helper()
	l := NewLayout(t)
	var descriptors []harness.Descriptor
	var diffs []string
	for i := range layers {
		file := fmt.Sprintf("layer%d", i)
		layer := harness.TarOf(t, file, harness.RandomBytes(name+file, size))
		descriptors, diffs = append(descriptors, l.Put(harness.MediaLayer, layer)), append(diffs, harness.DigestOf(layer))
	}
	l.SetRoot(l.PutImage("amd64", descriptors, diffs))
	return l
}

// TwoPlatformImage returns an index of two images that share no layer, and the descriptor of the amd64 image.
func TwoPlatformImage(t testing.TB, name string, layers int, size int64) (l *Layout, one harness.Descriptor) {
	l = NewLayout(t)
	var images []harness.Descriptor
	for _, arch := range []string{"amd64", "arm64"} {
		var described []harness.Descriptor
		var diffs []string
		for i := range layers {
			layer := harness.TarOf(t, "file", harness.RandomBytes(fmt.Sprint(name, arch, i), size))
			described, diffs = append(described, l.Put(harness.MediaLayer, layer)), append(diffs, harness.DigestOf(layer))
		}
		images = append(images, l.PutImage(arch, described, diffs))
	}
	l.SetRoot(l.Put(harness.MediaIndex, harness.Manifest{MediaType: harness.MediaIndex, Manifests: images}.Encode()))
	return l, images[0]
}

// DebianRootFS returns the path of a tar archive of a minimal Debian, built by mmdebstrap with the options. It is cached
// under the name across test runs.
func DebianRootFS(t testing.TB, name string, options ...string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	file := filepath.Join(cache, "pontoon-chaos", "debian-bookworm-"+name+".tar")
	if _, err := os.Stat(file); err == nil {
		return file
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
	defer cancel()
	partial := file + fmt.Sprintf(".%d", os.Getpid())
	defer os.Remove(partial)
	cmd := exec.CommandContext(ctx, harness.RequireProgram(t, "mmdebstrap"), append(options, "--variant=minbase", "--quiet", "--format=tar", "bookworm", partial)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("make a Debian root filesystem: %v\n%s", err, out)
	}
	if err := os.Rename(partial, file); err != nil {
		t.Fatal(err)
	}
	return file
}
