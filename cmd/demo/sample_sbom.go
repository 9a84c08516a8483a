package demo

import (
	"context"
	"fmt"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// samplePackage is a package that a sample image is said to contain. The images contain no software.
type samplePackage struct {
	// namespace is the part of the package URL before the name.
	namespace, name, version, license string
}

var (
	coreutils = samplePackage{"deb/debian", "coreutils", "9.1-1", "GPL-3.0-or-later"}
	ncurses   = samplePackage{"deb/debian", "ncurses-base", "6.4-4", "X11"}
	oldXZ     = samplePackage{"deb/debian", "xz-utils", "5.6.0-0.2", "0BSD"}
	oldLog4j  = samplePackage{"maven", "org.apache.logging.log4j:log4j-core", "2.14.1", "Apache-2.0"}
	newLog4j  = samplePackage{"maven", "org.apache.logging.log4j:log4j-core", "2.24.3", "Apache-2.0"}
	oldAxios  = samplePackage{"npm", "axios", "1.6.0", "MIT"}
	newAxios  = samplePackage{"npm", "axios", "1.7.4", "MIT"}
)

// sampleSBOM is a CycloneDX document. Its first component labels the package list wherever that is shown.
const (
	sampleSBOM = `{"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1, "components": [
  {"type": "library", "name": "a-sample-list-not-real-contents", "version": "1"}%s
]}
`
	sampleComponent = `,
  {"type": "library", "name": %q, "version": %q, "purl": %q, "licenses": [{"expression": %q}]}`
)

// pushSBOM attaches an SBOM to an image in cosign's tag format.
func (s *sample) pushSBOM(ctx context.Context, c *Client, name string, image digest.Digest, packages []samplePackage) {
	var components []byte
	for _, p := range packages {
		purl := "pkg:" + p.namespace + "/" + strings.ReplaceAll(p.name, ":", "/") + "@" + p.version
		components = fmt.Appendf(components, sampleComponent, p.name, p.version, purl, p.license)
	}
	document := s.pushBlob(ctx, c, name, "application/vnd.cyclonedx+json", fmt.Appendf(nil, sampleSBOM, components))
	config := s.pushBlob(ctx, c, name, ocispec.MediaTypeImageConfig, encode(s, ocispec.Image{RootFS: ocispec.RootFS{
		Type:    "layers",
		DiffIDs: []digest.Digest{document.Digest},
	}}))
	s.pushArtifact(ctx, c, name, config, []ocispec.Descriptor{document}, strings.Replace(image.String(), ":", "-", 1)+".sbom")
}
