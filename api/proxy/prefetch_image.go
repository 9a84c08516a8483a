package proxy

import (
	"context"
	"fmt"
	"strings"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxImageManifests limits the platforms and attachments that FetchImage fetches for one image.
const maxImageManifests = 2000

// FetchImage fetches everything that a promotion copies: the image with a tag or digest, its platforms, and the layers,
// referrers, and fallback and cosign tags of all of them. It returns the image's digest. A cached tag is not revalidated,
// so the digest is the one that clients last pulled.
//
// An image that a minimum age keeps from being pulled is an error, as is content that is known to exist and cannot be
// fetched. If the upstream cannot say which attachments exist, FetchImage returns a warning.
func (p *Proxy) FetchImage(ctx context.Context, from *meta.Proxied, reference string) (_ meta.Digest, warnings []string, err error) {
	root, err := p.resolveCached(ctx, from, reference)
	if err == nil {
		err = p.checkMinAge(ctx, from, reference, root)
	}
	if err == nil {
		err = p.Confirm(ctx, from, root)
	}
	if err != nil {
		return "", nil, err
	}
	w := &imageWalk{Proxy: p, from: from, seen: map[meta.Digest]bool{}}
	w.add(root, true)
	for i := 0; i < len(w.queue); i++ {
		if len(w.queue) > maxImageManifests {
			return "", nil, meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_PROXY,
				"%s@%s has more than %d platforms and attachments: copy it with `pontoon import registry`",
				from.Repository, root, maxImageManifests)
		}
		if err := w.visit(ctx, w.queue[i]); err != nil {
			return "", nil, err
		}
	}
	if w.doubt != "" {
		warnings = []string{"only cached signatures and attachments are included, so promote the image again later: " + w.doubt}
	}
	return root, warnings, nil
}

// resolveCached returns the digest of a reference. It contacts the upstream only for a tag that is not cached.
func (p *Proxy) resolveCached(ctx context.Context, from *meta.Proxied, reference string) (meta.Digest, error) {
	if strings.Contains(reference, ":") {
		return meta.ParseDigest(reference)
	}
	if err := meta.ParseTag(reference); err != nil {
		return "", err
	}
	if row, err := p.tagRow(ctx, from, reference); row != nil || err != nil {
		return meta.Digest(row.GetDigest()), err
	}
	d, _, err := p.Tag(ctx, from, reference, nil)
	return d, err
}

// imageWalk holds the state of FetchImage.
type imageWalk struct {
	*Proxy
	from  *meta.Proxied
	queue []imagePart
	seen  map[meta.Digest]bool
	// doubt is the first reason why attachments could not be looked up. The upstream is not asked for any more after it.
	doubt string
}

type imagePart struct {
	digest meta.Digest
	// required is false for an attachment, which is skipped if the upstream lists it but does not have it.
	required bool
}

func (w *imageWalk) add(d meta.Digest, required bool) {
	if !w.seen[d] {
		w.seen[d], w.queue = true, append(w.queue, imagePart{d, required})
	}
}

// visit fetches one manifest with its layers, and queues its platforms and attachments.
func (w *imageWalk) visit(ctx context.Context, part imagePart) error {
	row, err := w.requireManifest(ctx, w.from, part.digest)
	if isAbsentUpstream(err) && !part.required {
		return nil
	}
	if err != nil {
		return err
	}
	for _, child := range row.GetChildren() {
		w.add(meta.Digest(child), part.required && !w.allowsSparseIndexes(ctx))
	}
	if err := w.fetchAndConfirmLayers(ctx, part.digest); err != nil {
		return err
	}
	referrers, err := w.listedReferrers(ctx, part.digest)
	if err != nil {
		return err
	}
	for _, d := range digestsOf(referrers) {
		w.add(d, false)
	}
	for _, tag := range attachedTags(part.digest, "", ".sig", ".att", ".sbom") {
		row, err := w.tagRow(ctx, w.from, tag)
		if err != nil {
			return err
		}
		d := meta.Digest(row.GetDigest())
		if w.doubt == "" && (row == nil || !Fresh(w.from, row)) {
			current, doubt, err := w.ResolveTag(ctx, w.from, tag, row)
			w.noteDoubt(doubt, err)
			if err == nil || isAbsentUpstream(err) {
				d = current
			}
		}
		if d != "" {
			w.add(d, false)
		}
	}
	return context.Cause(ctx)
}

// listedReferrers returns the upstream's referrers of a manifest, or the recorded ones once the upstream has failed.
func (w *imageWalk) listedReferrers(ctx context.Context, subject meta.Digest) ([]ocispec.Descriptor, error) {
	if w.doubt == "" {
		referrers, doubt, err := w.Referrers(ctx, w.from, subject, false)
		w.noteDoubt(doubt, err)
		return referrers, nil
	}
	recorded, err := w.listing(ctx, w.from, subject)
	if len(recorded.GetList()) == 0 {
		return nil, err
	}
	return decodeList[ocispec.Descriptor](recorded.GetList())
}

func (w *imageWalk) noteDoubt(doubt Doubt, err error) {
	switch {
	case w.doubt != "":
	case err != nil && !isAbsentUpstream(err):
		w.doubt = err.Error()
	default:
		w.doubt = doubt.Why
	}
}

// fetchAndConfirmLayers is FetchLayers, but also fails if a layer was served and could not be stored.
func (w *imageWalk) fetchAndConfirmLayers(ctx context.Context, manifest meta.Digest) error {
	if err := w.FetchLayers(ctx, w.from.Repository, manifest); err != nil {
		return fmt.Errorf("fetch the layers of %s: %w", manifest, err)
	}
	_, absent, err := w.absentLayers(ctx, w.from.Repository, manifest)
	if err == nil && len(absent) > 0 {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_PROXY,
			"blob %s: could not be stored in %s: check the project's quota and the node's log, and try again", absent[0], w.from.Repository)
	}
	return err
}

// allowsSparseIndexes reports whether an index may be promoted without a platform that the upstream lacks.
func (w *imageWalk) allowsSparseIndexes(ctx context.Context) (allows bool) {
	_ = w.viewLocal(ctx, func(v *meta.View) (err error) { // after an error every platform is required
		allows, err = v.Proxies().PromotesSparseIndexes()
		return err
	})
	return allows
}

// requireManifest returns a manifest's row, and fetches the manifest if necessary.
func (p *Proxy) requireManifest(ctx context.Context, from *meta.Proxied, d meta.Digest) (*metav1.Manifest, error) {
	if row, err := p.manifestRow(ctx, from, d); !isUnknown(err) {
		return row, err
	}
	if err := p.manifest(ctx, from, d); err != nil {
		return nil, err
	}
	return p.manifestRow(ctx, from, d)
}

func (p *Proxy) manifestRow(ctx context.Context, from *meta.Proxied, d meta.Digest) (row *metav1.Manifest, err error) {
	err = p.viewLocal(ctx, func(v *meta.View) (err error) {
		row, err = v.Manifest(from.Repository, d)
		return err
	})
	return row, err
}

// tagRow returns a cached tag, or nil if there is none.
func (p *Proxy) tagRow(ctx context.Context, from *meta.Proxied, tag string) (row *metav1.Tag, err error) {
	err = p.viewLocal(ctx, func(v *meta.View) (err error) {
		row, err = v.Tag(from.Repository, tag)
		_, err = exists(err)
		return err
	})
	return row, err
}
