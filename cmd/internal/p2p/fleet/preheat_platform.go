package fleet

import (
	"context"
	"fmt"
	"slices"
	"strings"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxIndexDepth limits the nesting of indexes.
const maxIndexDepth = 4

// layersOf returns the layers that a host of a platform pulls. If the image lacks the platform, it returns a problem instead. An
// image without an index applies to every platform.
func (p *preheat) layersOf(ctx context.Context, image oci.Image, platform string) (_ []oci.Layer, problem string, err error) {
	wanted, _ := parsePlatform(platform)
	for range maxIndexDepth {
		if !image.IsIndex {
			return image.Layers, "", nil
		}
		i := slices.IndexFunc(image.Manifests, func(d ocispec.Descriptor) bool {
			return d.Platform != nil && normalizePlatform(*d.Platform) == wanted
		})
		if i < 0 { // containerd also accepts an entry without a platform
			i = slices.IndexFunc(image.Manifests, func(d ocispec.Descriptor) bool { return d.Platform == nil })
		}
		if i < 0 {
			break
		}
		image, err = p.cfg.Pull(ctx, p.caller, p.req.GetRepository(), image.Manifests[i].Digest.String())
		if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN { // a sparse index; the other platforms can be complete
			return nil, cleanText(fmt.Sprintf("platform %s: %v", platform, err), maxTextBytes), nil
		}
		if err != nil {
			return nil, "", fmt.Errorf("platform %s: %w", platform, err)
		}
	}
	var others []string
	for _, d := range image.Manifests {
		if d.Platform != nil && d.Platform.OS != "unknown" { // attestations have the platform unknown/unknown
			others = append(others, normalizePlatform(*d.Platform))
		}
	}
	return nil, cleanText(fmt.Sprintf("the image has no platform %s; it has %s", platform, strings.Join(others, ", ")), maxTextBytes), nil
}

// parsePlatform returns the normalized form of OS/ARCHITECTURE[/VARIANT].
func parsePlatform(text string) (normalized string, ok bool) {
	parts := strings.Split(text, "/")
	if len(parts) < 2 || len(parts) > 3 || slices.Contains(parts, "") || text != cleanText(text, maxWordBytes) {
		return "", false
	}
	return normalizePlatform(ocispec.Platform{OS: parts[0], Architecture: parts[1], Variant: strings.Join(parts[2:], "")}), true
}

// normalizePlatform returns the name of a platform, with Go's name of the architecture and without its default variant.
func normalizePlatform(p ocispec.Platform) string {
	architecture, variant := strings.ToLower(p.Architecture), strings.ToLower(p.Variant)
	switch architecture {
	case "x86_64", "x86-64":
		architecture = "amd64"
	case "aarch64":
		architecture = "arm64"
	}
	name := strings.ToLower(p.OS) + "/" + architecture
	switch architecture + "/" + variant {
	case architecture + "/", "amd64/v1", "arm64/v8", "arm/v7":
		return name
	}
	return name + "/" + variant
}
