package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// tagWait is how long a request for a cached tag waits for revalidation. The job continues afterwards.
	tagWait = 2 * time.Second
	// upstreamTimeout limits a job that fetches no layer. It is below containerd's response header timeout of 30 seconds.
	upstreamTimeout = 25 * time.Second
	// confirmInterval is the minimum time between two writes that record a tag's revalidation, for a proxy that
	// revalidates on every pull.
	confirmInterval = time.Minute
	// maxClockSkew is how far the leader's clock may be ahead of this node's. A revalidation further in the future counts
	// as expired.
	maxClockSkew = 5 * time.Second
	// tagTries limits the attempts to fetch a tag that keeps changing.
	tagTries = 3
)

// Doubt marks a response as stale, because the upstream could not confirm it. The zero value means not stale.
type Doubt struct {
	// Why is the reason, as a sentence for the client.
	Why string
	// Age is the time since the upstream last confirmed the content, or 0 if unknown.
	Age time.Duration
}

func (p *Proxy) markStale(cause error, age time.Duration) Doubt {
	p.stale.Add(1)
	return Doubt{cause.Error(), age}
}

func ageOf(tag *metav1.Tag) time.Duration { return time.Since(time.Unix(0, meta.Confirmed(tag))) }

// Fresh reports whether a tag can be served without revalidation (PROXY-6). tag may be nil.
func Fresh(from *meta.Proxied, tag *metav1.Tag) bool {
	age, fresh := ageOf(tag), time.Duration(from.Proxy.GetFresh())
	return tag != nil && fresh > 0 && age < fresh && age > -maxClockSkew
}

// Tag revalidates a tag that is not Fresh and returns its digest, fetching the manifest if necessary. cached is the tag's
// row, or nil. If no digest of the tag has reached the minimum age, Tag returns one that is waiting: the caller must check
// meta.Wait.
func (p *Proxy) Tag(ctx context.Context, from *meta.Proxied, tag string, cached *metav1.Tag) (d meta.Digest, _ Doubt, err error) {
	j, err := p.tags.join(p, from, tag, func(ctx context.Context, f *fetcher, j *job[meta.Digest]) (err error) {
		j.result, err = f.revalidate(ctx, tag)
		return err
	})
	d, doubt, err := awaitRevalidation(ctx, p, from, tag, cached, meta.Digest(cached.GetDigest()), j, err)
	if doubt.Why != "" && j != nil {
		if _, cause := j.waitAtMost(ctx, from, 0); isBlockedLocally(cause) || isAbsentUpstream(cause) { // the tag keeps an old digest
			err = p.Confirm(ctx, from, d)
		}
	}
	return d, doubt, err
}

// awaitRevalidation takes the result of jobs.join and returns the job's result. If the job fails and the cached tag may
// still be served, it returns stale.
func awaitRevalidation[T any](
	ctx context.Context, p *Proxy, from *meta.Proxied, tag string, cached *metav1.Tag, stale T, j *job[T], err error,
) (result T, _ Doubt, _ error) {
	age, limit := max(ageOf(cached), 0), time.Duration(from.Proxy.GetStale())
	usable := cached != nil && (limit == 0 || age < limit)
	switch {
	case err != nil:
	case usable:
		result, err = j.waitAtMost(ctx, from, tagWait)
	default:
		result, err = j.wait(ctx)
	}
	removed := isAbsentUpstream(err)
	switch {
	case err == nil || ctx.Err() != nil || cached == nil || isDeniedUpstream(err) || (removed && !from.Proxy.GetKeepRemovedTags()):
		return result, Doubt{}, err
	case usable || removed || isBlockedLocally(err):
		return stale, p.markStale(err, age), nil
	case errors.As(err, new(rateLimitedError)):
		return result, Doubt{}, err
	}
	return result, Doubt{}, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_PROXY,
		"tag %s: was last confirmed %s ago, and is served for %s: %v", tag, age.Round(time.Second), limit, err)
}

// isBlockedLocally reports whether tag protection, a pin or a freeze prevents following the upstream (META-10, META-13,
// META-15).
func isBlockedLocally(err error) bool {
	noun := meta.NounOf(err)
	return meta.KindOf(err) == metav1.Kind_KIND_IMMUTABLE || noun == metav1.Noun_NOUN_PIN || noun == metav1.Noun_NOUN_FREEZE
}

// errMoved means that a tag changed, locally or upstream, during the fetch.
var errMoved = errors.New("the tag moves while it is fetched")

func (f *fetcher) revalidate(ctx context.Context, tag string) (d meta.Digest, err error) {
	ctx, cancel := context.WithTimeout(ctx, upstreamTimeout)
	defer cancel()
	for range tagTries {
		if d, err = f.resolve(ctx, tag); !errors.Is(err, errMoved) {
			break
		}
	}
	return d, err
}

// tagState is the local state of a tag. Any field may be nil.
type tagState struct {
	cached   *metav1.Tag
	upstream *metav1.UpstreamTag
	// due lists the newer digests that have reached the minimum age, newest first.
	due []meta.Digest
}

func (f *fetcher) readTag(ctx context.Context, tag string) (s tagState, err error) {
	err = f.viewLocal(ctx, func(v *meta.View) (err error) {
		if s.cached, err = v.Tag(f.from.Repository, tag); err != nil && !isUnknown(err) {
			return err
		}
		if s.upstream, err = v.Proxies().UpstreamTag(f.from.Repository, tag); err != nil {
			return err
		}
		s.due, err = v.Proxies().DueDigests(f.from, tag, time.Now().UnixNano())
		return err
	})
	return s, err
}

// resolve resolves a tag with HEAD, which Docker Hub does not count as a pull, and then fetches the manifest by digest.
func (f *fetcher) resolve(ctx context.Context, tag string) (meta.Digest, error) {
	state, err := f.readTag(ctx, tag)
	row := state.cached
	if err != nil || (Fresh(f.from, row) && len(state.due) == 0) { // another job, perhaps on another node, has just revalidated it
		return meta.Digest(row.GetDigest()), err
	}
	head, err := f.headManifest(ctx, tag)
	if row != nil && isDeniedUpstream(err) {
		_ = f.checkStillOffered(ctx, meta.Digest(row.GetDigest())) // records whether the cached digest is denied too
	}
	if err != nil {
		return "", f.dropIfWithdrawn(ctx, tag, state, err)
	}
	d, err := f.digestOf(tag, head)
	if err != nil {
		return "", err
	}
	if d != meta.Digest(row.GetDigest()) {
		if err := f.Manifest(ctx, f.from, d); isUnknown(err) {
			return "", errMoved
		} else if err != nil {
			return "", f.dropIfWithdrawn(ctx, tag, state, err)
		}
	}
	if f.followsWithDelay(tag) {
		served, admitted, err := f.advance(ctx, tag, state, d)
		if err != nil || !admitted {
			return d, err
		}
		d = served
	}
	if f.client.IsPontoon() {
		if err := f.checkStillOffered(ctx, d); err != nil && !isAbsentUpstream(err) {
			return "", f.dropIfWithdrawn(ctx, tag, state, err)
		}
	}
	if f.wasJustConfirmed(row, d) {
		return d, nil
	}
	return d, f.followTag(ctx, &metav1.FollowTag{Tag: tag, Digest: d.Bytes(), Before: row.GetDigest()})
}

// headManifest sends a HEAD request for a tag or digest.
func (f *fetcher) headManifest(ctx context.Context, reference string) (ocispec.Descriptor, error) {
	readCtx, client, release := f.manifestClient(ctx)
	defer release()
	head, err := client.HeadManifest(readCtx, f.from.Upstream, reference)
	if strings.Contains(reference, ":") {
		return head, f.upstreamError(ctx, metav1.Noun_NOUN_MANIFEST, "manifest "+reference, err)
	}
	// Artifactory can respond with 403 for a missing tag, which is not a failure of the upstream.
	if f.known && responseOf(err).Status == http.StatusForbidden && !f.isPolicyDenial(err) {
		switch tags, listErr := f.listTags(ctx); {
		case listErr != nil: // report the denial
		case slices.Contains(tags, reference): // the tag may have been pushed since the denial
			head, err = client.HeadManifest(readCtx, f.from.Upstream, reference)
		default:
			err = remote.ErrNotFound
		}
	}
	return head, f.upstreamError(ctx, metav1.Noun_NOUN_TAG, "tag "+reference, err)
}

func (f *fetcher) digestOf(tag string, head ocispec.Descriptor) (meta.Digest, error) {
	d, err := meta.ParseDigest(head.Digest.String())
	if err != nil {
		return "", unavailable(f.from, "names tag "+tag+" by a digest that is not supported")
	}
	return d, nil
}

// wasJustConfirmed reports whether a proxy that revalidates on every pull can skip the write for an unchanged tag.
func (f *fetcher) wasJustConfirmed(row *metav1.Tag, d meta.Digest) bool {
	return d == meta.Digest(row.GetDigest()) && f.from.Proxy.GetFresh() == 0 && ageOf(row).Abs() < confirmInterval
}

// dropIfWithdrawn deletes a tag if cause says that the upstream has removed or denied it, because the next outage would
// serve it again. It returns the error for the client.
func (f *fetcher) dropIfWithdrawn(ctx context.Context, tag string, state tagState, cause error) error {
	removed, denied := isAbsentUpstream(cause), isDeniedUpstream(cause)
	if state.upstream != nil && (removed || (denied && !f.followsWithDelay(tag))) {
		f.forgetTag(ctx, tag)
	}
	if state.cached != nil && (denied || (removed && !f.from.Proxy.GetKeepRemovedTags())) {
		if err := f.followTag(ctx, &metav1.FollowTag{Tag: tag, Before: state.cached.GetDigest()}); err != nil && !denied {
			return err
		}
	}
	return cause
}

func (f *fetcher) noteTag(ctx context.Context, note *metav1.NoteUpstreamTag) error {
	note.Repository = f.from.Repository
	_, err := f.repo.Propose(ctx, &metav1.Command{Kind: &metav1.Command_NoteUpstreamTag{NoteUpstreamTag: note}})
	return err
}

// forgetTag deletes what noteTag has recorded.
func (f *fetcher) forgetTag(ctx context.Context, tag string) {
	if err := f.noteTag(ctx, &metav1.NoteUpstreamTag{Tag: tag}); err != nil {
		f.reportNotStored(ctx, "tag "+tag, err)
	}
}

// followTag sets a cached tag, or deletes it if the digest is empty. It returns an error only if a local rule blocks the
// change, the tag has moved, or the tag may not be served uncached.
func (f *fetcher) followTag(ctx context.Context, follow *metav1.FollowTag) error {
	follow.Repository = f.from.Repository
	_, err := f.repo.Propose(ctx, &metav1.Command{Kind: &metav1.Command_FollowTag{FollowTag: follow}})
	switch {
	case err == nil || isBlockedLocally(err):
		return err
	case meta.KindOf(err) == metav1.Kind_KIND_PRECONDITION || isUnknown(err):
		return errMoved
	}
	f.reportNotStored(ctx, "tag "+follow.GetTag(), err)
	d := meta.Digest(follow.GetDigest())
	if d == "" || d == meta.Digest(follow.GetBefore()) {
		return nil
	}
	return f.serveUncached(ctx, follow.GetTag(), d, err)
}

// serveUncached returns nil if clients may get the digest d for a tag that could not be cached because of cause. If rules apply to the
// tag, it first records the digest outside the quota (PROXY-11).
func (f *fetcher) serveUncached(ctx context.Context, tag string, d meta.Digest, cause error) error {
	var required, record bool
	err := f.viewLocal(ctx, func(v *meta.View) error {
		required = v.Proxies().NeedsTagRecord(f.from.Repository, tag)
		record = v.Proxies().RecordsServedTags() && (required || v.Gated(f.from.Repository, tag))
		return nil
	})
	if err != nil {
		return err
	}
	if record {
		cause = f.noteTag(ctx, &metav1.NoteUpstreamTag{Tag: tag, Digest: d.Bytes(), Served: true})
	}
	if !required { // without the record, a pull by digest lacks at most a warning
		return nil
	}
	return cause
}

func (f *fetcher) reportNotStored(ctx context.Context, item string, cause error) {
	if !errors.Is(ctx.Err(), context.Canceled) {
		f.notStored.Add(1)
		f.cfg.Log.WarnContext(ctx, "a pull-through cache could not store the fetched content, and will fetch it again",
			"repository", f.from.Repository, "what", item, "error", cause)
	}
}

// Manifest fetches a manifest, unmodified, unless the repository has it. It does not wait for the manifest's layers or
// platforms.
func (p *Proxy) Manifest(ctx context.Context, from *meta.Proxied, d meta.Digest) error {
	err := p.manifest(ctx, from, d)
	if err == nil {
		p.prefetchPlatforms(ctx, from, d)
	}
	return err
}

func (p *Proxy) manifest(ctx context.Context, from *meta.Proxied, d meta.Digest) error {
	j, err := p.manifests.join(p, from, string(d), func(ctx context.Context, f *fetcher, j *job[struct{}]) error {
		ctx, cancel := context.WithTimeout(ctx, upstreamTimeout)
		defer cancel()
		lock := fetchLock{fetcher: f, lock: lockName(from.Repository, d), present: func(v *meta.View) (bool, error) {
			row, err := v.Manifest(from.Repository, d)
			if row.GetLarge() {
				_, err = v.BlobLocation(d) // a lost body is fetched again (BLOB-7)
			}
			return exists(err)
		}}
		return lock.fetchOnce(ctx, func() error {
			err := f.fetchManifest(ctx, d)
			if err == nil {
				f.cacheDescribedTags(ctx, d)
				j.markReady() // clients need not wait for the lock's release
			}
			return err
		})
	})
	if err == nil {
		_, err = j.wait(ctx)
	}
	return err
}

func (f *fetcher) fetchManifest(ctx context.Context, d meta.Digest) error {
	item := "manifest " + d.String()
	readCtx, client, release := f.manifestClient(ctx)
	defer release()
	got, err := f.getManifest(readCtx, client, d)
	if err := f.upstreamError(ctx, metav1.Noun_NOUN_MANIFEST, item, err); err != nil {
		return err
	}
	f.manifestCount.fetched.Add(uint64(len(got.Body)))
	m, err := push.ParseManifest(d, meta.ManifestType(got.MediaType, got.Body), got.Body)
	if err != nil {
		return unavailable(f.from, fmt.Sprintf("has %s in a form that is not accepted here: %v", item, err))
	}
	return retryPush(ctx, func() error { return f.repo.Put(ctx, m, nil, nil) }, func() bool { return true })
}

// getManifest requests a manifest by digest. Some upstreams serve manifests only by tag. The client handles that if it has
// resolved the tag itself, but the HEAD request may have reached another node.
func (f *fetcher) getManifest(ctx context.Context, client *remote.Client, d meta.Digest) (remote.Manifest, error) {
	got, err := client.GetManifest(ctx, f.from.Upstream, d.String())
	if status := responseOf(err).Status; status != http.StatusNotFound && status != http.StatusInternalServerError {
		return got, err
	}
	tags, _, _ := f.describedTags(ctx, d) // without tags, the upstream's error stands
	for tag := range tags {
		if head, headErr := client.HeadManifest(ctx, f.from.Upstream, tag); headErr == nil && head.Digest.String() == d.String() {
			return client.GetManifest(ctx, f.from.Upstream, d.String())
		}
	}
	return got, err
}

// retryPush retries a push after transient errors, such as a leader change or a brief store outage, while canRetry
// returns true.
func retryPush(ctx context.Context, attempt func() error, canRetry func() bool) (err error) {
	const tries = 3
	for i := 1; ; i++ {
		if err = attempt(); i == tries || !isTransient(err) || !canRetry() || !sleep(ctx, time.Duration(i)*time.Second) {
			return err
		}
	}
}
