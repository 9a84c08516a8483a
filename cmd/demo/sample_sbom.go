package demo

import (
	"context"
	"fmt"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// sampleSBOM lists packages that the sample images do not really contain. Its argument is the version of Log4j.
const sampleSBOM = `{"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1, "components": [
  {"type": "library", "group": "org.apache.logging.log4j", "name": "log4j-core", "version": "%[1]s",
   "purl": "pkg:maven/org.apache.logging.log4j/log4j-core@%[1]s", "licenses": [{"expression": "Apache-2.0"}]},
  {"type": "library", "name": "axios", "version": "1.6.0", "purl": "pkg:npm/axios@1.6.0", "licenses": [{"expression": "MIT"}]},
  {"type": "library", "name": "coreutils", "version": "9.1-1", "purl": "pkg:deb/debian/coreutils@9.1-1",
   "licenses": [{"expression": "GPL-3.0-or-later"}]}
]}
`

// pushSBOM attaches an SBOM to an image in cosign's tag format.
func (s *sample) pushSBOM(ctx context.Context, c *Client, name string, image digest.Digest, log4jVersion string) {
	document := s.pushBlob(ctx, c, name, "application/vnd.cyclonedx+json", fmt.Appendf(nil, sampleSBOM, log4jVersion))
	config := s.pushBlob(ctx, c, name, ocispec.MediaTypeImageConfig, encode(s, ocispec.Image{RootFS: ocispec.RootFS{
		Type:    "layers",
		DiffIDs: []digest.Digest{document.Digest},
	}}))
	s.pushArtifact(ctx, c, name, config, []ocispec.Descriptor{document}, strings.Replace(image.String(), ":", "-", 1)+".sbom")
}
