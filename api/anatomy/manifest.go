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

// manifest is one that the repository has, of any kind.
type manifest struct {
	digest meta.Digest
	row    *metav1.Manifest
	// size is that of a platform, once it was asked for.
	size int64
	// unread says why body is empty.
	unread error
	body   struct {
		Config                   descriptor
		Layers, Blobs, Manifests []descriptor
		// Annotations are decoded where they are needed: a call keeps hundreds of manifests.
		Annotations json.RawMessage
	}
}

type descriptor struct {
	MediaType, Digest string
	Size              int64
	Annotations       notes
	Platform          *platform
}

// notes are the annotations that mean something here.
type notes struct {
	Title     string `json:"org.opencontainers.image.title"`
	Reference string `json:"vnd.docker.reference.type"`
	Referred  string `json:"vnd.docker.reference.digest"`
	// These say what an attestation holds: BuildKit's, cosign 2's and cosign 3's.
	Built    string `json:"in-toto.io/predicate-type"`
	Attested string `json:"predicateType"`
	Bundled  string `json:"dev.sigstore.bundle.predicateType"`
}

// digest is empty for what is none.
func (d descriptor) digest() meta.Digest {
	parsed, _ := meta.ParseDigest(d.Digest) // no row has the empty one
	return parsed
}

// size is bounded, so that no sum overflows.
func (d descriptor) size() int64 { return min(max(d.Size, 0), 1<<40) }

// attests answers the platform that an entry of an index is BuildKit's attestation of; else it is empty.
func (d descriptor) attests() string {
	if d.Annotations.Reference != "attestation-manifest" {
		return ""
	}
	return d.Annotations.Referred
}

type platform struct {
	OS, Architecture, Variant string
	OSVersion                 string `json:"os.version"`
}

func (p platform) short() platform {
	const most = 64
	return platform{units.Shorten(p.OS, most), units.Shorten(p.Architecture, most), units.Shorten(p.Variant, most), units.Shorten(p.OSVersion, most)}
}

func (p *platform) describe(into *adminv1.Platform) {
	if p != nil && p.OS != "" && p.OS != "unknown" {
		p := p.short()
		into.Name, into.OsVersion = strings.TrimRight(p.OS+"/"+p.Architecture+"/"+p.Variant, "/"), p.OSVersion
	}
}

// manifest is nil for one that the repository does not have.
func (r *Reader) manifest(ctx context.Context, d meta.Digest) *manifest {
	if m := r.seen[d]; m != nil || d == "" {
		return m
	}
	row, err := r.v.Manifest(r.repository, d)
	if !r.ok(err) {
		return nil
	}
	m := &manifest{digest: d, row: row}
	var body json.RawMessage
	switch {
	case r.read >= 2*enough:
		m.unread = errors.New("the limit of manifests for one call is reached")
	case row.GetLarge():
		m.unread = r.stored(ctx, d, &body)
	default:
		body, err = r.v.ManifestBody(d)
		r.ok(err)
	}
	if m.unread == nil {
		m.unread = m.parse(body)
	}
	r.read += min(row.GetSize(), maxStored)
	r.seen[d] = m
	return m
}

// parse refuses a key with other capitals. A push checks "layers" and passes over "Layers", which clients in Go take for the same:
// either list would be wrong for somebody, and the second may hold anything.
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

// annotations decodes those of a manifest.
func annotations[T any](m *manifest) (all T) {
	_ = decode(m.body.Annotations, &all) // it may have none
	return all
}

func (m *manifest) isIndex() bool {
	return m.row.GetMediaType() == meta.MediaTypeIndex || m.row.GetMediaType() == meta.MediaTypeDockerList
}

// layers are in their order.
func (m *manifest) layers() []descriptor {
	if m.row.GetMediaType() == meta.MediaTypeArtifact {
		return m.body.Blobs
	}
	return m.body.Layers
}

// kind is that of a manifest that is no index. Signatures and attestations have an image's configuration, and JSON for layers.
func (m *manifest) kind() adminv1.ImageKind {
	layers := m.layers()
	statement := len(layers) > 0 && !slices.ContainsFunc(layers, func(l descriptor) bool { return !strings.HasSuffix(l.MediaType, "+json") })
	switch config := cmp.Or(m.body.Config.MediaType, m.row.GetArtifactType()); {
	case config == chartConfig:
		return adminv1.ImageKind_IMAGE_KIND_CHART
	case (config == ocispec.MediaTypeImageConfig || config == dockerConfig) && !statement:
		return adminv1.ImageKind_IMAGE_KIND_IMAGE
	}
	return adminv1.ImageKind_IMAGE_KIND_OTHER
}

// artifactType is what says most about a manifest that is no image.
func (m *manifest) artifactType() string {
	t := m.row.GetArtifactType()
	if layers := m.layers(); len(layers) > 0 && (t == ocispec.MediaTypeImageConfig || t == dockerConfig || t == ocispec.MediaTypeEmptyJSON) {
		return text(layers[0].MediaType)
	}
	return t
}

const (
	// maxText bounds a text of an answer, in bytes, and maxItems a list.
	maxText  = 4096
	maxItems = 256
)

func text(s string) string { return units.Shorten(s, maxText) }

func texts(all []string) (out []string) {
	for _, s := range all[:min(len(all), maxItems)] {
		out = append(out, text(s))
	}
	return out
}

func pairs(all map[string]string) map[string]string {
	out := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(all))[:min(len(all), maxItems)] {
		out[text(key)] = text(all[key])
	}
	return out
}

func when(wall int64) *timestamppb.Timestamp {
	if wall == 0 {
		return nil
	}
	return timestamppb.New(time.Unix(0, wall))
}
