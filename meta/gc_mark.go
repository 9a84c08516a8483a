package meta

import (
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// UnneededBlob is a blob that CondemnBlobs would delete at the view's index.
type UnneededBlob struct {
	Digest Digest
	*metav1.Blob
	Why WhyUnneeded
}

// Unneeded returns at most limit blobs that nothing needs, in digest order, starting after the given digest. It examines
// at most visit blobs, so that the view is not held for long, and returns that number as visited. Unless done is true,
// pass next to continue.
//
// It merges the ranges of blobs, references, grace periods, holds and package lists, and keeps only the digests of one call in memory.
// It finds nothing until the backfill of links has finished (see Linking).
func (v *View) Unneeded(after Digest, limit, visit int) (rows []UnneededBlob, next Digest, done bool, visited int64, err error) {
	if v.backfillPending(v.system, v.collection()) {
		return nil, after, v.err == nil, 0, v.err
	}
	low := prefixKey(nil, rangeBlob)
	if after != "" {
		low = append(low, prefixEnd([]byte(after))...)
	}
	blobs, more := nextKeys(v, low, visit)
	m := blobMarker{
		view:       v,
		references: cursorSpanning(v, rangeReference, blobs),
		graces:     cursorSpanning(v, rangeGrace, blobs),
		holds:      cursorSpanning(v, rangeHold, blobs),
		lists:      cursorSpanning(v, rangePackageList, blobs),
		clock:      v.ClusterTime(),
		grace:      v.settings().GetGrace(),
	}
	next = after
	for ; int(visited) < len(blobs) && len(rows) < limit && v.err == nil; visited++ {
		next = Digest(blobs[visited])
		if row, ok := m.check(next); ok {
			rows = append(rows, row)
		}
	}
	done = !more && int(visited) == len(blobs)
	for _, c := range []*cursor{m.references, m.graces, m.holds, m.lists} {
		c.close()
	}
	if v.err != nil {
		return nil, after, false, 0, v.err
	}
	return rows, next, done, visited, nil
}

// blobMarker merges the blobs with the rows that keep them.
type blobMarker struct {
	view                             *View
	references, graces, holds, lists *cursor
	clock, grace                     int64
	// prefix is a reused buffer.
	prefix []byte
}

// check makes the same decision as CondemnBlobs, using cursors.
func (m *blobMarker) check(d Digest) (out UnneededBlob, ok bool) {
	m.prefix = digestKey(m.prefix[:0], rangeReference, d)
	for m.references.advanceToPrefix(m.prefix) {
		if m.view.isBlobReference(m.references.it.Key()[len(m.prefix):], d) {
			return out, false
		}
		m.references.next()
	}
	m.prefix = digestKey(m.prefix[:0], rangeGrace, d)
	for m.graces.advanceToPrefix(m.prefix) {
		var row metav1.Grace
		repository, _ := cutName(m.graces.it.Key()[len(m.prefix):])
		if !m.view.decode(m.graces.it.Key(), m.graces.it.Value(), &row) {
			return out, false
		}
		out.Why.add(repository, row.GetSince())
		m.graces.next()
	}
	if !out.Why.expired(m.clock, m.grace) || m.holds.advanceToPrefix(digestKey(m.prefix[:0], rangeHold, d)) {
		return out, false
	}
	if m.lists.advanceToPrefix(digestKey(m.prefix[:0], rangePackageList, d)) {
		return out, false
	}
	out.Digest, out.Blob = d, m.view.blob(d)
	return out, out.Blob != nil
}

// NeededBy returns at most n repositories in which a live manifest, the trash or a running grace period keeps the blob.
// It returns none for a blob that may be deleted. A repository that is being deleted counts until its rows are gone.
func (v *View) NeededBy(d Digest, n int) ([]string, error) {
	var out []string
	seen := map[string]bool{}
	add := func(repository string) bool {
		if !seen[repository] {
			seen[repository] = true
			out = append(out, repository)
		}
		return len(out) < n
	}
	prefix := digestKey(nil, rangeReference, d)
	v.scan(prefix, nil, func(k, _ []byte) bool {
		rest := k[len(prefix):]
		if !v.isBlobReference(rest, d) {
			return true
		}
		repository, _ := cutName(rest)
		return add(repository)
	})
	prefix = digestKey(nil, rangeHold, d)
	v.scan(prefix, nil, func(k, _ []byte) bool {
		l, _ := cutLife(k[len(prefix):])
		return len(out) < n && add(l.Repository)
	})
	prefix = digestKey(nil, rangeGrace, d)
	v.scan(prefix, nil, func(k, value []byte) bool {
		if len(out) >= n {
			return false
		}
		var row metav1.Grace
		repository, _ := cutName(k[len(prefix):])
		if v.decode(k, value, &row) && v.ClusterTime()-row.GetSince() < v.settings().GetGrace() {
			add(repository)
		}
		return true
	})
	return out, v.err
}
