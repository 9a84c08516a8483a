package meta

import (
	"encoding/json"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxPlatforms bounds the manifests of one index that a gate looks at.
const maxPlatforms = 256

// leaves are the manifests below one that are there and no indexes, or that one. all has the indexes too, and is cut
// above maxPlatforms.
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

// nature is what a manifest is.
type nature int

const (
	// natureImage is what a node could run.
	natureImage nature = iota
	// natureUnclear is what runtimes read in different ways; an index may be so too.
	natureUnclear
	// natureStatement speaks of an image: BuildKit's attestations, cosign's signatures. It has an image's config, and only JSON for layers.
	natureStatement
	// natureArtifact is all else, such as a chart or an index.
	natureArtifact
)

func (n nature) runs() bool { return n == natureImage || n == natureUnclear }

// nature goes by what a runtime goes by. An artifact type or an annotation would let a pusher hide an image from gates. A body
// that lies in the store passes for an image: the scanner will say.
func (r *rows) nature(d Digest) nature {
	type outlined struct{ MediaType string }
	var m struct {
		Config *outlined
		Layers []outlined
	}
	body := r.body(d)
	switch {
	case ambiguous(body):
		return natureUnclear
	case json.Unmarshal(body, &m) != nil:
		return natureImage
	case m.Config == nil, !slices.Contains(imageConfigs, m.Config.MediaType):
		return natureArtifact
	case len(m.Layers) > 0 && !slices.ContainsFunc(m.Layers, func(l outlined) bool { return !isStatement(l.MediaType) }):
		return natureStatement
	}
	return natureImage
}

// body is empty for a manifest that lies in the store.
func (r *rows) body(d Digest) []byte {
	return lookup[metav1.ManifestBody](r, digestKey(r.key[:0], rangeManifestBody, d)).GetBody()
}

// ambiguous says whether a manifest or a descriptor of it spells a key that matters with other capitals. Clients in Go take
// "Layers" for "layers"; others do not, nor does ParseManifest.
func ambiguous(body []byte) bool {
	var top map[string]any
	_ = json.Unmarshal(body, &top) // of one in the store nothing is known
	all := []any{top, top["config"]}
	for _, list := range []string{"layers", "manifests"} {
		descriptors, _ := top[list].([]any)
		all = append(all, descriptors...)
	}
	for _, each := range all {
		fields, _ := each.(map[string]any)
		for key := range fields {
			if slices.ContainsFunc(keysThatMatter, func(k string) bool { return k != key && strings.EqualFold(k, key) }) {
				return true
			}
		}
	}
	return false
}

var keysThatMatter = []string{"config", "layers", "manifests", "mediaType", "digest"}

// imageConfigs are the media types of what runtimes take for an image's config. Early registries wrote the odd ones, so Docker
// runs those too.
var imageConfigs = []string{
	"application/vnd.oci.image.config.v1+json", "application/vnd.docker.container.image.v1+json",
	"application/octet-stream", "application/json", "text/html", mediaTypeSchema1, mediaTypeSchema1Signed, "",
}

func isStatement(mediaType string) bool {
	return strings.HasSuffix(mediaType, "+json") && !strings.Contains(mediaType, ".image.")
}

// Platforms answers what is to be scanned of a manifest: itself, or the images of an index that are there. Attestations,
// signatures and charts are none.
func (v *View) Platforms(repository string, d Digest) ([]Digest, error) {
	all, _ := v.leaves(repository, d)
	return slices.DeleteFunc(all, func(leaf Digest) bool { return !v.nature(leaf).runs() }), v.err
}
