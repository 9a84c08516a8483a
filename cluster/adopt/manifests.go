package adopt

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxDepth bounds indexes of indexes: each level holds the bodies of some manifests.
const maxDepth = 8

// manifest is one of the old store. It has facts, or a flaw.
type manifest struct {
	digest meta.Digest
	flaw   *flaw
	key    string
	body   []byte
	facts  *meta.Facts
	// sizes are what its descriptors say, by their digests.
	sizes   map[string]int64
	objects []*object
}

// adoptManifests puts those that are not here into the batch, each after its children. Afterwards all are done.
func (r *repository) adoptManifests(ctx context.Context, wanted []meta.Digest, depth int) error {
	for some := range slices.Chunk(wanted, readers) {
		absent, err := r.absent(ctx, some)
		if err != nil {
			return err
		}
		err = each(ctx, absent, func(ctx context.Context, m *manifest) (err error) {
			m.flaw, err = flawOf(ctx, r.fetch(ctx, m))
			return err
		})
		if err != nil {
			return err
		}
		for _, m := range absent {
			if err := r.adoptManifest(ctx, m, depth); err != nil {
				return err
			}
		}
	}
	return nil
}

// absent answers those that are neither done nor here. Those that are here are noted as seen.
func (r *repository) absent(ctx context.Context, digests []meta.Digest) (out []*manifest, err error) {
	here := map[meta.Digest]bool{}
	for _, d := range digests {
		if _, done := r.done[d]; !done {
			here[d] = false
		}
	}
	if len(here) == 0 {
		return nil, nil
	}
	err = r.view(ctx, func(v *meta.View) error {
		for d := range here {
			_, err := v.Manifest(r.name, d)
			if here[d] = err == nil; err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
				return err
			}
		}
		return nil
	})
	for i := 0; i < len(digests) && err == nil; i++ {
		d := digests[i]
		is, open := here[d]
		if delete(here, d); open && !is {
			out = append(out, &manifest{digest: d})
		}
		if is {
			r.done[d] = nil
		}
		if is && !r.seenManifests[d] {
			err = r.add(ctx, item{manifest: &metav1.AdoptManifest{Digest: d.Bytes()}})
		}
	}
	return out, err
}

// fetch reads a manifest, and finds its blobs.
func (r *repository) fetch(ctx context.Context, m *manifest) (err error) {
	_, listed := r.manifests[m.digest]
	// Distribution 2.1 linked manifests as layers, and 2.8 still serves them.
	if m.key, err = r.locate(ctx, inRevisions, m.digest, listed || r.layers[m.digest]); err != nil {
		return err
	}
	err = r.read(ctx, func() (err error) {
		m.body, err = r.store.get(ctx, m.key, meta.MaxManifest+1)
		return err
	})
	if err != nil {
		return err
	}
	if err := m.parse(); err != nil {
		return err
	}
	return r.findBlobs(ctx, m)
}

// parse is ADOPT-3. The store has no media type: as in distribution, it is the manifest's own, or follows from its shape.
func (m *manifest) parse() (err error) {
	if d := digest.Digest(m.digest.String()); len(m.body) <= meta.MaxManifest && d.Algorithm().FromBytes(m.body) != d {
		return flawed(damaged, "its object (%d bytes) does not match its digest", len(m.body))
	}
	var shape struct {
		MediaType                string
		Config                   descriptor
		Layers, Blobs, Manifests []descriptor
	}
	_ = json.Unmarshal(m.body, &shape) // ParseManifest says what is wrong with it
	switch {
	case shape.MediaType != "":
	case shape.Manifests != nil:
		shape.MediaType = meta.MediaTypeIndex
	default:
		shape.MediaType = meta.MediaTypeImage
	}
	switch m.facts, err = meta.ParseManifest(shape.MediaType, m.body); {
	case meta.KindOf(err) == metav1.Kind_KIND_UNSUPPORTED:
		return flawed(schema1, "Docker schema 1 is not supported: convert the image with skopeo copy --format v2s2")
	case err != nil:
		return flawed(damaged, "%v", err)
	}
	m.sizes = map[string]int64{}
	for _, d := range slices.Concat(shape.Layers, shape.Blobs, shape.Manifests, []descriptor{shape.Config}) {
		m.sizes[d.Digest] = d.Size
	}
	return nil
}

type descriptor struct {
	Digest string
	Size   int64
}

func (r *repository) adoptManifest(ctx context.Context, m *manifest, depth int) error {
	if m.flaw == nil && len(m.facts.Children) > 0 {
		if err := r.adoptChildren(ctx, m, depth); err != nil {
			return err
		}
	}
	if _, done := r.done[m.digest]; done { // as the child of one before it
		return nil
	}
	if r.done[m.digest] = m.flaw; m.flaw == nil {
		return r.add(ctx, item{manifest: m.command(r.manifests[m.digest]), objects: m.objects})
	}
	if _, listed := r.manifests[m.digest]; !listed { // what names it tells
		return nil
	}
	return r.tell(m.digest.String(), m.flaw, &adminv1.AdoptCounts{FailedManifests: 1})
}

// adoptChildren gives an index a flaw if it cannot do without one that has one.
func (r *repository) adoptChildren(ctx context.Context, m *manifest, depth int) error {
	if depth == maxDepth {
		m.flaw = flawed(refused, "it is an index nested inside %d other indexes", maxDepth)
		return nil
	}
	if err := r.adoptManifests(ctx, m.facts.Children, depth+1); err != nil || r.settings.GetSparseIndexes() {
		return err
	}
	for _, child := range m.facts.Children {
		if f := r.done[child]; f != nil {
			m.flaw = flawed(f.kind, "its manifest %s: %s; set validation.manifests.sparse to allow indexes with missing manifests", child, f.reason)
			break
		}
	}
	return nil
}

func (m *manifest) command(date int64) *metav1.AdoptManifest {
	f, size := m.facts, int64(len(m.body))
	c := &metav1.AdoptManifest{Digest: m.digest.Bytes(), Date: date, Facts: &metav1.Manifest{
		MediaType: f.MediaType, Size: size, Subject: f.Subject.Bytes(), ArtifactType: f.ArtifactType,
		Blobs: packed(f.Blobs), Children: packed(f.Children), OptionalBlobs: packed(f.Optional), Large: size > meta.MaxInlineBody,
	}}
	for _, o := range m.objects {
		c.Blobs = append(c.Blobs, o.row)
	}
	if c.GetFacts().GetLarge() {
		c.Blobs = append(c.Blobs, &metav1.AdoptBlob{Digest: m.digest.Bytes(), Key: m.key, Size: size})
	} else {
		c.Body, c.Facts.Annotations = m.body, f.Annotations
	}
	return c
}

func packed(digests []meta.Digest) (out [][]byte) {
	for _, d := range digests {
		out = append(out, d.Bytes())
	}
	return out
}
