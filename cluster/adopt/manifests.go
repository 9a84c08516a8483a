package adopt

import (
	"context"
	"slices"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxDepth limits the nesting of indexes, because each level keeps several manifest bodies in memory.
const maxDepth = 8

// manifest is a manifest in the old store. After fetch, it has either facts or a reason to skip it.
type manifest struct {
	digest meta.Digest
	skip   *skipError
	key    string
	body   []byte
	facts  *meta.Facts
	// sizes maps digests to the sizes in the manifest's descriptors.
	sizes   map[meta.Digest]int64
	objects []*object
}

// adoptManifests adds the manifests that are not yet in Pontoon to the batch, each after its children. Afterwards, all of
// them are in r.done.
func (r *repository) adoptManifests(ctx context.Context, wanted []meta.Digest, depth int) error {
	for chunk := range slices.Chunk(wanted, readers) {
		absent, err := r.absent(ctx, chunk)
		if err != nil {
			return err
		}
		err = forEachParallel(ctx, absent, func(ctx context.Context, m *manifest) (err error) {
			m.skip, err = classifyError(ctx, r.fetch(ctx, m))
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

// absent returns the manifests that are neither processed nor in Pontoon. It records those that are already in Pontoon as
// seen.
func (r *repository) absent(ctx context.Context, digests []meta.Digest) (out []*manifest, err error) {
	present := map[meta.Digest]bool{}
	for _, d := range digests {
		if _, done := r.done[d]; !done {
			present[d] = false
		}
	}
	if len(present) == 0 {
		return nil, nil
	}
	err = r.view(ctx, func(v *meta.View) error {
		for d := range present {
			_, err := v.Manifest(r.name, d)
			present[d] = err == nil
			if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
				return err
			}
		}
		return nil
	})
	for i := 0; i < len(digests) && err == nil; i++ {
		d := digests[i]
		exists, unprocessed := present[d]
		delete(present, d)
		if unprocessed && !exists {
			out = append(out, &manifest{digest: d})
		}
		if exists {
			r.done[d] = nil
		}
		if exists && !r.seenManifests[d] {
			err = r.add(ctx, item{manifest: &metav1.AdoptManifest{Digest: d.Bytes()}})
		}
	}
	return out, err
}

// fetch reads a manifest and locates its blobs.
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

// parse verifies the manifest's digest (ADOPT-3) and parses it. The store has no media types, so, as in distribution, the
// type comes from the manifest's own field or its structure.
func (m *manifest) parse() (err error) {
	if d := digest.Digest(m.digest.String()); len(m.body) <= meta.MaxManifest && d.Algorithm().FromBytes(m.body) != d {
		return skipf(noteDamaged, "its object (%d bytes) does not match its digest", len(m.body))
	}
	switch m.facts, m.sizes, err = meta.ParseCopiedManifest("", m.body); {
	case meta.KindOf(err) == metav1.Kind_KIND_UNSUPPORTED:
		return skipf(noteSchema1, "Docker schema 1 is not supported: convert the image with skopeo copy --format v2s2")
	case err != nil:
		return skipf(noteDamaged, "%v", err)
	}
	return nil
}

func (r *repository) adoptManifest(ctx context.Context, m *manifest, depth int) error {
	if m.skip == nil && len(m.facts.Children) > 0 {
		if err := r.adoptChildren(ctx, m, depth); err != nil {
			return err
		}
	}
	if _, done := r.done[m.digest]; done { // It was a child of an earlier manifest.
		return nil
	}
	r.done[m.digest] = m.skip
	if m.skip == nil {
		return r.add(ctx, item{manifest: m.command(r.manifests[m.digest]), objects: m.objects})
	}
	if _, listed := r.manifests[m.digest]; !listed { // The tag or index that refers to the manifest reports the problem.
		return nil
	}
	return r.reportSkip(m.digest.String(), m.skip, &adminv1.AdoptCounts{FailedManifests: 1})
}

// adoptChildren imports the children of an index, and skips the index if a required child is skipped.
func (r *repository) adoptChildren(ctx context.Context, m *manifest, depth int) error {
	if depth == maxDepth {
		m.skip = skipf(noteRejected, "it is an index nested inside %d other indexes", maxDepth)
		return nil
	}
	if err := r.adoptManifests(ctx, m.facts.Children, depth+1); err != nil || r.settings.GetSparseIndexes() {
		return err
	}
	for _, child := range m.facts.Children {
		if skip := r.done[child]; skip != nil {
			m.skip = skipf(skip.kind, "its manifest %s: %s; set validation.manifests.sparse to allow indexes with missing manifests",
				child, skip.reason)
			break
		}
	}
	return nil
}

func (m *manifest) command(date int64) *metav1.AdoptManifest {
	f, size := m.facts, int64(len(m.body))
	c := &metav1.AdoptManifest{Digest: m.digest.Bytes(), Date: date, Facts: &metav1.Manifest{
		MediaType:     f.MediaType,
		Size:          size,
		Subject:       f.Subject.Bytes(),
		ArtifactType:  f.ArtifactType,
		Blobs:         packDigests(f.Blobs),
		Children:      packDigests(f.Children),
		OptionalBlobs: packDigests(f.Optional),
		Large:         size > meta.MaxInlineBody,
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

func packDigests(digests []meta.Digest) (out [][]byte) {
	for _, d := range digests {
		out = append(out, d.Bytes())
	}
	return out
}
