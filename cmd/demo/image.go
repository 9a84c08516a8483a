package demo

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"runtime"
	"time"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Image is a small generated image: one layer, its configuration and its manifest.
type Image struct {
	Layer, config, manifest []byte
}

// layerRandomBytes is the amount of random data in a layer, which makes each layer unique.
const layerRandomBytes = 1 << 20

// NewImage returns an image whose layer contains the greeting and random data.
func NewImage(greeting string) (*Image, error) {
	layer, diff, err := newLayer(greeting)
	if err != nil {
		return nil, fmt.Errorf("make layer: %w", err)
	}
	now := time.Now().UTC()
	config, err := json.Marshal(ocispec.Image{
		Created:  &now,
		Platform: ocispec.Platform{Architecture: runtime.GOARCH, OS: "linux"},
		RootFS:   ocispec.RootFS{Type: "layers", DiffIDs: []digest.Digest{diff}},
	})
	if err != nil {
		return nil, fmt.Errorf("make config: %w", err)
	}
	manifest, err := json.Marshal(ocispec.Manifest{
		Versioned: specs.Versioned{SchemaVersion: 2},
		MediaType: ocispec.MediaTypeImageManifest,
		Config:    newDescriptor(ocispec.MediaTypeImageConfig, config),
		Layers:    []ocispec.Descriptor{newDescriptor(ocispec.MediaTypeImageLayerGzip, layer)},
	})
	if err != nil {
		return nil, fmt.Errorf("make manifest: %w", err)
	}
	return &Image{layer, config, manifest}, nil
}

func newDescriptor(mediaType string, body []byte) ocispec.Descriptor {
	return ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(body), Size: int64(len(body))}
}

// newLayer returns a compressed tar archive and the digest of the uncompressed archive.
func newLayer(greeting string) ([]byte, digest.Digest, error) {
	noise := make([]byte, layerRandomBytes)
	if _, err := rand.Read(noise); err != nil {
		return nil, "", err
	}
	var packed bytes.Buffer
	sum := digest.Canonical.Digester()
	zw, err := gzip.NewWriterLevel(&packed, gzip.NoCompression) // random bytes do not compress
	if err != nil {
		return nil, "", err
	}
	tw := tar.NewWriter(io.MultiWriter(zw, sum.Hash()))
	for name, body := range map[string][]byte{"hello.txt": []byte(greeting + "\n"), "noise": noise} {
		if err := tw.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(body))}); err != nil {
			return nil, "", err
		}
		if _, err := tw.Write(body); err != nil {
			return nil, "", err
		}
	}
	if err := tw.Close(); err != nil {
		return nil, "", err
	}
	if err := zw.Close(); err != nil {
		return nil, "", err
	}
	return packed.Bytes(), sum.Digest(), nil
}

func (i *Image) size() int64 { return int64(len(i.Layer) + len(i.config) + len(i.manifest)) }
