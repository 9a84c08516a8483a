package anatomy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	dockerConfig = "application/vnd.docker.container.image.v1+json"
	chartConfig  = "application/vnd.cncf.helm.config.v1+json"
)

// manifest is a parsed manifest or index of the repository.
type manifest struct {
	digest meta.Digest
	row    *metav1.Manifest
	// size caches the total size of the image if it is a platform of an index.
	size int64
	// readErr is the reason why body is empty.
	readErr error
	body    struct {
		Config                   descriptor
		Layers, Blobs, Manifests []descriptor
		// Annotations are decoded on demand, because one call may hold hundreds of manifests.
		Annotations json.RawMessage
	}
}

type descriptor struct {
	MediaType, Digest string
	Size              int64
	Annotations       knownAnnotations
	Platform          *platform
}

// knownAnnotations holds the annotations that this package interprets.
type knownAnnotations struct {
	Title     string `json:"org.opencontainers.image.title"`
	Reference string `json:"vnd.docker.reference.type"`
	Referred  string `json:"vnd.docker.reference.digest"`
	ModelFile string `json:"org.cncf.model.filepath"`
	// These hold the predicate type of an attestation, as written by BuildKit, cosign 2 and cosign 3.
	Built    string `json:"in-toto.io/predicate-type"`
	Attested string `json:"predicateType"`
	Bundled  string `json:"dev.sigstore.bundle.predicateType"`
}

// digest returns the parsed digest, or "" if it is invalid.
func (d descriptor) digest() meta.Digest {
	parsed, _ := meta.ParseDigest(d.Digest) // a lookup of the empty digest finds nothing
	return parsed
}

// size returns the declared size, clamped so that sums cannot overflow.
func (d descriptor) size() int64 { return min(max(d.Size, 0), 1<<40) }

// attestedDigest returns the digest of the platform for which this index entry is a BuildKit attestation, or "" if the
// entry is not one.
func (d descriptor) attestedDigest() string {
	if d.Annotations.Reference != "attestation-manifest" {
		return ""
	}
	return d.Annotations.Referred
}

type platform struct {
	OS, Architecture, Variant string
	OSVersion                 string `json:"os.version"`
}

func (p platform) truncated() platform {
	const limit = 64
	return platform{
		units.Shorten(p.OS, limit),
		units.Shorten(p.Architecture, limit),
		units.Shorten(p.Variant, limit),
		units.Shorten(p.OSVersion, limit),
	}
}

func (p *platform) describe(dst *adminv1.Platform) {
	if p != nil && p.OS != "" && p.OS != "unknown" {
		p := p.truncated()
		dst.Name, dst.OsVersion = strings.TrimRight(p.OS+"/"+p.Architecture+"/"+p.Variant, "/"), p.OSVersion
	}
}

// manifest reads and caches a manifest. It returns nil if the repository does not have it.
func (r *Reader) manifest(ctx context.Context, d meta.Digest) *manifest {
	if m := r.manifests[d]; m != nil || d == "" {
		return m
	}
	row, err := r.view.ManifestSummary(r.repository, d)
	if !r.found(err) {
		return nil
	}
	m := &manifest{digest: d, row: row}
	var body json.RawMessage
	switch {
	case r.bytesRead >= 2*costBudget:
		m.readErr = errors.New("the limit of manifests for one call is reached")
	case row.GetLarge():
		m.readErr = r.readBlob(ctx, d, &body)
	default:
		body, err = r.view.ManifestBody(d)
		r.found(err)
	}
	if m.readErr == nil {
		m.readErr = m.parse(body)
	}
	r.bytesRead += min(row.GetSize(), maxBlobBytes)
	r.manifests[d] = m
	return m
}

// parse decodes the manifest and rejects keys that differ from a known key only in case. A push validates "layers" and
// ignores "Layers", but Go clients treat both as the same key. Either list would be wrong for some clients, and the
// unvalidated one could reference anything.
func (m *manifest) parse(body []byte) error {
	var keys map[string]json.RawMessage
	if err := decode(body, &keys); err != nil {
		return err
	}
	for key := range keys {
		for _, known := range []string{"config", "layers", "blobs", "manifests"} {
			if key != known && strings.EqualFold(key, known) {
				return fmt.Errorf("it has the key %q, which some clients read as %q and others ignore", key, known)
			}
		}
	}
	return decode(body, &m.body)
}

// annotations decodes the annotations of a manifest into a T.
func annotations[T any](m *manifest) (all T) {
	_ = decode(m.body.Annotations, &all) // annotations are optional
	return all
}

func (m *manifest) isIndex() bool {
	return m.row.GetMediaType() == meta.MediaTypeIndex || m.row.GetMediaType() == meta.MediaTypeDockerList
}

// layers returns the layers in manifest order.
func (m *manifest) layers() []descriptor {
	if m.row.GetMediaType() == meta.MediaTypeArtifact {
		return m.body.Blobs
	}
	return m.body.Layers
}

// isEncrypted reports whether the manifest declares an encrypted layer.
func (m *manifest) isEncrypted() bool {
	return slices.ContainsFunc(m.layers(), func(l descriptor) bool { return meta.IsEncryptedLayer(l.MediaType) })
}

// kind classifies a manifest that is not an index. Signatures and attestations also have an image configuration, but all
// their layers are JSON.
func (m *manifest) kind() adminv1.ImageKind {
	layers := m.layers()
	allJSON := len(layers) > 0 && !slices.ContainsFunc(layers, func(l descriptor) bool { return !strings.HasSuffix(l.MediaType, "+json") })
	switch config := cmp.Or(m.body.Config.MediaType, m.row.GetArtifactType()); {
	case m.isModel():
		return adminv1.ImageKind_IMAGE_KIND_MODEL
	case config == chartConfig:
		return adminv1.ImageKind_IMAGE_KIND_CHART
	case (config == ocispec.MediaTypeImageConfig || config == dockerConfig) && !allJSON:
		return adminv1.ImageKind_IMAGE_KIND_IMAGE
	}
	return adminv1.ImageKind_IMAGE_KIND_OTHER
}

// artifactType returns the most specific type of a manifest that is not an image.
func (m *manifest) artifactType() string {
	t := m.row.GetArtifactType()
	genericType := t == ocispec.MediaTypeImageConfig || t == dockerConfig || t == ocispec.MediaTypeEmptyJSON
	if layers := m.layers(); len(layers) > 0 && genericType {
		return limitText(layers[0].MediaType)
	}
	return t
}

const (
	// maxText is the maximum length of a string in a response, in bytes. maxItems is the maximum length of a list.
	maxText  = 4096
	maxItems = 256
)

func limitText(s string) string { return units.Shorten(s, maxText) }

func limitList(all []string) (out []string) {
	for _, s := range all[:min(len(all), maxItems)] {
		out = append(out, limitText(s))
	}
	return out
}

func limitMap(all map[string]string) map[string]string {
	out := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(all))[:min(len(all), maxItems)] {
		out[limitText(key)] = limitText(all[key])
	}
	return out
}

func timestamp(wall int64) *timestamppb.Timestamp {
	if wall == 0 {
		return nil
	}
	return timestamppb.New(time.Unix(0, wall))
}
