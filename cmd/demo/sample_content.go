package demo

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// pushContent pushes the images, signatures, SBOMs and chart of the sample, each with the account that would push it.
func (s *sample) pushContent(ctx context.Context, lead, developer, robot *Client, key *signer) {
	s.bases = map[string]layer{"amd64": s.newLayer("base image for amd64"), "arm64": s.newLayer("base image for arm64")}
	base := []samplePackage{coreutils}
	s.pushSBOM(ctx, lead, "platform/base", s.pushIndex(ctx, lead, "platform/base", base, "2026.1", "latest"), base)
	s.pushChart(ctx, lead, "platform/charts/service", "service", "0.3.0")
	release := func(packages []samplePackage, tags ...string) digest.Digest {
		image := s.pushIndex(ctx, robot, "shop/api", packages, tags...)
		s.pushSBOM(ctx, robot, "shop/api", image, packages)
		return image
	}
	current := []samplePackage{coreutils, newLog4j, newAxios}
	release([]samplePackage{coreutils, ncurses, oldXZ, oldLog4j, oldAxios}, "v1.0.0")
	s.pushSignature(ctx, robot, "shop/api", release([]samplePackage{coreutils, ncurses, newLog4j, oldAxios}, "v1.1.0"), key)
	s.pushSignature(ctx, robot, "shop/api", release(current, "v1.2.0", "latest"), key)
	// These images have no SBOM, to show how the package search reports that.
	s.pushSignature(ctx, robot, "shop/web", s.pushIndex(ctx, robot, "shop/web", nil, "v2.0.0", "latest"), key)
	s.pushIndex(ctx, developer, "shop/api", current, "dev-checkout")
}

// layer is a compressed layer with the digest of its uncompressed form.
type layer struct {
	content []byte
	diff    digest.Digest
}

func (s *sample) newLayer(text string) (l layer) {
	if s.err == nil {
		l.content, l.diff, s.err = newLayer(text)
	}
	return l
}

// pushBlob pushes a blob and returns its descriptor.
func (s *sample) pushBlob(ctx context.Context, c *Client, name, mediaType string, content []byte) ocispec.Descriptor {
	if s.err == nil {
		s.err = c.pushBlob(ctx, func() string { return s.url }, name, content)
	}
	return newDescriptor(mediaType, content)
}

// encode returns the JSON form of a manifest or configuration.
func encode[T ocispec.Manifest | ocispec.Index | ocispec.Image](s *sample, document T) []byte {
	content, err := json.Marshal(document)
	s.err = errors.Join(s.err, err)
	return content
}

// pushManifest pushes a manifest under each tag, or by digest if there is none. It returns its descriptor.
func (s *sample) pushManifest(ctx context.Context, c *Client, name, mediaType string, content []byte, tags ...string) ocispec.Descriptor {
	descriptor := newDescriptor(mediaType, content)
	if len(tags) == 0 {
		tags = []string{descriptor.Digest.String()}
	}
	for _, tag := range tags {
		if s.err == nil {
			_, s.err = c.do(ctx, http.MethodPut, s.url+"/v2/"+name+"/manifests/"+tag, content, mediaType, http.StatusCreated)
		}
	}
	return descriptor
}

// pushArtifact pushes an OCI manifest whose blobs have been pushed.
func (s *sample) pushArtifact(
	ctx context.Context, c *Client, name string, config ocispec.Descriptor, layers []ocispec.Descriptor, tags ...string,
) ocispec.Descriptor {
	return s.pushManifest(ctx, c, name, ocispec.MediaTypeImageManifest, s.newManifest(config, layers), tags...)
}

func (s *sample) newManifest(config ocispec.Descriptor, layers []ocispec.Descriptor) []byte {
	return encode(s, ocispec.Manifest{
		Versioned: specs.Versioned{SchemaVersion: 2},
		MediaType: ocispec.MediaTypeImageManifest,
		Config:    config,
		Layers:    layers,
	})
}

// pushIndex pushes an image for two platforms, each with its base layer and a layer of its own. It returns its digest.
// The packages determine its scan result.
func (s *sample) pushIndex(ctx context.Context, c *Client, name string, packages []samplePackage, tags ...string) digest.Digest {
	index := ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageIndex}
	for _, arch := range []string{"amd64", "arm64"} {
		base, top, now := s.bases[arch], s.newLayer(name+":"+tags[0]), time.Now().UTC()
		platform := ocispec.Platform{OS: "linux", Architecture: arch}
		config := s.pushBlob(ctx, c, name, ocispec.MediaTypeImageConfig, encode(s, ocispec.Image{
			Created: &now, Platform: platform, RootFS: ocispec.RootFS{Type: "layers", DiffIDs: []digest.Digest{base.diff, top.diff}},
			History: []ocispec.History{{CreatedBy: "ADD base.tar /"}, {CreatedBy: "COPY hello.txt noise /"}},
		}))
		manifest := s.newManifest(config, []ocispec.Descriptor{
			s.pushBlob(ctx, c, name, ocispec.MediaTypeImageLayerGzip, base.content),
			s.pushBlob(ctx, c, name, ocispec.MediaTypeImageLayerGzip, top.content),
		})
		s.writeReport(digest.FromBytes(manifest), packages)
		image := s.pushManifest(ctx, c, name, ocispec.MediaTypeImageManifest, manifest)
		image.Platform = &platform
		index.Manifests = append(index.Manifests, image)
	}
	return s.pushManifest(ctx, c, name, index.MediaType, encode(s, index), tags...).Digest
}

// pushChart pushes a Helm chart without templates (https://helm.sh/docs/topics/registries/).
func (s *sample) pushChart(ctx context.Context, c *Client, name, chart, version string) {
	// The JSON is also valid YAML.
	metadata := fmt.Appendf(nil, `{"apiVersion":"v2","name":%q,"version":%q,"description":"A sample chart"}`, chart, version)
	var packed bytes.Buffer
	zw := gzip.NewWriter(&packed)
	tw := tar.NewWriter(zw)
	headerErr := tw.WriteHeader(&tar.Header{Name: chart + "/Chart.yaml", Mode: 0o644, Size: int64(len(metadata))})
	_, writeErr := tw.Write(metadata)
	s.err = errors.Join(s.err, headerErr, writeErr, tw.Close(), zw.Close())
	s.pushArtifact(ctx, c, name, s.pushBlob(ctx, c, name, "application/vnd.cncf.helm.config.v1+json", metadata),
		[]ocispec.Descriptor{s.pushBlob(ctx, c, name, "application/vnd.cncf.helm.chart.content.v1.tar+gzip", packed.Bytes())}, version)
}

// signer is a key pair for cosign signatures. Its private key is never stored.
type signer struct {
	key       *ecdsa.PrivateKey
	publicPEM []byte
}

func newSigner() (*signer, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	return &signer{key, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})}, err
}

// pushSignature signs an image in cosign's tag format (https://github.com/sigstore/cosign/blob/main/specs/SIGNATURE_SPEC.md).
func (s *sample) pushSignature(ctx context.Context, c *Client, name string, image digest.Digest, by *signer) {
	payload := fmt.Appendf(nil, `{"critical":{"identity":{"docker-reference":%q},"image":{"docker-manifest-digest":%q},`+
		`"type":"cosign container image signature"},"optional":null}`,
		strings.TrimPrefix(s.url, "http://")+"/"+name, image)
	sum := sha256.Sum256(payload)
	signature, err := ecdsa.SignASN1(rand.Reader, by.key, sum[:])
	s.err = errors.Join(s.err, err)
	signed := s.pushBlob(ctx, c, name, "application/vnd.dev.cosign.simplesigning.v1+json", payload)
	signed.Annotations = map[string]string{"dev.cosignproject.cosign/signature": base64.StdEncoding.EncodeToString(signature)}
	config := s.pushBlob(ctx, c, name, ocispec.MediaTypeImageConfig, encode(s, ocispec.Image{RootFS: ocispec.RootFS{
		Type:    "layers",
		DiffIDs: []digest.Digest{signed.Digest},
	}}))
	s.pushArtifact(ctx, c, name, config, []ocispec.Descriptor{signed}, strings.Replace(image.String(), ":", "-", 1)+".sig")
}
