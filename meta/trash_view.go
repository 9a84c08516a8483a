package meta

import (
	"bytes"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// What garbage collection asks about the trash and the meters. As in audit.go nothing is hidden, and each walk is in key order.

// EachHeld walks the held manifests of all lives.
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

// EachHold walks the rows that say which held manifest needs a blob. Repository is its Life, as a string.
func (h History) EachHold(fn func(Link) error) error { return h.v.eachLink(rangeHold, fn) }

// EachHeldChild walks the rows by which a held index claims a manifest.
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

// cutClaim splits the key of a claim, without its range: by is the key of what claims.
func cutClaim(k []byte) (l Life, d Digest, by []byte) {
	l, k = cutLife(k)
	d, by = cutDigest(k)
	return l, d, by
}

// Holds says whether a held manifest needs the blob.
func (h History) Holds(blob Digest) (bool, error) {
	found := h.v.any(digestKey(nil, rangeHold, blob))
	return found, h.v.err
}

// HeldBlobs answers the sizes of the blobs that only held manifests need, among at most visit blobs above after. next is where to
// go on, empty at the end.
func (h History) HeldBlobs(after Digest, visit int) (sizes []int64, next Digest, err error) {
	for low := oneRow(nil, rangeHold); visit > 0; visit-- {
		if after != "" {
			low = beyond(digestKey(nil, rangeHold, after))
		}
		key := h.v.first(low, oneRow(nil, rangeHold+1))
		if key == nil {
			return sizes, "", h.v.err
		}
		if after, _ = cutDigest(key[1:]); !h.v.referenced(after) {
			sizes = append(sizes, h.v.blob(after).GetSize())
		}
	}
	return sizes, after, h.v.err
}

// HeldFor answers in how many nanoseconds the last window of a held manifest ends, among at most visit claims above after. next is
// where to go on, nil at the end.
func (h History) HeldFor(after []byte, visit int) (left int64, next []byte, err error) {
	h.v.scan(oneRow(nil, rangeClaim), after, func(k, _ []byte) bool {
		if l, d, by := cutClaim(k[1:]); bytes.HasPrefix(by, []byte{rangeHistory}) && h.v.has(l.key(rangeHeld, d)) {
			left = max(left, h.v.formerValue(by).GetUntil()-h.v.now())
		}
		if visit--; visit <= 0 {
			next = bytes.Clone(k)
		}
		return next == nil
	})
	return left, next, h.v.err
}

// EachShare walks the rows that count how often a project needs a blob.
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

// EachMeter walks the meters of the projects.
func (q Quotas) EachMeter(fn func(project string, row *metav1.Meter) error) error {
	return q.v.each(rangeMeter, func(rest, _ []byte) error {
		project, _ := cutName(rest)
		if row := q.v.meter(project); q.v.err == nil {
			return fn(project, row)
		}
		return q.v.err
	})
}
