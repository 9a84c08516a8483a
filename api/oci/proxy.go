package oci

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/api/proxy"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A read from a pull-through cache starts like any other, with a View that authorizes the caller. That View sets
// call.proxied. Only then is Config.Proxy asked for missing content.

// mayUseProxy reports whether the request is of a kind that a pull-through cache can serve.
func (c *call) mayUseProxy() bool {
	return (c.Proxy != nil || c.Standby) && !c.isScanner() && !isWrite(c.r.Method) &&
		(c.target == targetManifest || c.target == targetBlob || c.target == targetTags || c.target == targetReferrers)
}

// mayFetch reports whether the request is for a pull-through cache that can contact its upstream. A standby cannot, but it
// enforces the cache's rules on the content that it has.
func (c *call) mayFetch() bool { return c.proxied != nil && !c.Standby }

// resolveNamespace maps the repository name according to ?ns=. It runs before authorization.
func (c *call) resolveNamespace() error {
	ns := c.query.Get("ns")
	if ns == "" || !c.mayUseProxy() {
		return nil
	}
	requested := c.name
	err := c.Ledger.View(c.r.Context(), meta.Read{Content: true, Recent: true}, func(v *meta.View) (err error) {
		c.name, err = v.Proxies().Named(ns, requested)
		return err
	})
	if err == nil && c.name != requested && c.OnRename != nil {
		c.OnRename(c.r.Context(), c.name)
	}
	return err
}

// shouldFetch reports whether err is a cache miss that can be fetched. Nothing is fetched without a quorum.
func (c *call) shouldFetch(err error) bool {
	return c.proxied != nil && !c.stale && meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN
}

// timeUpstream calls fn and reports its duration as upstream time.
func (c *call) timeUpstream(fn func(context.Context) error) error {
	defer func(started time.Time) { c.Timing(c.r.Context(), "upstream", time.Since(started)) }(time.Now())
	return fn(c.r.Context())
}

// setStaleHeaders adds Warning and Age headers if the response could not be revalidated (RFC 9111, 5.1).
func (c *call) setStaleHeaders(d proxy.Doubt) {
	if d.Why != "" {
		c.warn("Response is Stale: " + d.Why)
	}
	if d.Age > 0 {
		c.w.Header().Set("Age", strconv.FormatInt(int64(d.Age/time.Second), 10))
	}
}

func (c *call) countProxied(hit bool, size int64) {
	if c.isSystem() {
		return
	}
	if c.r.Method == http.MethodHead {
		size = 0
	}
	c.Proxy.Count(c.target == targetBlob, hit, size)
}

// proxyManifest takes the result of lookupManifest, revalidates the tag if there is one, and fetches a missing manifest. lookupErr must
// be nil or a cache miss.
func (c *call) proxyManifest(tag string, info *manifestInfo, lookupErr error) (*manifestInfo, error) {
	d, head := info.digest, c.r.Method == http.MethodHead
	if head && lookupErr != nil && info.row == nil {
		if described, err := c.describeUpstream(tag, d); described != nil || err != nil {
			return described, err
		}
	}
	if tag != "" && (!proxy.Fresh(c.proxied, info.tag) || info.wait.TagCanMove) {
		var doubt proxy.Doubt
		err := c.timeUpstream(func(ctx context.Context) (err error) {
			d, doubt, err = c.Proxy.ResolveTag(ctx, c.proxied, tag, info.tag)
			return err
		})
		c.setStaleHeaders(doubt)
		if err != nil {
			return nil, err
		}
	}
	hit := lookupErr == nil && d == info.digest
	c.cachedDigest = hit && tag == ""
	if d != info.digest {
		info, lookupErr = c.lookupManifest("", d, head)
	}
	if c.shouldFetch(lookupErr) {
		if err := c.timeUpstream(func(ctx context.Context) error { return c.Proxy.Manifest(ctx, c.proxied, d) }); err != nil {
			return nil, err
		}
		info, lookupErr = c.lookupManifest("", d, head)
	}
	if lookupErr == nil && (info.policy.Warning != "" || info.policy.Refusal != nil) && !c.stale {
		info, lookupErr = c.proxySignatures(info)
	}
	info.hit = hit
	return info, notFoundAsUnavailable(lookupErr)
}

// describeUpstream serves a HEAD request for an uncached manifest without fetching it. It returns nil if the manifest must
// be fetched.
func (c *call) describeUpstream(tag string, d meta.Digest) (info *manifestInfo, err error) {
	err = c.timeUpstream(func(ctx context.Context) error {
		described, doubt, err := c.Proxy.Describe(ctx, c.proxied, tag, d)
		if err != nil || described.Digest == "" {
			return err
		}
		c.setStaleHeaders(doubt)
		info = &manifestInfo{row: &metav1.Manifest{MediaType: described.MediaType, Size: described.Size}}
		info.digest, err = meta.ParseDigest(described.Digest.String())
		return err
	})
	return info, err
}

// proxySignatures fetches the upstream's signatures and VEX documents, and evaluates the policies again. If the signatures cannot be
// fetched, a denied pull gets the upstream's error, because the image may be signed.
func (c *call) proxySignatures(before *manifestInfo) (*manifestInfo, error) {
	head := c.r.Method == http.MethodHead
	fetchErr := c.timeUpstream(func(ctx context.Context) error {
		if meta.KindOf(c.policyDenial(before.policy)) == metav1.Kind_KIND_DENIED {
			c.Proxy.FetchVEX(ctx, c.proxied, before.digest)
		}
		return c.Proxy.FetchSignatures(ctx, c.proxied, before.digest, before.policy.Refusal != nil && (!head || c.isRuntimePull()))
	})
	info, err := c.lookupManifest("", before.digest, head)
	info.tag = before.tag
	if info.policy.Refusal != nil && fetchErr != nil {
		info.policy.Refusal = fetchErr
	}
	return info, err
}

// proxyBlob takes the result of lookupBlob and fetches a blob that is missing or cannot be read.
func (c *call) proxyBlob(d meta.Digest, row *metav1.Blob, lookupErr error) (*metav1.Blob, error) {
	if c.shouldFetch(lookupErr) {
		return c.fetchBlob(d)
	}
	if lookupErr != nil {
		return nil, lookupErr
	}
	if c.r.Method == http.MethodHead || !c.shouldFetch(c.pushService.CheckReachable(c.r.Context(), d)) {
		c.countProxied(true, row.GetSize())
	} else if fetched, err := c.fetchBlob(d); err == nil { // Without the upstream, the stored copy is still worth a try.
		row = fetched
	}
	return row, nil
}

// fetchBlob starts the download of a blob from the upstream. A HEAD requests only the size.
func (c *call) fetchBlob(d meta.Digest) (row *metav1.Blob, err error) {
	sibling, err := c.readableSibling(d)
	if err != nil {
		return nil, err
	}
	err = c.timeUpstream(func(ctx context.Context) (err error) {
		if sibling != nil {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, siblingWait)
			defer cancel()
		}
		if c.r.Method == http.MethodHead {
			row = &metav1.Blob{}
			row.Size, err = c.Proxy.Size(ctx, c.proxied, d)
			return err
		}
		deadline := time.Now().Add(agentWait)
		layer, err := c.Proxy.Layer(ctx, c.proxied, d)
		c.openInFlight = layer.Open
		row = c.waitUntilStored(d, layer.Row, layer.Ended, deadline)
		return err
	})
	if kind := meta.KindOf(err); sibling != nil && err != nil && kind != metav1.Kind_KIND_UNKNOWN && kind != metav1.Kind_KIND_DENIED {
		row, err = sibling, nil
	}
	c.countProxied(false, row.GetSize())
	return row, err
}

// siblingWait is how long a request waits for the upstream if it can be served from another repository.
const siblingWait = 2 * time.Second

// readableSibling returns a layer that a cached manifest of the repository references, if another repository of the proxy
// has it and the request could pull it from there. Otherwise it returns nil. The reference alone grants nothing, because
// anyone who publishes upstream can write any digest into a manifest (PROXY-5).
func (c *call) readableSibling(d meta.Digest) (row *metav1.Blob, err error) {
	err = c.Ledger.View(c.r.Context(), meta.Read{Local: true}, func(v *meta.View) error {
		if manifest, err := v.Proxies().Lacking(c.name, d); manifest == "" {
			return err
		}
		source, err := v.MountSource(d, func(repository string) bool {
			pull := policy.Access{Repository: repository, Verb: policy.Pull}
			other, _ := v.Proxies().Of(repository) // a denial means no
			return other != nil && other.Proxy.GetRepositories() == c.proxied.Proxy.GetRepositories() &&
				v.Proxies().CheckLayerAge(other, d) == nil &&
				c.identity.InScope(pull) && c.Access.Allows(c.identity, pull) && v.Access().Judge(c.identity, pull) == nil
		})
		if err == nil {
			row, err = v.Layer(source, d)
		}
		return err
	})
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil, nil
	}
	return row, err
}

// containerRuntimes holds the prefixes of the User-Agent of containerd, Docker, CRI-O and Podman.
var containerRuntimes = []string{"containerd/", "docker/", "cri-o/", "containers/", "libpod/"}

// completeProxied starts to fetch the rest of an image whose manifest is being served. A HEAD is a pull only if it comes
// from a container runtime, which sends nothing else if it has the image. Other clients use HEAD to check for updates.
func (c *call) completeProxied(info *manifestInfo) {
	if !c.mayFetch() || c.stale || info.policy.Refusal != nil {
		return
	}
	runtime := c.isRuntime()
	if runtime || c.r.Method == http.MethodGet {
		c.Proxy.Complete(c.proxied, info.digest, runtime)
	}
}

// retryableIfProxied turns the 404 for a lost blob into 503 in a pull-through cache, because the next request fetches it
// again.
func (c *call) retryableIfProxied(err error) error {
	if !c.mayFetch() || c.openInFlight != nil {
		return err
	}
	return notFoundAsUnavailable(err)
}

// proxyTags replaces the local tags with the upstream's.
func (l *nameList) proxyTags(all bool, lookupErr error) error {
	if lookupErr != nil && !l.shouldFetch(lookupErr) {
		return lookupErr
	}
	l.names = []string{}
	l.memory.Release() // the fetch reserves from the same pool
	return l.timeUpstream(func(ctx context.Context) error {
		tags, doubt, err := l.Proxy.Tags(ctx, l.proxied, false)
		l.setStaleHeaders(doubt)
		if err != nil {
			return err
		}
		if doubt.Why != "" || l.proxied.Proxy.GetKeepRemovedTags() { // the request has its own copy of the list
			l.memory.DisableWaiting()
		}
		first, found := slices.BinarySearch(tags, l.last)
		if found {
			first++
		}
		tags = tags[first:]
		if all {
			l.n = len(tags)
		}
		if len(tags) > 0 {
			l.names = tags[:min(l.n, len(tags))]
		}
		l.more = len(tags) > l.n
		return nil
	})
}

// proxyReferrers is like proxyTags for the page of referrers that starts at the cursor.
func (l *referrerList) proxyReferrers(at cursor) error {
	l.items, l.size, l.full, l.at = nil, indexOverhead, false, cursor{phase: byTag}
	l.memory.Release() // the fetch reserves from the same pool
	return l.timeUpstream(func(ctx context.Context) error {
		all, doubt, err := l.Proxy.Referrers(ctx, l.proxied, l.subject, false)
		l.setStaleHeaders(doubt)
		if err != nil {
			return err
		}
		if doubt.Why != "" { // the request has its own copy of the list
			l.memory.DisableWaiting()
		}
		if at.phase == byTag && at.after.Digest != "" {
			rest, _ := slices.BinarySearchFunc(all, at.after.Digest.String()+"\x00", func(d ocispec.Descriptor, after string) int {
				return cmp.Compare(d.Digest.String(), after)
			})
			all = all[rest:]
		}
		for _, d := range all {
			if l.filtered && d.ArtifactType != l.filter {
				continue
			}
			if err := l.reserve(descriptorCost(d)); err != nil {
				return err
			}
			item, err := json.Marshal(d)
			if err != nil {
				return err
			}
			if err := l.add(item); err != nil || l.full {
				return err
			}
			if l.at.after.Digest, err = meta.ParseDigest(d.Digest.String()); err != nil {
				return err
			}
		}
		return nil
	})
}
