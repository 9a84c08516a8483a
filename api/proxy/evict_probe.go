package proxy

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"time"

	godigest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// upstreamWorks reports whether the upstream serves pulls from an image's repository. Otherwise the image is not evicted by age,
// because it could not be fetched again. A scan probes each repository once, and none after the upstream has failed to respond.
func (s *evictionScan) upstreamWorks(ctx context.Context, img image) bool {
	down := s.failure != nil && responseOf(s.failure).Status == 0
	if works, known := s.probed[img.repository]; known || down {
		return works
	}
	health.Allow(ctx, upstreamTimeout)
	ctx, cancel := context.WithTimeout(ctx, upstreamTimeout)
	defer cancel()
	err := s.probePull(ctx, img)
	s.probed[img.repository] = err == nil
	if err != nil {
		s.failure = err
	}
	if !errors.Is(ctx.Err(), context.Canceled) && (err != nil || s.failure == nil) {
		s.recordHealth(ctx, s.proxy, err)
	}
	return err == nil
}

// maxProbedTags limits the upstream requests for one image. An image with more tags is kept.
const maxProbedTags = 100

// mayBeLastCopy reports whether the cache keeps removed tags, and the upstream does not confirm all tags of an image.
// It checks the digest of an image that never had a tag, because a runtime that pulls TAG@DIGEST does not send the tag.
func (s *evictionScan) mayBeLastCopy(ctx context.Context, img image) bool {
	if !s.proxy.GetKeepRemovedTags() || img.Digest == "" {
		return false
	}
	var from *meta.Proxied
	var references []string
	err := s.viewLocal(ctx, func(v *meta.View) (err error) {
		from, _ = v.Proxies().Of(img.repository) // nil if the cache may no longer serve the repository
		references, err = v.TagsOf(img.repository, img.Digest, maxProbedTags+1)
		if len(references) > 0 || err != nil {
			return err
		}
		former, err := v.TagsEver(img.repository, img.Digest)
		if len(former) == 0 {
			references = []string{img.Digest.String()}
		}
		return err
	})
	if err != nil || from == nil {
		return err != nil
	}
	isWithdrawn := func(reference string) bool { return !s.withdrawn[img.repository+":"+reference].IsZero() }
	if len(references) > maxProbedTags || slices.ContainsFunc(references, isWithdrawn) || !s.upstreamWorks(ctx, img) {
		return true
	}
	health.Allow(ctx, upstreamTimeout)
	ctx, cancel := context.WithTimeout(ctx, upstreamTimeout)
	defer cancel()
	client, err := s.cfg.Upstream(ctx, s.proxy.GetRemote())
	for i := 0; i < len(references) && err == nil; i++ {
		_, err = client.HeadManifest(ctx, from.Upstream, references[i])
		if errors.Is(err, remote.ErrNotFound) {
			s.withdrawn[img.repository+":"+references[i]] = time.Now()
		}
	}
	return err != nil
}

// probePull requests an image's manifest and the start of one blob, without using up a pull limit. A withdrawn image is no failure.
func (s *evictionScan) probePull(ctx context.Context, img image) (err error) {
	f := &fetcher{Proxy: s.Proxy}
	if f.client, err = s.cfg.Upstream(ctx, s.proxy.GetRemote()); err != nil {
		return err
	}
	err = s.viewLocal(ctx, func(v *meta.View) error {
		f.from, _ = v.Proxies().Of(img.repository) // nil if the cache may no longer fetch the repository
		return nil
	})
	if err != nil || f.from == nil || img.Digest == "" {
		return errors.Join(err, f.client.Ping(ctx))
	}
	err = f.probeManifest(ctx, img.Digest, func() bool { return f.client.Budget().Remaining == 0 }) // no limit, or none left to use up
	if blobs := slices.Sorted(maps.Keys(img.Blobs)); err == nil && len(blobs) > 0 {
		var in io.ReadCloser
		if in, _, err = f.client.OpenBlob(ctx, f.from.Upstream, godigest.Digest(blobs[0].String()), 0); err == nil {
			return in.Close()
		}
	}
	if errors.Is(err, remote.ErrNotFound) || f.isPolicyDenial(err) {
		return nil
	}
	return err
}
