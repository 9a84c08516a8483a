package anatomy

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// fetches is how many configurations one call asks the store for at a time.
const fetches = 8

// Outline answers all of one but its verdict, from the ledger alone unless a manifest is too long for that. The platform of an
// image that is no index is in its configuration: Place fills it in.
func (r *Reader) Outline(ctx context.Context, d meta.Digest) (*adminv1.Outline, error) {
	m := r.manifest(ctx, d)
	if m == nil {
		_, err := r.v.Manifest(r.repository, d)
		return nil, cmp.Or(r.err, err)
	}
	out := &adminv1.Outline{MediaType: m.row.GetMediaType(), Kind: m.kind()}
	out.Files = slices.ContainsFunc(m.layers(), func(l descriptor) bool { return l.Annotations.Title != "" })
	all := r.below(ctx, m)
	r.cost += all.cost()
	out.Size, out.Partial = all.size(), all.partial
	switch {
	case m.isIndex():
		r.platforms(all, out)
	case out.Kind == adminv1.ImageKind_IMAGE_KIND_IMAGE:
		out.Platforms = []*adminv1.Platform{{Digest: d.String(), Size: out.Size}}
		r.toPlace(m, out.Platforms[0])
	}
	if out.Kind != adminv1.ImageKind_IMAGE_KIND_IMAGE && out.Kind != adminv1.ImageKind_IMAGE_KIND_INDEX {
		out.ArtifactType = m.artifactType()
	}
	var last int64
	for _, part := range all.manifests {
		pulls, err := r.v.Pulls(r.repository, part.digest)
		if last = max(last, pulls.GetLastWallTime()); r.ok(err) && part == m {
			out.Pulls = pulls.GetCount()
		}
	}
	pinned, err := r.v.Pinned(r.repository, d)
	out.LastPulled, out.Pinned = when(last), pinned
	return out, cmp.Or(r.err, err)
}

// tree is a manifest, first, and what the repository has below it, each once.
type tree struct {
	manifests []*manifest
	// entries are those of its indexes, here or not.
	entries []descriptor
	partial bool
}

// below follows at most maxItems entries of indexes.
func (r *Reader) below(ctx context.Context, top *manifest) tree {
	t := tree{manifests: []*manifest{top}}
	for i := 0; i < len(t.manifests); i++ {
		m := t.manifests[i]
		t.partial = t.partial || m.unread != nil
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

// cost counts manifests that were read for another tag too: whoever adds a verdict reads them again.
func (t tree) cost() (cost int64) {
	const perLookup = 256
	for _, m := range t.manifests {
		cost += min(m.row.GetSize(), maxStored)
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

// isBlob says whether an entry of an index is no manifest, as in BuildKit's cache.
func isBlob(d descriptor) bool {
	return !slices.Contains([]string{"", meta.MediaTypeImage, meta.MediaTypeIndex, meta.MediaTypeArtifact, meta.MediaTypeDockerManifest, meta.MediaTypeDockerList}, d.MediaType)
}

// platforms lists those of an index, and settles its kind by theirs.
func (r *Reader) platforms(t tree, out *adminv1.Outline) {
	images, charts := 0, 0
	for _, entry := range t.entries {
		child := r.seen[entry.digest()]
		if entry.digest() == "" || isBlob(entry) || entry.attests() != "" || child != nil && child.isIndex() {
			continue
		}
		p := &adminv1.Platform{Digest: entry.Digest, Absent: child == nil}
		entry.Platform.describe(p)
		out.Platforms = append(out.Platforms, p)
		if child == nil { // as a proxy has it, until somebody pulls that platform
			if p.Name != "" {
				images++
			}
			continue
		}
		if child.size == 0 { // an index may name it 256 times
			child.size = tree{manifests: []*manifest{child}}.size()
		}
		switch p.Size = child.size; child.kind() {
		case adminv1.ImageKind_IMAGE_KIND_IMAGE:
			if images++; entry.Platform == nil { // an index need not say it
				r.toPlace(child, p)
			}
		case adminv1.ImageKind_IMAGE_KIND_CHART:
			charts++
		}
	}
	switch {
	case images > 0:
		out.Kind = adminv1.ImageKind_IMAGE_KIND_INDEX
	case charts > 0 && charts == len(out.Platforms):
		out.Kind = adminv1.ImageKind_IMAGE_KIND_CHART
	default:
		out.Kind = adminv1.ImageKind_IMAGE_KIND_OTHER
	}
}

func (r *Reader) toPlace(image *manifest, p *adminv1.Platform) {
	config := image.body.Config.digest()
	r.unplaced[config] = append(r.unplaced[config], p)
}

// Place names the platforms of the images that were outlined. It asks the store for the configurations that this node does not
// remember; what that does not give in time stays without a name.
func (r *Reader) Place(ctx context.Context) error {
	r.patiently(ctx, func(ctx context.Context) {
		var g errgroup.Group
		g.SetLimit(fetches)
		for config, images := range r.unplaced {
			blob, err := r.v.Blob(r.repository, config) // before the memory: a sparse image may name another repository's
			if !r.ok(err) {
				continue
			}
			g.Go(func() error {
				p, known := r.source.recall(config)
				if !known && r.source.fetch(ctx, config, blob, &p) == nil {
					r.source.remember(config, p)
				}
				for _, image := range images {
					p.describe(image)
				}
				return nil
			})
		}
		_ = g.Wait() // none fails
	})
	clear(r.unplaced)
	return r.err
}
