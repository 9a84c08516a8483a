package producttest

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
)

const (
	manifestType = "application/vnd.oci.image.manifest.v1+json"
	indexType    = "application/vnd.oci.image.index.v1+json"
)

// artifact is the content of one of model.Images. Its first blob is its configuration.
type artifact struct {
	mediaType string
	body      []byte
	blobs     [][]byte
}

var artifacts sync.Map // by name

func artifactOf(name string) *artifact {
	stored, ok := artifacts.Load(name)
	if !ok {
		stored, _ = artifacts.LoadOrStore(name, buildImage(name, model.Images[name], artifactOf))
	}
	return stored.(*artifact)
}

// buildImage builds an artifact. find returns its platforms and its subject.
func buildImage(name string, image model.Image, find func(string) *artifact) *artifact {
	describe := func(mediaType string, content []byte, more string) string {
		return fmt.Sprintf(`{"mediaType":%q,"digest":%q,"size":%d%s}`, mediaType, blobDigest(content), len(content), more)
	}
	if image.Key != "" {
		return buildSignature(image.Key, find(image.Subject))
	}
	var parts []string
	for i, child := range image.Children {
		platform := fmt.Sprintf(`,"platform":{"os":"linux","architecture":%q}`, []string{"amd64", "arm64"}[i])
		parts = append(parts, describe(manifestType, find(child).body, platform))
	}
	if len(parts) > 0 {
		body := fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"manifests":[%s]}`, indexType, strings.Join(parts, ","))
		return &artifact{mediaType: indexType, body: body}
	}
	blobs := [][]byte{fmt.Appendf(nil, `{"os":"linux","architecture":"amd64","author":%q}`, name)}
	configType, layerType, subject := "application/vnd.oci.image.config.v1+json", "application/vnd.oci.image.layer.v1.tar", ""
	if image.Subject != "" {
		of := find(image.Subject)
		configType, layerType, subject = "application/spdx+json", "application/spdx+json", `,"subject":`+describe(of.mediaType, of.body, "")
	}
	for _, layer := range image.Layers {
		blobs = append(blobs, layerOf(layer))
		parts = append(parts, describe(layerType, layerOf(layer), ""))
	}
	body := fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"config":%s,"layers":[%s]%s}`,
		manifestType, describe(configType, blobs[0], ""), strings.Join(parts, ","), subject)
	return &artifact{mediaType: manifestType, body: body, blobs: blobs}
}

// layerNameWidth is the length of the padded name that a layer repeats.
const layerNameWidth = 8

func layerOf(name string) []byte {
	if name == "sbom" {
		return fmt.Appendf(nil, "%-*s", model.LayerSize, sbomDocument)
	}
	return bytes.Repeat(fmt.Appendf(nil, "%*s", layerNameWidth, name), model.LayerSize/layerNameWidth)
}

func blobDigest(content []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(content)) }

// digestOf returns the digest of an image, or "" for no image.
func digestOf(name string) string {
	if name == "" {
		return ""
	}
	return blobDigest(artifactOf(name).body)
}

// nameOf returns the name of an image, or the digest itself if no image has it.
func nameOf(digest string) string {
	for name := range model.Images {
		if digestOf(name) == digest {
			return name
		}
	}
	return digest
}
