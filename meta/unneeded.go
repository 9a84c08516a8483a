package meta

import (
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// UnneededBlob is a blob that CondemnBlobs would take away at the view's index.
type UnneededBlob struct {
	Digest Digest
	*metav1.Blob
	Why WhyUnneeded
}

// Unneeded finds the blobs that nothing needs, in digest order above after: at most limit of them, among at most visit
// blobs, so that no view is held for long. next is where to go on unless done; visited is how many were looked at.
// The blob, reference, grace and hold ranges are merged: memory holds the digests of one visit. While manifests still get their links
// (linking.go) there are none.
func (v *View) Unneeded(after Digest, limit, visit int) (rows []UnneededBlob, next Digest, done bool, visited int64, err error) {
	if v.linking(v.system, v.collection()) {
		return nil, after, v.err == nil, 0, v.err
	}
	low := oneRow(nil, rangeBlob)
	if after != "" {
		low = append(low, beyond([]byte(after))...)
	}
	blobs, more := ahead(v, low, visit)
	m := marking{
		view:       v,
		references: alongside(v, rangeReference, blobs), graces: alongside(v, rangeGrace, blobs), holds: alongside(v, rangeHold, blobs),
		clock: v.ClusterTime(), grace: v.settings().GetGrace(),
	}
	next = after
	for ; int(visited) < len(blobs) && len(rows) < limit && v.err == nil; visited++ {
		next = Digest(blobs[visited])
		if row, ok := m.judge(next); ok {
			rows = append(rows, row)
		}
	}
	done = !more && int(visited) == len(blobs)
	for _, c := range []*cursor{m.references, m.graces, m.holds} {
		c.close()
	}
	if v.err != nil {
		return nil, after, false, 0, v.err
	}
	return rows, next, done, visited, nil
}

// marking merges the blobs with what needs them.
type marking struct {
	view                      *View
	references, graces, holds *cursor
	clock, grace              int64
	// prefix is reused.
	prefix []byte
}

// judge is the decision of CondemnBlobs, on cursors.
func (m *marking) judge(d Digest) (out UnneededBlob, ok bool) {
	m.prefix = digestKey(m.prefix[:0], rangeReference, d)
	for m.references.within(m.prefix) {
		if m.view.counts(m.references.it.Key()[len(m.prefix):], d) {
			return out, false
		}
		m.references.next()
	}
	m.prefix = digestKey(m.prefix[:0], rangeGrace, d)
	for m.graces.within(m.prefix) {
		var row metav1.Grace
		repository, _ := cutName(m.graces.it.Key()[len(m.prefix):])
		if !m.view.decode(m.graces.it.Key(), m.graces.it.Value(), &row) {
			return out, false
		}
		out.Why.add(repository, row.GetSince())
		m.graces.next()
	}
	if !out.Why.over(m.clock, m.grace) || m.holds.within(digestKey(m.prefix[:0], rangeHold, d)) {
		return out, false
	}
	out.Digest, out.Blob = d, m.view.blob(d)
	return out, out.Blob != nil
}

// NeededBy answers the repositories, at most n, in which a live or held manifest needs the blob or a grace of it runs: none for a
// blob that may go. Repositories that are being deleted count until their rows are gone.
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
		if !v.counts(rest, d) {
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
