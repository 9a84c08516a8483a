package meta

import (
	"encoding/json"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxPlatforms limits the manifests of one index that an admission rule checks.
const maxPlatforms = 256

// leaves returns the existing manifests without children that d contains, or d itself if it has no children. all also
// includes the indexes and absent children, and is truncated once it exceeds maxPlatforms.
func (r *rows) leaves(repository string, d Digest) (out, all []Digest) {
	all = []Digest{d}
	for i := 0; i < len(all); i++ {
		row := r.manifest(repository, all[i])
		if row != nil && len(row.GetChildren()) == 0 {
			out = append(out, all[i])
		}
		for _, child := range row.GetChildren() {
			if len(all) > maxPlatforms {
				return out, all
			}
			if !slices.Contains(all, Digest(child)) {
				all = append(all, Digest(child))
			}
		}
	}
	return out, all
}

// nature classifies a manifest by whether a container runtime can run it.
type nature metav1.ManifestNature

const (
	// natureUnknown is the nature of a large manifest that was imported in place, or pushed before version 10.
	natureUnknown = nature(metav1.ManifestNature_MANIFEST_NATURE_UNSPECIFIED)
	// natureImage is an image that a runtime can run.
	natureImage = nature(metav1.ManifestNature_MANIFEST_NATURE_IMAGE)
	// natureAmbiguous is an image or index that clients parse in different ways.
	natureAmbiguous = nature(metav1.ManifestNature_MANIFEST_NATURE_AMBIGUOUS)
	// natureStatement is a BuildKit attestation or a cosign signature. It has an image's config, and only JSON layers.
	natureStatement = nature(metav1.ManifestNature_MANIFEST_NATURE_STATEMENT)
	// natureArtifact is anything else, such as a chart or an index.
	natureArtifact = nature(metav1.ManifestNature_MANIFEST_NATURE_ARTIFACT)
)

// runnable reports whether a runtime might run the manifest, so that it needs a scan.
func (n nature) runnable() bool { return n != natureStatement && n != natureArtifact }

// outline holds the fields by which a runtime decides whether it can run a manifest.
type outline struct {
	Config *struct{ MediaType string }
	Layers []outlinedLayer
}

type outlinedLayer struct{ MediaType string }

// natureOf classifies a manifest body as a runtime would. It ignores the artifact type and annotations, with which a pusher could
// hide an image from policies.
func natureOf(body []byte) nature { return classify(body, isStatement) }

// classify is natureOf with a test for the media types of layers that no runtime unpacks.
func classify(body []byte, isStatement func(mediaType string) bool) nature {
	var m outline
	switch {
	case len(body) == 0:
		return natureUnknown
	case hasAmbiguousKeys(body):
		return natureAmbiguous
	case json.Unmarshal(body, &m) != nil:
		return natureImage
	case m.Config == nil, !slices.Contains(imageConfigs, m.Config.MediaType):
		return natureArtifact
	case len(m.Layers) > 0 && !slices.ContainsFunc(m.Layers, func(l outlinedLayer) bool { return !isStatement(l.MediaType) }):
		return natureStatement
	}
	return natureImage
}

// NatureOf returns the value of PutManifest.nature for a large manifest. It is unspecified until the cluster has version 10.
func (v *View) NatureOf(body []byte) metav1.ManifestNature {
	if v.system.GetVersion() < version10 {
		return metav1.ManifestNature_MANIFEST_NATURE_UNSPECIFIED
	}
	return metav1.ManifestNature(natureOf(body))
}

// nature classifies a manifest whose body is in the metadata store.
func (r *rows) nature(d Digest) nature { return natureOf(r.body(d)) }

// natureIn also classifies a large manifest, by the value recorded when it was pushed to the repository.
func (r *rows) natureIn(repository string, d Digest) nature {
	if n := r.nature(d); n != natureUnknown {
		return n
	}
	return nature(r.manifest(repository, d).GetNature())
}

// body returns the body of a manifest. It is empty if the body is stored as a blob.
func (r *rows) body(d Digest) []byte {
	return lookup[metav1.ManifestBody](r, digestKey(r.key[:0], rangeManifestBody, d)).GetBody()
}

// hasAmbiguousKeys reports whether a manifest or one of its descriptors spells a significant key with different
// capitalization. Go clients read "Layers" as "layers"; other clients and ParseManifest do not.
func hasAmbiguousKeys(body []byte) bool {
	// Other values stay encoded, because nested maps take up to 70 times their size.
	var top jsonObject
	_ = json.Unmarshal(body, &top) // a value of another type, here and below, has no keys to check
	all := []json.RawMessage{top["config"]}
	for _, list := range []string{"layers", "manifests"} {
		var descriptors []json.RawMessage
		_ = json.Unmarshal(top[list], &descriptors)
		all = append(all, descriptors...)
	}
	return top.hasAmbiguousKey() || slices.ContainsFunc(all, func(descriptor json.RawMessage) bool {
		var fields jsonObject
		_ = json.Unmarshal(descriptor, &fields)
		return fields.hasAmbiguousKey()
	})
}

func (o jsonObject) hasAmbiguousKey() bool {
	for key := range o {
		if slices.ContainsFunc(significantKeys, func(k string) bool { return k != key && strings.EqualFold(k, key) }) {
			return true
		}
	}
	return false
}

var significantKeys = []string{"config", "layers", "manifests", "mediaType", "digest"}

// imageConfigs are the media types that runtimes accept for an image's config. Early registries wrote the unusual ones,
// so Docker accepts those too.
var imageConfigs = []string{
	"application/vnd.oci.image.config.v1+json", "application/vnd.docker.container.image.v1+json",
	"application/octet-stream", "application/json", "text/html", mediaTypeSchema1, mediaTypeSchema1Signed, "",
}

// isStatement reports whether a layer is a JSON document that no runtime unpacks. Docker ignores case, and unpacks every
// layer with its own prefix or that of OCI images, whatever the suffix (checkSupportedMediaType in moby).
func isStatement(mediaType string) bool {
	lower := strings.ToLower(mediaType)
	return isJSONLayer(mediaType) && !strings.Contains(lower, ".image.") && !strings.HasPrefix(lower, "application/vnd.docker.")
}

// isJSONLayer is the test that tag moves use in place of isStatement before version 10.
func isJSONLayer(mediaType string) bool {
	return strings.HasSuffix(mediaType, "+json") && !strings.Contains(mediaType, ".image.")
}

// Platforms returns the manifests to scan for d: d itself, or the existing images of an index. It omits attestations,
// signatures and charts.
func (v *View) Platforms(repository string, d Digest) ([]Digest, error) {
	all, _ := v.leaves(repository, d)
	return slices.DeleteFunc(all, func(leaf Digest) bool { return !v.natureIn(repository, leaf).runnable() }), v.err
}
