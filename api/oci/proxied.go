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
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A read of a repository that a proxy fills begins as any other, with a View that judges the caller's right. That View sets
// call.from, and only then is Config.Proxy asked for what it has not found.

// pullsThrough says whether a proxy may have to do with the request.
func (c *call) pullsThrough() bool {
	return c.Proxy != nil && !c.scanning() && !writes(c.r.Method) && (c.target == manifests || c.target == blobsOf || c.target == tagList || c.target == referrers)
}

// rename gives the request the name that ?ns= leads to, before any right is judged.
func (c *call) rename() error {
	ns := c.query.Get("ns")
	if ns == "" || !c.pullsThrough() {
		return nil
	}
	asked := c.name
	err := c.Ledger.View(c.r.Context(), meta.Read{Content: true, Recent: true}, func(v *meta.View) (err error) {
		c.name, err = v.Proxies().Named(ns, asked)
		return err
	})
	if err == nil && c.name != asked && c.OnRename != nil {
		c.OnRename(c.r.Context(), c.name)
	}
	return err
}

// lacks says whether a read has failed for want of something that is to be fetched. Without a quorum nothing is.
func (c *call) lacks(err error) bool {
	return c.from != nil && !c.stale && meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN
}

// upstream calls fn, and tells how long the request has waited for it.
func (c *call) upstream(fn func(context.Context) error) error {
	defer func(began time.Time) { c.Timing(c.r.Context(), "upstream", time.Since(began)) }(time.Now())
	return fn(c.r.Context())
}

// mark tells the client of a doubt, if there is one (RFC 9111, 5.1).
func (c *call) mark(d proxy.Doubt) {
	if d.Why != "" {
		c.warn("Response is Stale: " + d.Why)
	}
	if d.Age > 0 {
		c.w.Header().Set("Age", strconv.FormatInt(int64(d.Age/time.Second), 10))
	}
}

func (c *call) countProxied(hit bool, size int64) {
	if c.r.Method == http.MethodHead {
		size = 0
	}
	c.Proxy.Count(c.target == blobsOf, hit, size)
}

// throughManifest goes on from what lookManifest has answered for a tag, or without one for f.digest.
func (c *call) throughManifest(tag string, f *found, missing error) (*found, error) {
	if missing != nil && !c.lacks(missing) {
		return nil, missing
	}
	d, head := f.digest, c.r.Method == http.MethodHead
	if tag != "" && !proxy.Fresh(c.from, f.tag) {
		var doubt proxy.Doubt
		err := c.upstream(func(ctx context.Context) (err error) {
			d, doubt, err = c.Proxy.Tag(ctx, c.from, tag, f.tag)
			return err
		})
		if err != nil {
			c.countProxied(false, 0)
			return nil, err
		}
		c.mark(doubt)
	}
	hit := missing == nil && d == f.digest
	c.cachedDigest = hit && tag == ""
	if d != f.digest {
		f, missing = c.lookManifest("", d, head)
	}
	if c.lacks(missing) {
		if err := c.upstream(func(ctx context.Context) error { return c.Proxy.Manifest(ctx, c.from, d) }); err != nil {
			c.countProxied(false, 0)
			return nil, err
		}
		f, missing = c.lookManifest("", d, head)
	}
	if missing == nil && (f.gates.Warning != "" || f.gates.Refusal != nil) && !c.stale {
		f, missing = c.throughSignatures(f)
	}
	c.countProxied(hit, f.row.GetSize())
	return f, notMissing(missing)
}

// throughSignatures evaluates the policies again after the upstream's signatures were fetched. If that fetch fails, a denied pull gets
// the upstream's error, because the image may be signed.
func (c *call) throughSignatures(before *found) (*found, error) {
	head := c.r.Method == http.MethodHead
	unfetched := c.upstream(func(ctx context.Context) error {
		return c.Proxy.FetchSignatures(ctx, c.from, before.digest, before.gates.Refusal != nil && !head)
	})
	f, err := c.lookManifest("", before.digest, head)
	if f.tag = before.tag; f.gates.Refusal != nil && unfetched != nil {
		f.gates.Refusal = unfetched
	}
	return f, err
}

// throughBlob goes on from what lookBlob has answered. A HEAD fetches nothing.
func (c *call) throughBlob(d meta.Digest, row *metav1.Blob, missing error) (*metav1.Blob, error) {
	if !c.lacks(missing) {
		if missing == nil {
			c.countProxied(true, row.GetSize())
		}
		return row, missing
	}
	err := c.upstream(func(ctx context.Context) (err error) {
		if c.r.Method == http.MethodHead {
			row = &metav1.Blob{}
			row.Size, err = c.Proxy.Size(ctx, c.from, d)
			return err
		}
		layer, err := c.Proxy.Layer(ctx, c.from, d)
		row, c.arriving = layer.Row, layer.Open
		return err
	})
	c.countProxied(false, row.GetSize())
	return row, err
}

// refetchable keeps a proxy from saying 404 of bytes that the store has lost: the next request fetches them again.
func (c *call) refetchable(err error) error {
	if c.from == nil || c.arriving != nil {
		return err
	}
	return notMissing(err)
}

// throughTags puts the upstream's tags in the place of those that readTags has found, unless that cannot be asked.
func (l *nameList) throughTags(all bool, missing error) error {
	if missing != nil && !l.lacks(missing) {
		return missing
	}
	return l.upstream(func(ctx context.Context) error {
		tags, doubt, err := l.Proxy.Tags(ctx, l.from, len(l.names) > 0)
		if l.mark(doubt); err != nil || doubt.Why != "" {
			return err
		}
		first, found := slices.BinarySearch(tags, l.last)
		if found {
			first++
		}
		if tags = tags[first:]; all {
			l.n = len(tags)
		}
		l.names, l.more = append(l.names[:0], tags[:min(l.n, len(tags))]...), len(tags) > l.n
		return nil
	})
}

// throughReferrers is throughTags for the page that begins at a cursor.
func (l *referrerList) throughReferrers(at cursor) error {
	return l.upstream(func(ctx context.Context) error {
		all, doubt, err := l.Proxy.Referrers(ctx, l.from, l.subject, len(l.items) > 0)
		if l.mark(doubt); err != nil || doubt.Why != "" {
			return err
		}
		l.items, l.size, l.full, l.at = nil, indexOverhead, false, cursor{phase: byTag}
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
			item, err := json.Marshal(d)
			if err != nil || !l.add(item) {
				return err
			}
			if l.at.after.Digest, err = meta.ParseDigest(d.Digest.String()); err != nil {
				return err
			}
		}
		return nil
	})
}
