package oci

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file decides whether a pull is served. Every manifest comes from admittedManifest, whether it is stored, cached or passed
// through, and whether a HEAD, a GET or a preheat requests it. Every request for a layer starts with admittedLayer, before a fetch or a
// redirect. Both run after call.view has checked the caller's permissions and the cache's allow list.

// admission holds the results of the rules for the pull of a manifest.
type admission struct {
	// evaluated is true once evaluateAdmission has set the other fields.
	evaluated bool
	// immutable is set if a pull-through cache has resolved an immutable tag to other content than the tag has or had.
	immutable error
	// upstreamDenial is set if the upstream of a pull-through cache denied the manifest at the last check.
	upstreamDenial error
	// wait is the result of a pull-through cache's minimum age.
	wait meta.Wait
	// policy is the result of the repository's signature and vulnerability policies.
	policy meta.Pull
}

// admittedManifest looks up or fetches the requested manifest, and returns it if it may be served.
func (c *call) admittedManifest(tag string, d meta.Digest, head bool) (*manifestInfo, error) {
	info, err := c.lookupManifest(tag, d, head)
	proxied := c.mayFetch() && (err == nil || c.shouldFetch(err))
	if proxied {
		info, err = c.proxyManifest(tag, info, err)
	}
	if err == nil {
		err = c.admit(info)
	}
	if tag == "" && meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN && c.r.Header.Get(meta.HeaderJob) == meta.JobCache {
		err = cmp.Or(c.denialOfMissing(d), err)
	}
	if tag != "" && len(c.r.Header[meta.HeaderWritten]) > 0 && meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		err = cmp.Or(c.reportQueuedDeletion(tag), err)
	}
	switch {
	case proxied && err == nil:
		c.countProxied(info.hit, info.row.GetSize())
	case proxied:
		c.countProxied(false, 0)
	}
	return info, err
}

// denialOfMissing returns an error if another cluster's cache must stop serving a manifest that this repository lacks. The cache would
// take "not found" for an ordinary deletion, and keep serving its copy.
func (c *call) denialOfMissing(d meta.Digest) error {
	err := c.Ledger.View(c.r.Context(), meta.Read{Local: true}, func(v *meta.View) error {
		revoked, err := v.RevokedAndDeleted(c.name, d)
		if !revoked {
			return err
		}
		return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_VERDICT, "%sthe image was revoked and deleted", meta.ViolationPrefix)
	})
	if err != nil || !c.mayFetch() {
		return err
	}
	return c.timeUpstream(func(ctx context.Context) error { return c.Proxy.Confirm(ctx, c.proxied, d) })
}

// admit returns nil if a manifest may be served. It may wait for a scan, and adds the warnings of policies to the response.
func (c *call) admit(info *manifestInfo) error {
	if !info.evaluated { // the manifest is not in the metadata
		err := c.Ledger.View(c.r.Context(), meta.Read{Local: true}, func(v *meta.View) error { return c.evaluateAdmission(v, info) })
		if err != nil {
			return err
		}
	}
	if info.immutable != nil {
		return info.immutable
	}
	if c.mayFetch() && (c.cachedDigest || info.upstreamDenial != nil) {
		info.upstreamDenial = c.timeUpstream(func(ctx context.Context) error { return c.Proxy.Confirm(ctx, c.proxied, info.digest) })
	}
	if info.upstreamDenial != nil {
		return info.upstreamDenial
	}
	if err := c.enforceMinAge(info); err != nil {
		return err
	}
	return c.enforcePolicy(info)
}

// evaluateAdmission sets info.admission. It is separate from admit, so that a stored manifest and its rules are read from one View.
func (c *call) evaluateAdmission(v *meta.View, info *manifestInfo) (err error) {
	info.evaluated = true
	info.upstreamDenial = v.Proxies().UpstreamDenial(c.name, info.digest) // it outlasts the deletion of the cache
	info.policy, err = c.evaluatePolicy(v, info.digest, nil)
	if err != nil || c.proxied == nil {
		return err
	}
	tag := c.requestedTag()
	if tag != "" && info.tag == nil {
		info.immutable = v.Proxies().CheckTag(c.name, tag, info.digest)
	}
	info.wait, err = v.Proxies().Wait(c.proxied, tag, info.digest, time.Now().UnixNano())
	return err
}

// requestedTag returns the tag of the request, or "" for a request by digest. The rules of that tag apply even after a pull-through
// cache has looked up the manifest by digest.
func (c *call) requestedTag() string {
	if strings.Contains(c.ref, ":") {
		return ""
	}
	return c.ref
}

// enforceMinAge returns nil if a manifest has reached the minimum age. Ending the wait is a write, which a standby cannot make.
func (c *call) enforceMinAge(info *manifestInfo) error {
	if !info.wait.Due || !c.mayFetch() {
		return info.wait.Denial
	}
	return c.timeUpstream(func(ctx context.Context) error { return c.Proxy.Admit(ctx, c.proxied, info.digest) })
}

// admittedLayer returns a layer of the repository if it may be served. KIND_UNKNOWN means that a pull-through cache may fetch it.
func (c *call) admittedLayer(v *meta.View, d meta.Digest) (*metav1.Blob, error) {
	if err := v.Proxies().CheckLayerAge(c.proxied, d); err != nil {
		return nil, err
	}
	return v.Layer(c.name, d)
}
