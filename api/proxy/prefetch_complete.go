package proxy

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A client requests only what it lacks and what it understands. This file fetches the rest of a pulled image, so that
// another client on an empty host can pull the image while the upstream is down (PROXY-7).
//
// Its lookups of lists and tags bypass the jobs that clients use. Otherwise a client's first request could get a cached
// response, and an upstream that denies an API which no client uses would be reported as failing.

const (
	// maxCompleting limits the images of one proxy that a node completes at once, so that most download slots remain for
	// clients.
	maxCompleting = 8
	// completionInterval is how long a node does not check an image again after it was complete.
	completionInterval = time.Minute
	// completionTries limits the attempts after one pull, and completionPause separates them. The next pull starts again.
	completionTries, completionPause = 3, 10 * time.Second
	// platformWait is how long a container runtime has to request its platform of an index.
	platformWait = 5 * time.Second

	// attestedDigest is the annotation with which BuildKit's indexes link an attestation to a platform.
	attestedDigest = "vnd.docker.reference.digest"
)

// Complete starts to fetch what a pull of a cached manifest may need: its layers, its attestations, its signatures, and the
// lists of referrers and tags. It never blocks, and it contacts the upstream only for what is missing.
//
// runtime says that the client is a container runtime. If such a client requests no platform of an index, it has its
// platform already, and the common platforms are fetched.
func (p *Proxy) Complete(from *meta.Proxied, d meta.Digest, runtime bool) {
	item := string(d)
	if runtime {
		item += "runtime"
	}
	// If there are too many jobs, the next pull tries again.
	_, _ = p.completions.join(p, from, item, func(ctx context.Context, f *fetcher, j *job[struct{}]) error {
		if f.lacksList(ctx, "") && f.lacksList(ctx, d) { // only once for each image, because a tag list may be too long to record
			_, _ = p.completions.join(p, from, "tags", completeTagList) // one job for all images, because upstreams limit lists
		}
		err := f.completeWithRetries(ctx, j.slots, d)
		if !runtime || len(f.unrequestedPlatforms(ctx, d)) == 0 || !sleep(ctx, platformWait) {
			return err
		}
		for _, platform := range f.unrequestedPlatforms(ctx, d) {
			err = cmp.Or(err, f.completeWithRetries(ctx, j.slots, platform))
		}
		return err
	})
}

func (f *fetcher) completeWithRetries(ctx context.Context, slots *proxySlots, d meta.Digest) error {
	for try := 1; ; try++ {
		select {
		case slots.completing <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		err := f.complete(ctx, d)
		<-slots.completing
		if meta.KindOf(err) != metav1.Kind_KIND_UNAVAILABLE && !errors.Is(err, remote.ErrUnavailable) &&
			!errors.Is(err, remote.ErrLimited) {
			return nil // a quota, a denial or a missing layer will not change within seconds
		}
		if try == completionTries || !sleep(ctx, completionPause) {
			return err
		}
	}
}

// complete fetches an image and the attachments that clients request with it. It continues after an error.
func (f *fetcher) complete(ctx context.Context, d meta.Digest) error {
	row, err := f.prefetchManifest(ctx, d)
	if row == nil {
		return err
	}
	var layers errgroup.Group
	layers.Go(func() error { return f.prefetchLayers(ctx, d) })
	if !f.isAttachment(ctx, d, row) {
		err = errors.Join(f.completeSignatures(ctx, d), f.completeAttestations(ctx, d))
	}
	return cmp.Or(layers.Wait(), err)
}

// prefetchManifest returns a manifest's row, and fetches the manifest if necessary. It returns nil without an error if the
// upstream lacks the manifest or has no pulls to spare.
func (f *fetcher) prefetchManifest(ctx context.Context, d meta.Digest) (*metav1.Manifest, error) {
	row, err := f.manifestRow(ctx, f.from, d)
	if !isUnknown(err) {
		return row, err
	}
	if !f.hasSparePulls() {
		return nil, nil
	}
	if row, err = f.requireManifest(ctx, f.from, d); isAbsentUpstream(err) {
		return nil, nil
	}
	return row, err
}

// prefetchAttachment fetches a signature or attestation with its layers.
func (f *fetcher) prefetchAttachment(ctx context.Context, d meta.Digest) error {
	if row, err := f.prefetchManifest(ctx, d); row == nil {
		return err
	}
	return f.prefetchLayers(ctx, d)
}

// isAttachment reports whether a manifest is a referrer, or has another manifest's fallback or cosign tag.
func (f *fetcher) isAttachment(ctx context.Context, d meta.Digest, row *metav1.Manifest) bool {
	var tags []string
	_ = f.viewLocal(ctx, func(v *meta.View) (err error) { // after an error it is treated as an image
		tags, err = v.TagsOf(f.from.Repository, d, maxPrefetched)
		return err
	})
	return len(row.GetSubject()) > 0 || meta.AttachedTo(d.String(), tags...) != ""
}

// lacksList reports whether the referrers of a manifest, or the tags if subject is empty, can be recorded and are not.
func (f *fetcher) lacksList(ctx context.Context, subject meta.Digest) bool {
	recorded, err := f.listing(ctx, f.from, subject)
	return err == nil && recorded != nil && len(recorded.GetList()) == 0
}

// completeTagList records the tag list, which Helm needs to resolve a version range. After a failure, a client's request for
// the list or the pull of the next image records it.
func completeTagList(ctx context.Context, f *fetcher, j *job[struct{}]) error {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	select {
	case j.slots.lists <- struct{}{}:
		defer func() { <-j.slots.lists }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if !f.lacksList(ctx, "") {
		return nil
	}
	tags, err := f.listTags(ctx)
	if err == nil {
		recordList(ctx, f.Proxy, f.from, "", tags)
	}
	return err
}

// completeSignatures fetches the signatures of a manifest in both forms, or records that there are none. It does nothing
// if responses cannot be recorded, because every pull would then repeat the requests.
func (f *fetcher) completeSignatures(ctx context.Context, subject meta.Digest) error {
	recorded, err := f.listing(ctx, f.from, subject)
	if recorded == nil || !f.hasSparePulls() {
		return err
	}
	referrers, first := f.completeReferrers(ctx, subject)
	referrers = slices.DeleteFunc(slices.Clone(referrers), func(r ocispec.Descriptor) bool { return !isSignature(r) })
	signatures := digestsOf(referrers[:min(len(referrers), maxPrefetched)])
	for _, tag := range attachedTags(subject, "", ".sig") {
		row, err := f.tagRow(ctx, f.from, tag)
		d := meta.Digest(row.GetDigest())
		if err == nil && row == nil && !slices.Contains(recorded.GetAbsentTags(), tag) {
			d, err = f.probeTag(ctx, subject, tag)
		}
		first = cmp.Or(first, err)
		if err == nil && d != "" {
			signatures = append(signatures, d)
		}
	}
	for _, d := range signatures {
		first = cmp.Or(first, f.prefetchAttachment(ctx, d))
	}
	return first
}

// probeTag fetches a fallback or cosign tag and returns its digest, or records that it is absent and returns "".
func (f *fetcher) probeTag(ctx context.Context, subject meta.Digest, tag string) (meta.Digest, error) {
	_, err := f.client.HeadManifest(ctx, f.from.Upstream, tag)
	if errors.Is(err, remote.ErrNotFound) {
		f.record(ctx, f.from, subject, &metav1.RecordUpstream{Response: &metav1.RecordUpstream_AbsentTag{AbsentTag: tag}})
		return "", nil
	}
	if err != nil {
		return "", err
	}
	d, _, err := f.Tag(ctx, f.from, tag, nil)
	return d, err
}

// completeReferrers returns the recorded referrers of a manifest, and requests them if there is no record.
func (f *fetcher) completeReferrers(ctx context.Context, subject meta.Digest) ([]ocispec.Descriptor, error) {
	recorded, err := f.listing(ctx, f.from, subject)
	if recorded == nil {
		return nil, err
	}
	if len(recorded.GetList()) > 0 {
		return decodeList[ocispec.Descriptor](recorded.GetList())
	}
	ctx, cancel := context.WithTimeout(ctx, upstreamTimeout)
	defer cancel()
	all, err := f.listReferrers(ctx, subject)
	if err == nil {
		recordList(ctx, f.Proxy, f.from, subject, all)
	}
	return all, err
}

// completeAttestations fetches the attestations that indexes list for a platform, and the lists of their referrers. Docker
// requests both in every pull.
func (f *fetcher) completeAttestations(ctx context.Context, platform meta.Digest) error {
	var attestations []ocispec.Descriptor
	first := f.viewLocal(ctx, func(v *meta.View) error {
		indexes, err := v.Users(f.from.Repository, platform, maxSigned)
		for _, index := range indexes {
			attestations = append(attestations, slices.DeleteFunc(indexEntries(v, index), func(m ocispec.Descriptor) bool {
				return m.Annotations[attestedDigest] != platform.String()
			})...)
		}
		return err
	})
	for _, d := range digestsOf(attestations[:min(len(attestations), maxPrefetched)]) {
		err := f.prefetchAttachment(ctx, d)
		if err == nil {
			_, err = f.completeReferrers(ctx, d)
		}
		first = cmp.Or(first, err)
	}
	return first
}

// unrequestedPlatforms returns the linux/amd64 and linux/arm64 images of an index of which no platform is cached.
func (f *fetcher) unrequestedPlatforms(ctx context.Context, index meta.Digest) (platforms []meta.Digest) {
	_ = f.viewLocal(ctx, func(v *meta.View) error { // after an error the next pull tries again
		entries := indexEntries(v, index)
		if slices.ContainsFunc(digestsOf(entries), func(d meta.Digest) bool {
			_, err := v.Manifest(f.from.Repository, d)
			return err == nil
		}) {
			return nil
		}
		platforms = digestsOf(slices.DeleteFunc(entries, func(m ocispec.Descriptor) bool {
			return m.Platform == nil || m.Platform.OS != "linux" ||
				(m.Platform.Architecture != "amd64" && m.Platform.Architecture != "arm64")
		}))
		return nil
	})
	return platforms[:min(len(platforms), maxSigned)]
}

// indexEntries returns the entries of an index. It returns none for an image, or for an index whose body is too large
// for the metadata.
func indexEntries(v *meta.View, d meta.Digest) []ocispec.Descriptor {
	var index ocispec.Index
	if body, err := v.ManifestBody(d); err != nil || meta.UnmarshalManifest(body, &index) != nil {
		return nil
	}
	return index.Manifests
}

// digestsOf returns the valid digests of descriptors.
func digestsOf(all []ocispec.Descriptor) (digests []meta.Digest) {
	for _, m := range all {
		if d, err := meta.ParseDigest(m.Digest.String()); err == nil {
			digests = append(digests, d)
		}
	}
	return digests
}

// attachedTags returns a manifest's fallback or cosign tags with the given suffixes. Only SHA-256 digests have any.
func attachedTags(subject meta.Digest, suffixes ...string) (tags []string) {
	for _, suffix := range suffixes {
		if tag := cosignTag(subject, suffix); meta.SubjectOfTag(tag) != "" {
			tags = append(tags, tag)
		}
	}
	return tags
}
