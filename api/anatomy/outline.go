package anatomy

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// maxConcurrentFetches is the number of configurations that one call reads from the store at a time.
const maxConcurrentFetches = 8

// Outline returns the summary of an image, without scan and signature results. It reads only the metadata store, unless a
// manifest is too large to be kept there. The platform of a single image is in its configuration, so it remains empty
// until Place is called.
func (r *Reader) Outline(ctx context.Context, d meta.Digest) (*adminv1.Outline, error) {
	m := r.manifest(ctx, d)
	if m == nil {
		_, err := r.view.Manifest(r.repository, d)
		return nil, cmp.Or(r.err, err)
	}
	out := &adminv1.Outline{MediaType: m.row.GetMediaType(), Kind: m.kind()}
	out.Files = slices.ContainsFunc(m.layers(), func(l descriptor) bool { return l.Annotations.Title != "" })
	subtree := r.readTree(ctx, m)
	r.cost += subtree.cost()
	out.Size, out.Partial = subtree.size(), subtree.partial
	out.Encrypted = slices.ContainsFunc(subtree.manifests, (*manifest).isEncrypted)
	switch {
	case m.isIndex():
		r.addPlatforms(subtree, out)
	case out.Kind == adminv1.ImageKind_IMAGE_KIND_IMAGE:
		out.Platforms = []*adminv1.Platform{{Digest: d.String(), Size: out.Size, Encrypted: out.Encrypted}}
		r.deferPlatform(m, out.Platforms[0])
	}
	if out.Kind != adminv1.ImageKind_IMAGE_KIND_IMAGE && out.Kind != adminv1.ImageKind_IMAGE_KIND_INDEX {
		out.ArtifactType = m.artifactType()
	}
	var last int64
	for _, part := range subtree.manifests {
		pulls, err := r.view.Pulls(r.repository, part.digest)
		last = max(last, pulls.GetLastWallTime())
		if r.found(err) && part == m {
			out.Pulls = pulls.GetCount()
		}
	}
	pinned, err := r.view.Pinned(r.repository, d)
	out.LastPulled, out.Pinned = timestamp(last), pinned
	return out, cmp.Or(r.err, err)
}

// tree holds a manifest, followed by those of its descendants that the repository has, without duplicates.
type tree struct {
	manifests []*manifest
	// entries holds the entries of all indexes in the tree, including those that the repository does not have.
	entries []descriptor
	partial bool
}

// readTree reads top and its descendants. It follows at most maxItems index entries.
func (r *Reader) readTree(ctx context.Context, top *manifest) tree {
	t := tree{manifests: []*manifest{top}}
	for i := 0; i < len(t.manifests); i++ {
		m := t.manifests[i]
		t.partial = t.partial || m.readErr != nil
		for _, entry := range m.body.Manifests {
			if len(t.entries) == maxItems {
				t.partial = true
				break
			}
			t.entries = append(t.entries, entry)
			if child := r.manifest(ctx, entry.digest()); child != nil && !slices.Contains(t.manifests, child) {
				t.manifests = append(t.manifests, child)
			}
		}
	}
	return t
}

// cost returns the estimated cost of reading the tree, in bytes. It includes manifests that were already read for another
// tag, because the caller reads them again to add scan and signature results.
func (t tree) cost() (cost int64) {
	const perLookup = 256
	for _, m := range t.manifests {
		cost += min(m.row.GetSize(), maxBlobBytes)
	}
	return cost + perLookup*int64(len(t.entries))
}

func (t tree) size() (size int64) {
	counted := map[string]bool{"": true}
	count := func(all ...descriptor) {
		for _, d := range all {
			if !counted[d.Digest] {
				counted[d.Digest], size = true, size+d.size()
			}
		}
	}
	for _, m := range t.manifests {
		size += m.row.GetSize()
		count(m.body.Config)
		count(m.layers()...)
	}
	count(slices.DeleteFunc(slices.Clone(t.entries), func(d descriptor) bool { return !isBlob(d) })...)
	return size
}

// isBlob reports whether an index entry refers to a blob instead of a manifest, as in BuildKit's cache.
func isBlob(d descriptor) bool {
	manifestTypes := []string{
		"", meta.MediaTypeImage, meta.MediaTypeIndex, meta.MediaTypeArtifact, meta.MediaTypeDockerManifest, meta.MediaTypeDockerList,
	}
	return !slices.Contains(manifestTypes, d.MediaType)
}

// addPlatforms lists the platforms of an index in out, and derives the kind of the index from their kinds.
func (r *Reader) addPlatforms(t tree, out *adminv1.Outline) {
	images, charts, models := 0, 0, 0
	for _, entry := range t.entries {
		child := r.manifests[entry.digest()]
		if entry.digest() == "" || isBlob(entry) || entry.attestedDigest() != "" || (child != nil && child.isIndex()) {
			continue
		}
		p := &adminv1.Platform{Digest: entry.Digest, Absent: child == nil, Encrypted: child != nil && child.isEncrypted()}
		entry.Platform.describe(p)
		out.Platforms = append(out.Platforms, p)
		if child == nil { // a pull-through cache lacks a platform until a client pulls it
			if p.Name != "" {
				images++
			}
			continue
		}
		if child.size == 0 { // cached because an index may list the same manifest 256 times
			child.size = tree{manifests: []*manifest{child}}.size()
		}
		p.Size = child.size
		switch child.kind() {
		case adminv1.ImageKind_IMAGE_KIND_IMAGE:
			images++
			if entry.Platform == nil { // the platform is optional in an index entry
				r.deferPlatform(child, p)
			}
		case adminv1.ImageKind_IMAGE_KIND_CHART:
			charts++
		case adminv1.ImageKind_IMAGE_KIND_MODEL:
			models++
		}
	}
	switch {
	case images > 0:
		out.Kind = adminv1.ImageKind_IMAGE_KIND_INDEX
	case charts > 0 && charts == len(out.Platforms):
		out.Kind = adminv1.ImageKind_IMAGE_KIND_CHART
	case models > 0 && models == len(out.Platforms):
		out.Kind = adminv1.ImageKind_IMAGE_KIND_MODEL
	default:
		out.Kind = adminv1.ImageKind_IMAGE_KIND_OTHER
	}
}

func (r *Reader) deferPlatform(image *manifest, p *adminv1.Platform) {
	config := image.body.Config.digest()
	r.unresolved[config] = append(r.unresolved[config], p)
}

// Place fills in the platform names in the outlines that were returned so far. It reads uncached image configurations
// from the store. A platform remains unnamed if its configuration cannot be read in time.
func (r *Reader) Place(ctx context.Context) error {
	r.withStoreTimeout(ctx, func(ctx context.Context) {
		var g errgroup.Group
		g.SetLimit(maxConcurrentFetches)
		for config, images := range r.unresolved {
			// Before the cache lookup: a sparse image may reference another repository's blob.
			blob, err := r.view.Blob(r.repository, config)
			if !r.found(err) {
				continue
			}
			g.Go(func() error {
				p, known := r.source.cachedPlatform(config)
				if !known && r.source.fetch(ctx, config, blob, &p) == nil {
					r.source.cachePlatform(config, p)
				}
				for _, image := range images {
					p.describe(image)
				}
				return nil
			})
		}
		_ = g.Wait() // the goroutines return no errors
	})
	clear(r.unresolved)
	return r.err
}

// SummedSize returns the size of an image as Harbor reports it. Unlike Outline, it counts a layer once for each reference to it.
func (r *Reader) SummedSize(ctx context.Context, d meta.Digest) (size int64, err error) {
	top := r.manifest(ctx, d)
	if top == nil {
		return 0, r.err
	}
	for _, m := range r.readTree(ctx, top).manifests {
		size += m.row.GetSize() + m.body.Config.size()
		for _, layer := range m.layers() {
			size += layer.size()
		}
	}
	return size, r.err
}
