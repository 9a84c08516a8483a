package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	godigest "github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Tag and referrer lists come from the upstream. A list is always complete: if the upstream fails or is slow, the last
// recorded list is served, or else the request waits or fails (PROXY-4).

const (
	// listWait is how long a request waits for each page if an earlier list is recorded. It then waits for all pages for at
	// most upstreamTimeout.
	listWait = 10 * time.Second
	// listTimeout limits the reading of all pages of a list. Package blobs/remote limits the wait for each page.
	listTimeout = 5 * time.Minute
	// maxTags limits the length of a tag list.
	maxTags = 200_000
)

// listTTL returns how long a node caches a list. The minimum lets a client page through it.
func listTTL(from *meta.Proxied) time.Duration {
	return min(max(time.Duration(from.Proxy.GetFresh()), 5*time.Second), time.Minute)
}

// Tags returns all of the upstream's tags in byte order. The caller must not modify them. With a Doubt, they are the last
// recorded list. In that case, and if the proxy keeps removed tags, the cached tags are included. The last parameter is ignored.
func (p *Proxy) Tags(ctx context.Context, from *meta.Proxied, _ bool) ([]string, Doubt, error) {
	tags, doubt, err := fetchList(ctx, p, &p.tagLists, from, "", func(ctx context.Context, f *fetcher) ([]string, error) {
		tags, err := f.listTags(ctx)
		if errors.Is(err, errTooManyTags) {
			return nil, unavailable(from, fmt.Sprintf("has more than %d tags there, which is more than are listed", maxTags))
		}
		return tags, f.upstreamError(ctx, metav1.Noun_NOUN_REPOSITORY, "repository "+from.Upstream, err)
	})
	if (err != nil && !isAbsentUpstream(err)) || (doubt.Why == "" && !from.Proxy.GetKeepRemovedTags()) {
		return tags, doubt, err
	}
	cached, readErr := p.cachedTags(ctx, from)
	if readErr != nil || len(cached) == 0 {
		return tags, doubt, cmp.Or(readErr, err)
	}
	tags = slices.Concat(tags, cached)
	slices.Sort(tags)
	return slices.Compact(tags), doubt, nil
}

func (p *Proxy) cachedTags(ctx context.Context, from *meta.Proxied) (tags []string, err error) {
	err = p.viewLocal(ctx, func(v *meta.View) (err error) {
		tags, _, err = v.TagNames(from.Repository, "", maxTags)
		_, err = exists(err)
		return err
	})
	return tags, err
}

var errTooManyTags = errors.New("too many tags")

// listTags reads all pages of the upstream's tag list.
func (f *fetcher) listTags(ctx context.Context) (tags []string, _ error) {
	ctx, client, release := f.listClient(ctx)
	defer release()
	for tag, err := range client.Tags(ctx, f.from.Upstream) {
		switch {
		case err != nil:
			return nil, cmp.Or(context.Cause(ctx), err)
		case len(tags) == maxTags:
			return nil, errTooManyTags
		case meta.ParseTag(tag) == nil:
			tags = append(tags, tag)
		}
	}
	slices.Sort(tags)
	return slices.Compact(tags), nil
}

// Referrers is like Tags for the referrers of a manifest, sorted by digest. A manifest that the upstream lacks keeps
// its recorded referrers. If the upstream denies access, Referrers returns an error, because an empty list would claim that the
// image is unsigned.
func (p *Proxy) Referrers(ctx context.Context, from *meta.Proxied, subject meta.Digest, _ bool) ([]ocispec.Descriptor, Doubt, error) {
	all, doubt, err := fetchList(ctx, p, &p.referrers, from, subject, func(ctx context.Context, f *fetcher) ([]ocispec.Descriptor, error) {
		all, err := f.listReferrers(ctx, subject)
		if err == nil || errors.Is(err, remote.ErrNotFound) {
			all, err = f.keepReferrersIfDeleted(ctx, subject, all)
		}
		return all, f.upstreamError(ctx, metav1.Noun_NOUN_REPOSITORY, "repository "+from.Upstream, err)
	})
	if isUnknown(err) { // a 404 would mean that the referrers API is unsupported
		return nil, Doubt{}, meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PROXY, "%v", err)
	}
	return all, doubt, err
}

// keepReferrersIfDeleted returns the listed referrers, or the recorded ones if the upstream has deleted some along with their subject.
// The cache still serves the subject, which needs its signatures and VEX documents.
func (f *fetcher) keepReferrersIfDeleted(
	ctx context.Context, subject meta.Digest, listed []ocispec.Descriptor,
) ([]ocispec.Descriptor, error) {
	row, err := f.listing(ctx, f.from, subject)
	if len(row.GetList()) == 0 {
		return listed, err
	}
	recorded, _ := decodeList[ocispec.Descriptor](row.GetList()) // an unreadable record is replaced
	digests := digestsOf(listed)
	if !slices.ContainsFunc(digestsOf(recorded), func(d meta.Digest) bool { return !slices.Contains(digests, d) }) {
		return listed, nil
	}
	switch _, err := f.client.HeadManifest(ctx, f.from.Upstream, subject.String()); {
	case errors.Is(err, remote.ErrNotFound):
		return recorded, nil
	case err == nil, errors.Is(err, remote.ErrDenied), f.isPolicyDenial(err):
		return listed, nil
	default:
		return nil, err
	}
}

// listReferrers reads all pages of the upstream's list of referrers.
func (f *fetcher) listReferrers(ctx context.Context, subject meta.Digest) ([]ocispec.Descriptor, error) {
	ctx, client, release := f.listClient(ctx)
	defer release()
	all, err := client.SharingTagLists().Referrers(ctx, f.from.Upstream, godigest.Digest(subject.String()))
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	all = slices.DeleteFunc(all, func(d ocispec.Descriptor) bool {
		_, err := meta.ParseDigest(d.Digest.String())
		return err != nil
	})
	slices.SortFunc(all, func(a, b ocispec.Descriptor) int { return cmp.Compare(a.Digest, b.Digest) })
	return all, nil
}

// weighReferrers estimates the memory of a referrers list, in units of one long tag.
func weighReferrers(all []ocispec.Descriptor) (weight int) {
	const entry = 128
	for _, d := range all {
		weight += 3 + (len(d.ArtifactType)+len(d.MediaType)+len(d.Data))/entry + len(d.URLs)
		for key, value := range d.Annotations {
			weight += 1 + (len(key)+len(value))/entry
		}
	}
	return weight
}

// fetchList returns the result of request, or the recorded list with a Doubt. subject is empty for the tag list.
func fetchList[T any](ctx context.Context, p *Proxy, js *jobs[[]T], from *meta.Proxied, subject meta.Digest,
	request func(context.Context, *fetcher) ([]T, error),
) (list []T, _ Doubt, _ error) {
	recorded, err := p.listing(ctx, from, subject)
	if err != nil {
		return nil, Doubt{}, err
	}
	j, err := js.join(p, from, string(subject), func(ctx context.Context, f *fetcher, j *job[[]T]) error {
		ctx, cancel := context.WithTimeout(ctx, listTimeout)
		defer cancel()
		select {
		case j.slots.lists <- struct{}{}:
			defer func() { <-j.slots.lists }()
		case <-time.After(upstreamTimeout):
			return unavailable(from, "has too many pending list requests from this node")
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		f.client = f.client.OnPage(j.markProgress)
		list, err := request(ctx, f)
		if err == nil {
			j.result = list
			recordList(ctx, p, from, subject, list)
		}
		return err
	})
	switch {
	case err != nil:
	case len(recorded.GetList()) > 0:
		list, err = j.waitWhileProgressing(ctx, from, listWait, upstreamTimeout)
	default:
		list, err = j.wait(ctx)
	}
	if err == nil || ctx.Err() != nil || isAbsentUpstream(err) || len(recorded.GetList()) == 0 {
		return list, Doubt{}, err
	}
	memory := p.cfg.Memory.Listings.Reserve()
	defer memory.Release()
	if err := memory.Grow(ctx, recordedListCost*int64(len(recorded.GetList()))); err != nil {
		return nil, Doubt{}, err
	}
	list, decodeErr := decodeList[T](recorded.GetList())
	if decodeErr != nil {
		return nil, Doubt{}, fmt.Errorf("read the recorded list of %s: %w", from.Repository, decodeErr)
	}
	return list, p.markStale(fmt.Errorf("%w, so its last complete list is served", err), 0), nil
}
