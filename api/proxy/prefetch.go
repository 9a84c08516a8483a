package proxy

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file fetches the content that signature verification and scans need and that no client requested (PROXY-7).

const (
	// maxPrefetched limits the platforms of an index, and the referrers of a manifest, that are fetched without a request.
	maxPrefetched = 32
	// maxSigned limits the manifests whose signatures one pull fetches: an image and the indexes that list it.
	maxSigned = 8
	// parallelLayers is the number of layers of one manifest that are fetched concurrently.
	parallelLayers = 4
	// signatureTimeout limits the fetch and the verification of an image's signatures.
	signatureTimeout = 20 * time.Second
)

// FetchLayers returns when a proxy's repository has the configuration and all layers of a manifest. It does nothing in other
// repositories.
func (p *Proxy) FetchLayers(ctx context.Context, repository string, manifest meta.Digest) error {
	from, absent, err := p.absentLayers(ctx, repository, manifest)
	if err != nil {
		return err
	}
	return p.downloadLayers(ctx, from, absent)
}

// prefetchLayers is like FetchLayers, but skips the layers that the project's quota would reject. No client waits for them,
// and every pull would download them again.
func (f *fetcher) prefetchLayers(ctx context.Context, manifest meta.Digest) error {
	from, absent, err := f.absentLayers(ctx, f.from.Repository, manifest)
	if err != nil {
		return err
	}
	return f.downloadLayers(ctx, from, slices.DeleteFunc(absent, func(d meta.Digest) bool {
		return f.exceedsQuota(ctx, d, f.knownSize(ctx, d))
	}))
}

func (p *Proxy) downloadLayers(ctx context.Context, from *meta.Proxied, layers []meta.Digest) error {
	var group errgroup.Group
	group.SetLimit(parallelLayers)
	for _, d := range layers {
		group.Go(func() error {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			j, err := p.joinDownload(from, d)
			if err != nil {
				return err
			}
			select {
			case <-j.done:
				return j.err
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		})
	}
	return group.Wait()
}

func (p *Proxy) absentLayers(
	ctx context.Context, repository string, manifest meta.Digest,
) (from *meta.Proxied, absent []meta.Digest, err error) {
	err = p.viewLocal(ctx, func(v *meta.View) (err error) {
		if from, err = v.Proxies().Of(repository); from == nil {
			return err
		}
		row, err := v.Manifest(repository, manifest)
		for _, d := range row.GetBlobs() {
			if _, err := v.Blob(repository, meta.Digest(d)); isUnknown(err) {
				absent = append(absent, meta.Digest(d))
			} else if err != nil {
				return err
			}
		}
		return err
	})
	return from, absent, err
}

// prefetchPlatforms starts to fetch the platforms of an index if a vulnerability policy covers its repository, so that they are
// scanned before their first pull. A platform that is skipped or fails is fetched when a client requests it.
func (p *Proxy) prefetchPlatforms(ctx context.Context, from *meta.Proxied, d meta.Digest) {
	var index ocispec.Index
	err := p.viewLocal(ctx, func(v *meta.View) error {
		if scans, err := v.Proxies().ScansPlatforms(from.Repository); !scans {
			return err
		}
		body, err := v.ManifestBody(d)
		return cmp.Or(err, meta.UnmarshalManifest(body, &index))
	})
	// Attestations are not scanned. Windows images are large, and often have layers that no scanner is allowed to fetch.
	platforms := slices.DeleteFunc(index.Manifests, func(m ocispec.Descriptor) bool {
		return m.Platform != nil && (m.Platform.OS == "unknown" || m.Platform.OS == "windows")
	})
	if err != nil || len(platforms) == 0 {
		return
	}
	_, _ = p.platforms.join(p, from, string(d), func(ctx context.Context, f *fetcher, _ *job[struct{}]) error {
		for _, m := range platforms[:min(len(platforms), maxPrefetched)] {
			if !f.hasSparePulls() {
				return nil
			}
			if err := f.fetchDescribed(ctx, m); err != nil {
				return err
			}
		}
		return nil
	})
}

// hasSparePulls reports whether manifests may be fetched without a request. The second half of the upstream's pull limit is
// reserved for clients.
func (f *fetcher) hasSparePulls() bool {
	b := f.client.Budget()
	return 2*b.Remaining >= b.Limit
}

// fetchDescribed fetches a manifest that the upstream has listed, and ignores an entry that does not resolve.
func (f *fetcher) fetchDescribed(ctx context.Context, m ocispec.Descriptor) error {
	if d, parseErr := meta.ParseDigest(m.Digest.String()); parseErr == nil {
		if err := f.manifest(ctx, f.from, d); !isAbsentUpstream(err) {
			return err
		}
	}
	return nil
}

// FetchSignatures fetches the upstream's signatures for an image that does not meet a signature policy, and waits until
// the leader has verified them. It waits only briefly unless denied is set, which means that the pull fails without them.
// An error means that the upstream may have a signature that could not be fetched.
func (p *Proxy) FetchSignatures(ctx context.Context, from *meta.Proxied, d meta.Digest, denied bool) error {
	var subjects []meta.Digest
	err := p.viewLocal(ctx, func(v *meta.View) error {
		lacks, err := v.Proxies().LacksSignature(from.Repository, d, time.Now().UnixNano())
		if lacks && err == nil {
			subjects, err = withIndexes(v, from.Repository, d)
		}
		return err
	})
	if err != nil || len(subjects) == 0 {
		return err
	}
	j, err := p.signatures.join(p, from, string(d), func(ctx context.Context, f *fetcher, _ *job[struct{}]) error {
		ctx, cancel := context.WithTimeout(ctx, signatureTimeout)
		defer cancel()
		err := f.fetchAttached(ctx, subjects, ".sig", isSignature)
		return cmp.Or(err, f.awaitVerification(ctx, subjects))
	})
	switch {
	case err != nil:
	case denied:
		_, err = j.wait(ctx)
	default:
		_, err = j.waitAtMost(ctx, from, tagWait)
	}
	if err == nil || isBlockedLocally(err) { // a freeze or tag protection blocked the fetch, so the cached signatures are final
		return nil
	}
	return p.viewLocal(ctx, func(v *meta.View) error { // despite the error, the signature may have been fetched by tag or as a referrer
		if lacks, readErr := v.Proxies().LacksSignature(from.Repository, d, time.Now().UnixNano()); !lacks {
			return readErr
		}
		return err
	})
}

// FetchVEX fetches the attestations of a denied image and its platforms, if they may be trusted. The scan of the same digest in another
// repository can deny a first pull before the leader has fetched them. After a failure the denial stands, and the leader retries.
func (p *Proxy) FetchVEX(ctx context.Context, from *meta.Proxied, d meta.Digest) {
	if !policy.Covers(p.cfg.TrustedVEX, from.Repository) {
		return
	}
	j, err := p.signatures.join(p, from, "vex "+string(d), func(ctx context.Context, _ *fetcher, _ *job[struct{}]) error {
		ctx, cancel := context.WithTimeout(ctx, signatureTimeout)
		defer cancel()
		var platforms []meta.Digest
		err := p.viewLocal(ctx, func(v *meta.View) (err error) {
			platforms, err = v.Platforms(from.Repository, d)
			return err
		})
		for _, platform := range platforms[:min(len(platforms), maxPrefetched)] {
			err = cmp.Or(err, p.FetchAttestations(ctx, from.Repository, platform))
		}
		return err
	})
	if err == nil {
		_, _ = j.wait(ctx)
	}
}

// FetchAttestations fetches the manifests of the attestations and other referrers that the upstream has for an image and for the
// indexes that list it, except signatures. It does nothing outside a proxy's repositories.
func (p *Proxy) FetchAttestations(ctx context.Context, repository string, d meta.Digest) error {
	var from *meta.Proxied
	var subjects []meta.Digest
	err := p.viewLocal(ctx, func(v *meta.View) (err error) {
		if from, err = v.Proxies().Of(repository); from != nil {
			subjects, err = withIndexes(v, repository, d)
		}
		return err
	})
	if err != nil || from == nil {
		return err
	}
	f, err := p.newFetcher(ctx, from)
	if err != nil {
		return err
	}
	return f.fetchAttached(ctx, subjects, ".att", func(r ocispec.Descriptor) bool { return !isSignature(r) })
}

// withIndexes returns d and up to maxSigned indexes that list it.
func withIndexes(v *meta.View, repository string, d meta.Digest) ([]meta.Digest, error) {
	indexes, err := v.Users(repository, d, maxSigned)
	return append([]meta.Digest{d}, slices.DeleteFunc(indexes, func(index meta.Digest) bool { return index == d })...), err
}

// isSignature reports whether a referrer may hold a signature. Sigstore bundles hold attestations too.
func isSignature(r ocispec.Descriptor) bool {
	const signaturePredicate = "https://sigstore.dev/cosign/sign/v1"
	// Some registries list a referrer with the media type of its empty configuration in place of its artifact type.
	untyped := r.ArtifactType == "" || r.ArtifactType == ocispec.MediaTypeEmptyJSON
	return (untyped || meta.IsSignatureType(r.ArtifactType)) &&
		cmp.Or(r.Annotations["dev.sigstore.bundle.predicateType"], signaturePredicate) == signaturePredicate
}

// fetchAttached fetches, for each subject, the manifest under cosign's tag with the given suffix, and the referrers for
// which wanted returns true. It continues after an error, because an upstream may support only one of the two methods,
// and returns the first error.
func (f *fetcher) fetchAttached(
	ctx context.Context, subjects []meta.Digest, suffix string, wanted func(ocispec.Descriptor) bool,
) (first error) {
	for _, subject := range subjects {
		if tag := cosignTag(subject, suffix); meta.SubjectOfTag(tag) != "" {
			if _, _, err := f.Tag(ctx, f.from, tag, nil); !isAbsentUpstream(err) {
				first = cmp.Or(first, err)
			}
		}
		all, doubt, err := f.Referrers(ctx, f.from, subject, false)
		if doubt.Why != "" { // the upstream may have added a signature since
			err = unavailable(f.from, "does not list the referrers of "+subject.String())
		}
		first = cmp.Or(first, err)
		all = slices.DeleteFunc(slices.Clone(all), func(r ocispec.Descriptor) bool { return !wanted(r) })
		for _, referrer := range all[:min(len(all), maxPrefetched)] {
			first = cmp.Or(first, f.fetchDescribed(ctx, referrer))
		}
	}
	return first
}

func cosignTag(d meta.Digest, suffix string) string {
	return strings.Replace(d.String(), ":", "-", 1) + suffix
}

// awaitVerification requests the verification of the signatures that have no current result, and waits for it. A timeout
// is not an error: the policy then reports the image as not verified yet.
func (f *fetcher) awaitVerification(ctx context.Context, subjects []meta.Digest) error {
	for requested := false; ; requested = true {
		var wanted []*metav1.Wanted
		err := f.viewLocal(ctx, func(v *meta.View) error {
			for _, d := range subjects {
				if verified, err := v.Examined(f.from.Repository, d); err != nil {
					return err
				} else if !verified {
					wanted = append(wanted, &metav1.Wanted{
						Examination: metav1.Examination_EXAMINATION_SIGNATURES,
						Repository:  f.from.Repository,
						Digest:      d.Bytes(),
					})
				}
			}
			return nil
		})
		if err == nil && len(wanted) > 0 && !requested {
			_, err = f.cfg.Ledger.Propose(ctx, &metav1.Command{
				Envelope: systemCaller().Envelope,
				Kind:     &metav1.Command_WantExaminations{WantExaminations: &metav1.WantExaminations{Wanted: wanted}},
			})
		}
		switch {
		case errors.Is(ctx.Err(), context.DeadlineExceeded):
			return nil
		case err != nil, len(wanted) == 0:
			return err
		case !sleep(ctx, maxLockPoll):
			return nil
		}
	}
}
