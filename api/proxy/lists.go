package proxy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	godigest "github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Lists are the upstream's, and are not kept in the ledger. When it cannot be asked, the caller lists what was fetched: only that
// could be pulled anyway.

const (
	// listPatience is how long a list waits for the upstream if a part of it is here. A long one has many pages.
	listPatience = 10 * time.Second
	// maxTags bounds a list of tags.
	maxTags = 200_000
)

// listFresh is for how long a node answers with the list that it has: at least while a client turns the pages.
func listFresh(from *meta.Proxied) time.Duration {
	return min(max(time.Duration(from.Proxy.GetFresh()), 5*time.Second), time.Minute)
}

// Tags answers the upstream's tags in byte order; they must not be changed. here says that the caller has some of its own: with a
// Doubt it is to answer those.
func (p *Proxy) Tags(ctx context.Context, from *meta.Proxied, here bool) ([]string, Doubt, error) {
	return listed(ctx, p, &p.tagLists, from, "", here, func(ctx context.Context, e *errand) (tags []string, err error) {
		for tag, failed := range e.client.Tags(ctx, from.Upstream) {
			if err = failed; len(tags) == maxTags {
				return nil, unavailable(from, fmt.Sprintf("has more than %d tags there, which is more than are listed", maxTags))
			}
			if meta.ParseTag(tag) == nil {
				tags = append(tags, tag)
			}
		}
		slices.Sort(tags)
		return slices.Compact(tags), e.asked(ctx, metav1.Noun_NOUN_REPOSITORY, "repository "+from.Upstream, err)
	})
}

// Referrers is Tags for what refers to a manifest, by digest. A repository that the upstream does not have has none. One
// that it refuses to speak of may have some, and an empty list would say that an image is not signed.
func (p *Proxy) Referrers(ctx context.Context, from *meta.Proxied, subject meta.Digest, here bool) ([]ocispec.Descriptor, Doubt, error) {
	all, doubt, err := listed(ctx, p, &p.referrers, from, string(subject), here, func(ctx context.Context, e *errand) ([]ocispec.Descriptor, error) {
		all, err := e.client.Referrers(ctx, from.Upstream, godigest.Digest(subject.String()))
		all = slices.DeleteFunc(all, func(d ocispec.Descriptor) bool {
			_, err := meta.ParseDigest(d.Digest.String())
			return err != nil
		})
		slices.SortFunc(all, func(a, b ocispec.Descriptor) int { return cmp.Compare(a.Digest, b.Digest) })
		return all, e.asked(ctx, metav1.Noun_NOUN_REPOSITORY, "repository "+from.Upstream, err)
	})
	switch {
	case absent(err):
		return nil, Doubt{}, nil
	case isUnknown(err): // and 404 would say that there is no such API
		return nil, Doubt{}, meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PROXY, "%v", err)
	}
	return all, doubt, err
}

// weighReferrers counts as one entry what takes the memory of a long tag.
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

func listed[T any](ctx context.Context, p *Proxy, js *jobs[[]T], from *meta.Proxied, what string, here bool,
	ask func(context.Context, *errand) ([]T, error),
) (list []T, _ Doubt, err error) {
	j, err := js.join(p, from, what, func(ctx context.Context, e *errand, j *job[[]T]) error {
		ctx, cancel := context.WithTimeout(ctx, askTime)
		defer cancel()
		select {
		case j.share.lists <- struct{}{}:
			defer func() { <-j.share.lists }()
		case <-ctx.Done():
			return unavailable(from, "has too many pending list requests from this node")
		}
		list, err := ask(ctx, e)
		if err == nil {
			j.result = list
		}
		return err
	})
	switch {
	case err != nil:
	case here:
		list, err = j.within(ctx, from, listPatience)
	default:
		list, err = j.wait(ctx)
	}
	if err == nil || ctx.Err() != nil || absent(err) || !here {
		return list, Doubt{}, err
	}
	return nil, p.doubt(fmt.Errorf("%w, so only what was fetched is listed", err), 0), nil
}
