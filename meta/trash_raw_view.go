package meta

import (
	"bytes"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Scans of the trash and the usage meters, for garbage collection. As with rawView, nothing is hidden and each scan is in
// key order.

// EachHeld calls fn for each manifest in the trash of each Life.
func (h History) EachHeld(fn func(l Life, d Digest, row *metav1.HeldManifest) error) error {
	return h.v.each(rangeHeld, func(rest, value []byte) error {
		l, rest := cutLife(rest)
		row := &metav1.HeldManifest{}
		if !h.v.decode(rest, value, row) {
			return h.v.err
		}
		return fn(l, Digest(rest), row)
	})
}

// EachHold calls fn for each link from a manifest in the trash to a blob. Link.Repository holds the Life as a string.
func (h History) EachHold(fn func(Link) error) error { return h.v.eachLink(rangeHold, fn) }

// EachHeldChild calls fn for each claim that an index in the trash has on a child manifest.
func (h History) EachHeldChild(fn func(l Life, child, index Digest) error) error {
	return h.v.each(rangeClaim, func(rest, _ []byte) error {
		l, child, by := cutClaim(rest)
		if !bytes.HasPrefix(by, []byte{rangeHeld}) {
			return nil
		}
		_, index := cutName(by)
		return fn(l, child, Digest(index))
	})
}

// cutClaim splits a key of rangeClaim, without its prefix byte. by is the key of the claiming row.
func cutClaim(k []byte) (l Life, d Digest, by []byte) {
	l, k = cutLife(k)
	d, by = cutDigest(k)
	return l, d, by
}

// Holds reports whether a manifest in the trash needs the blob.
func (h History) Holds(blob Digest) (bool, error) {
	found := h.v.hasPrefix(digestKey(nil, rangeHold, blob))
	return found, h.v.err
}

// HeldBlobs returns the sizes of the blobs that only the trash needs. It examines at most visit blobs after the given
// digest. Pass next to continue; it is empty at the end.
func (h History) HeldBlobs(after Digest, visit int) (sizes []int64, next Digest, err error) {
	for low := prefixKey(nil, rangeHold); visit > 0; visit-- {
		if after != "" {
			low = prefixEnd(digestKey(nil, rangeHold, after))
		}
		key := h.v.first(low, prefixKey(nil, rangeHold+1))
		if key == nil {
			return sizes, "", h.v.err
		}
		after, _ = cutDigest(key[1:])
		if !h.v.referenced(after) {
			sizes = append(sizes, h.v.blob(after).GetSize())
		}
	}
	return sizes, after, h.v.err
}

// HeldFor returns the nanoseconds until the last trash window of a manifest in the trash ends. It examines at most visit
// claims after the given key. Pass next to continue; it is nil at the end.
func (h History) HeldFor(after []byte, visit int) (left int64, next []byte, err error) {
	h.v.scan(prefixKey(nil, rangeClaim), after, func(k, _ []byte) bool {
		if l, d, by := cutClaim(k[1:]); bytes.HasPrefix(by, []byte{rangeHistory}) && h.v.has(l.key(rangeHeld, d)) {
			left = max(left, h.v.formerValue(by).GetUntil()-h.v.now())
		}
		visit--
		if visit <= 0 {
			next = bytes.Clone(k)
		}
		return next == nil
	})
	return left, next, h.v.err
}

// EachShare calls fn for each row that counts a project's references to a blob.
func (q Quotas) EachShare(fn func(project string, blob Digest, row *metav1.Share) error) error {
	return q.v.each(rangeShare, func(rest, value []byte) error {
		project, rest := cutName(rest)
		row := &metav1.Share{}
		if !q.v.decode(rest, value, row) {
			return q.v.err
		}
		return fn(project, Digest(rest), row)
	})
}

// EachMeter calls fn for the usage meter of each project.
func (q Quotas) EachMeter(fn func(project string, row *metav1.Meter) error) error {
	return q.v.each(rangeMeter, func(rest, _ []byte) error {
		project, _ := cutName(rest)
		if row := q.v.meter(project); q.v.err == nil {
			return fn(project, row)
		}
		return q.v.err
	})
}
