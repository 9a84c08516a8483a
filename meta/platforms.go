package meta

import (
	"encoding/json"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxPlatforms bounds the manifests of one index that a gate looks at.
const maxPlatforms = 256

// leaves are the manifests below one that are there and no indexes, or that one. whole is false beyond maxPlatforms.
func (r *rows) leaves(repository string, d Digest) (out []Digest, whole bool) {
	all := []Digest{d}
	for i := 0; i < len(all); i++ {
		row := r.manifest(repository, all[i])
		if row != nil && len(row.GetChildren()) == 0 {
			out = append(out, all[i])
		}
		for _, child := range row.GetChildren() {
			if len(all) > maxPlatforms {
				return out, false
			}
			if !slices.Contains(all, Digest(child)) {
				all = append(all, Digest(child))
			}
		}
	}
	return out, true
}

// nature is what a manifest is that is no index.
type nature int

const (
	// natureImage is what a node could run.
	natureImage nature = iota
	// natureStatement speaks of an image: BuildKit's attestations, cosign's signatures. It has an image's config, and only JSON for layers.
	natureStatement
	// natureArtifact is all else, such as a chart.
	natureArtifact
)

// nature goes by what a runtime goes by. An artifact type or an annotation would let a pusher hide an image from gates.
func (r *rows) nature(d Digest) nature {
	type descriptor struct{ MediaType string }
	var m struct {
		Config descriptor
		Layers []descriptor
	}
	if json.Unmarshal(lookup[metav1.ManifestBody](r, digestKey(r.key[:0], rangeManifestBody, d)).GetBody(), &m) != nil {
		return natureImage // its body is in the store: the scanner will say
	}
	switch {
	case !slices.Contains(imageConfigs, m.Config.MediaType):
		return natureArtifact
	case len(m.Layers) > 0 && !slices.ContainsFunc(m.Layers, func(l descriptor) bool { return !isStatement(l.MediaType) }):
		return natureStatement
	}
	return natureImage
}

// imageConfigs are the media types of what runtimes take for an image's config; the last is of early Docker.
var imageConfigs = []string{"application/vnd.oci.image.config.v1+json", "application/vnd.docker.container.image.v1+json", "application/octet-stream"}

func isStatement(mediaType string) bool {
	return strings.HasSuffix(mediaType, "+json") && !strings.Contains(mediaType, ".image.")
}

// Platforms answers what is to be scanned of a manifest: itself, or the images of an index that are there. Attestations,
// signatures and charts are none.
func (v *View) Platforms(repository string, d Digest) ([]Digest, error) {
	all, _ := v.leaves(repository, d)
	return slices.DeleteFunc(all, func(leaf Digest) bool { return v.nature(leaf) != natureImage }), v.err
}
