package proxy

import (
	"cmp"
	"context"
	"net/http"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxCheckedIndexes limits the upstream requests for the indexes of one deleted manifest.
const maxCheckedIndexes = 20

// Confirm returns an error if the upstream's policy denies a cached manifest (PROXY-12). If the upstream fails or is slow, its last
// decision applies.
func (p *Proxy) Confirm(ctx context.Context, from *meta.Proxied, d meta.Digest) error {
	recorded := p.viewLocal(ctx, func(v *meta.View) error { return v.Proxies().UpstreamDenial(from.Repository, d) })
	checks := &p.confirmations
	if recorded != nil {
		checks = &p.denials
	}
	j, err := checks.join(p, from, string(d), func(ctx context.Context, f *fetcher, _ *job[struct{}]) error {
		if recorded == nil && f.client.IsOtherProduct() {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, upstreamTimeout)
		defer cancel()
		return f.checkStillOffered(ctx, d)
	})
	if err == nil {
		_, err = j.waitAtMost(ctx, from, tagWait)
	}
	if err == nil || isDeniedUpstream(err) {
		return err
	}
	return cmp.Or(recorded, ctx.Err())
}

// checkStillOffered returns an error unless the upstream still serves a manifest, and records whether its policy denies the manifest.
func (f *fetcher) checkStillOffered(ctx context.Context, d meta.Digest) error {
	err := f.upstreamError(ctx, metav1.Noun_NOUN_MANIFEST, "manifest "+d.String(), f.probeManifest(ctx, d, f.client.IsPontoon))
	if isAbsentUpstream(err) && f.client.IsPontoon() {
		err = cmp.Or(f.denialOfIndexes(ctx, d), err)
	}
	var denial string
	if isDeniedUpstream(err) {
		denial = err.Error()
	} else if err != nil {
		return err
	}
	var changed bool
	readErr := f.viewLocal(ctx, func(v *meta.View) error {
		row, err := v.Proxies().Listing(f.from.Repository, d)
		changed = v.Proxies().RecordsDenials() && row != nil && (row.GetDenial() == "") != (denial == "")
		return err
	})
	if changed {
		f.record(ctx, f.from, d, &metav1.RecordUpstream{Denial: &denial})
	}
	return cmp.Or(err, readErr)
}

// denialOfIndexes returns the upstream's denial of a cached index that contains a manifest, or nil. An upstream that has deleted a revoked
// index no longer knows its platforms. The error can also be a failure to check.
func (f *fetcher) denialOfIndexes(ctx context.Context, d meta.Digest) error {
	var indexes []meta.Digest
	err := f.viewLocal(ctx, func(v *meta.View) (err error) {
		indexes, err = v.Indexes(f.from.Repository, d, maxCheckedIndexes)
		return err
	})
	for _, index := range indexes {
		if err := f.checkStillOffered(ctx, index); err != nil && !isAbsentUpstream(err) {
			return err
		}
	}
	return err
}

// probeManifest requests a manifest and discards it. Pontoon applies its policies only to GET, and Docker Hub counts each GET, so
// useGet decides once the upstream has responded. A Pontoon does not count the requests as pulls.
func (f *fetcher) probeManifest(ctx context.Context, d meta.Digest, useGet func() bool) error {
	ctx, client, release := f.manifestClient(ctx)
	defer release()
	client = client.With(http.Header{meta.HeaderJob: {meta.JobCache}})
	if !client.IsPontoon() {
		if _, err := client.HeadManifest(ctx, f.from.Upstream, d.String()); err != nil || !useGet() {
			return err
		}
	}
	_, err := client.GetManifest(ctx, f.from.Upstream, d.String())
	return err
}
