package proxy

import (
	"context"

	godigest "github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A HEAD request for an uncached manifest costs the upstream only a HEAD, which Docker Hub does not count as a pull
// (PROXY-10). The response for a tag is stored in the metadata: containerd follows it with a GET by digest, perhaps to
// another node, and the tag must then be cached for later outages.

// Describe returns the descriptor of a tag or digest that the repository lacks, without fetching the manifest. It returns
// a zero descriptor if the manifest must be fetched, because it is a signature, or a minimum age, a policy or a tag protection applies.
func (p *Proxy) Describe(
	ctx context.Context, from *meta.Proxied, tag string, d meta.Digest,
) (described ocispec.Descriptor, _ Doubt, err error) {
	if meta.SubjectOfTag(tag) != "" { // ResolveTag records the absence of such a tag
		return described, Doubt{}, nil
	}
	var known *metav1.UpstreamTag
	var possible bool
	err = p.viewLocal(ctx, func(v *meta.View) (err error) {
		possible = from.Proxy.GetMinAge() == 0 && !v.HasVerdictRules(from.Repository) && v.Proxies().DescribesTags()
		if tag != "" {
			possible = possible && !v.Proxies().NeedsTagRecord(from.Repository, tag)
			known, err = v.Proxies().UpstreamTag(from.Repository, tag)
		}
		return err
	})
	if err != nil || !possible {
		return described, Doubt{}, err
	}
	// The stored response follows the rules of a cached tag.
	var cached *metav1.Tag
	if known.GetMediaType() != "" {
		cached = &metav1.Tag{Digest: meta.LatestDigest(known).Bytes(), Confirmed: known.GetConfirmed()}
		described = ocispec.Descriptor{
			MediaType: known.GetMediaType(),
			Size:      known.GetSize(),
			Digest:    godigest.Digest(meta.LatestDigest(known).String()),
		}
	}
	if Fresh(from, cached) {
		return described, Doubt{}, nil
	}
	j, err := p.heads.join(p, from, tag+string(d), func(ctx context.Context, f *fetcher, j *job[ocispec.Descriptor]) (err error) {
		ctx, cancel := context.WithTimeout(ctx, upstreamTimeout)
		defer cancel()
		if tag == "" {
			j.result, err = f.headManifest(ctx, d.String())
		} else {
			j.result, err = f.describeTag(ctx, tag, cached)
		}
		return err
	})
	return awaitRevalidation(ctx, p, from, tag, cached, described, j, err)
}

// describeTag resolves an uncached tag with HEAD, and stores the response. known is the previous response, or nil.
func (f *fetcher) describeTag(ctx context.Context, tag string, known *metav1.Tag) (ocispec.Descriptor, error) {
	head, err := f.headManifest(ctx, tag)
	if known != nil && ((isAbsentUpstream(err) && !f.from.Proxy.GetKeepRemovedTags()) || isDeniedUpstream(err)) {
		f.forgetTag(ctx, tag)
	}
	if err != nil {
		return head, err
	}
	d, err := f.digestOf(tag, head)
	if err != nil {
		return head, err
	}
	if !f.wasJustConfirmed(known, d) {
		note := &metav1.NoteUpstreamTag{Tag: tag, Digest: d.Bytes(), MediaType: head.MediaType, Size: head.Size}
		if err := f.noteTag(ctx, note); err != nil {
			f.reportNotStored(ctx, "tag "+tag, err)
		}
	}
	f.cacheDescribedTags(ctx, d) // the repository may already have the manifest
	return head, nil
}

// describedTags returns the uncached tags for which a HEAD request returned d, with the time of that response.
func (f *fetcher) describedTags(ctx context.Context, d meta.Digest) (tags map[string]int64, stored bool, err error) {
	err = f.viewLocal(ctx, func(v *meta.View) (err error) {
		if tags, err = v.Proxies().DescribedTags(f.from.Repository, d); err != nil || len(tags) == 0 {
			return err
		}
		_, err = v.Manifest(f.from.Repository, d)
		stored, err = exists(err)
		return err
	})
	return tags, stored, err
}

// cacheDescribedTags caches the tags for which a HEAD request returned d, if the repository has that manifest.
func (f *fetcher) cacheDescribedTags(ctx context.Context, d meta.Digest) {
	tags, stored, err := f.describedTags(ctx, d)
	if err != nil {
		f.reportNotStored(ctx, "tags of "+d.String(), err)
	}
	if !stored || f.from.Proxy.GetMinAge() > 0 {
		return
	}
	for tag, confirmed := range tags {
		// If the tag has moved or a rule blocks it, the next request for the tag reports that.
		_ = f.followTag(ctx, &metav1.FollowTag{Tag: tag, Digest: d.Bytes(), Confirmed: confirmed})
	}
}
