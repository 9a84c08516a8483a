package metatest

import (
	"fmt"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
)

// Digest converts a digest to the binary form of package meta. The result is empty if d is invalid.
func Digest(d digest.Digest) meta.Digest {
	packed, _ := meta.ParseDigest(d.String())
	return packed
}

// Image returns the manifest of an image, given the content of its configuration and layers.
func Image(config string, layers ...string) string {
	return Artifact(ocispec.MediaTypeImageConfig, config, layers...)
}

// Artifact is like Image, with another media type for the configuration.
func Artifact(configType, config string, layers ...string) string {
	return fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,"config":%s,"layers":[%s]}`,
		meta.MediaTypeImage, descriptors(configType, config), descriptors(ocispec.MediaTypeImageLayerGzip, layers...))
}

// Index returns an index of image manifests.
func Index(manifests ...string) string {
	return fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,"manifests":[%s]}`,
		meta.MediaTypeIndex, descriptors(meta.MediaTypeImage, manifests...))
}

// descriptors returns a JSON descriptor for each content, separated by commas.
func descriptors(mediaType string, contents ...string) string {
	var all []string
	for _, content := range contents {
		all = append(all, fmt.Sprintf(`{"mediaType":%q,"digest":%q,"size":%d}`, mediaType, digest.FromString(content), len(content)))
	}
	return strings.Join(all, ",")
}
