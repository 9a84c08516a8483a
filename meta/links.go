package meta

import (
	"bytes"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Who needs a blob, and where it may be read. A blob is linked to a repository by
//
//	reference   a manifest there names it, and it was live there at that index (META-4)
//	grace       it was pushed, mounted or confirmed there and no manifest there needs it now
//	absent      a manifest there names it, may do without it, and it is not live there: grants nothing
//
// Live in a repository = it has bytes, and a reference or a grace that has not run
// out. An absent row never makes a blob readable, or naming a digest would be a way to
// read what lies in another repository; it becomes a reference when
// somebody who has the bytes, or may read them, pushes or mounts them here.
//
// A manifest may do without a blob that the settings let be absent (sparse images), or that its clients can fetch
// elsewhere (non-distributable layers; from version 4 on, see linking.go). What is there is needed all the same.
//
// Every manifest references itself. That row makes a blob of a body above
// 64 KiB live and needed; for a small body there is no blob, and the row counts for nothing here.

// namesBound is how many users or missing digests a refusal names.
const namesBound = 10

func (r *rows) grace(repository string, d Digest) *metav1.Grace {
	return lookup[metav1.Grace](r, ofBlob(r.key[:0], rangeGrace, d, repository))
}

// liveBlob answers the blob if it is live in the repository at cluster time clock.
func (r *rows) liveBlob(repository string, d Digest, clock, grace int64) *metav1.Blob {
	blob := r.blob(d)
	if blob == nil || blob.GetLost() || !r.linked(repository, d, clock, grace) {
		return nil
	}
	return blob
}

// linked says whether a blob that has a row is the repository's at cluster time clock, lost or not.
func (r *rows) linked(repository string, d Digest, clock, grace int64) bool {
	g := r.grace(repository, d)
	return g != nil && clock-g.GetSince() < grace || r.needed(repository, d)
}

// needed says whether a manifest of the repository needs the blob.
func (r *rows) needed(repository string, d Digest) bool {
	return len(r.users(repository, d, 1)) > 0
}

// users answers at most n manifests of the repository that need the blob.
func (r *rows) users(repository string, d Digest, n int) (out []Digest) {
	return r.usersOf(repository, d, n, func(Digest) bool { return true })
}

// demanding answers at most n manifests of the repository that cannot do without the blob.
func (r *rows) demanding(repository string, d Digest, n int) []Digest {
	return r.usersOf(repository, d, n, func(m Digest) bool { return !r.optional(repository, m, d) })
}

func (r *rows) usersOf(repository string, d Digest, n int, counts func(m Digest) bool) (out []Digest) {
	prefix := ofBlob(nil, rangeReference, d, repository)
	self := false
	r.scan(prefix, nil, func(k, _ []byte) bool {
		m, _ := cutDigest(k[len(prefix):])
		switch {
		case m == d:
			self = true
		case counts(m):
			out = append(out, m)
		}
		return len(out) < n
	})
	if self && len(out) < n && r.manifest(repository, d).GetLarge() {
		out = append(out, d)
	}
	return out
}

// link makes a blob live in a repository for somebody who has its bytes or may
// read them: its absent rows become references, else it gets its grace from now.
func (t *contents) link(repository string, d Digest, size int64) {
	linked := t.needed(repository, d) || t.grace(repository, d) != nil
	t.moveLinks(rangeAbsent, rangeReference, repository, d)
	if t.needed(repository, d) {
		t.dropGrace(repository, d)
	} else {
		t.putGrace(repository, d)
	}
	if !linked {
		t.count(repository, tally{bytes: size})
	}
}

// moveLinks turns all rows of a blob in a repository from one range into
// another. It costs a write per manifest there that names the blob.
func (t *contents) moveLinks(from, to byte, repository string, d Digest) {
	prefix := ofBlob(nil, from, d, repository)
	t.scan(prefix, nil, func(k, _ []byte) bool {
		m, _ := cutDigest(k[len(prefix):])
		if m != d {
			t.buf.del(bytes.Clone(k))
			t.buf.set(linkKey(nil, to, d, repository, m), nil)
		}
		return true
	})
}

func (t *contents) putGrace(repository string, d Digest) {
	t.put(ofBlob(nil, rangeGrace, d, repository), &metav1.Grace{Since: t.clock, Unnamed: t.grace(repository, d).GetUnnamed()})
	t.mark(inRepository(nil, rangeGraced, repository, d))
}

func (t *contents) dropGrace(repository string, d Digest) {
	t.del(ofBlob(nil, rangeGrace, d, repository))
	t.del(inRepository(nil, rangeGraced, repository, d))
}

// refer writes that manifest m needs a blob that is live in the repository.
func (t *contents) refer(repository string, blob, m Digest) {
	t.mark(linkKey(nil, rangeReference, blob, repository, m))
	// Older versions delete a grace that is not there, and the hash has that.
	if row := t.grace(repository, blob); row != nil || !t.remembers() {
		quotas{t}.named(repository, row.GetUnnamed())
		t.dropGrace(repository, blob)
	}
}

// unrefer takes back that manifest m needs a blob. One that nothing needs then
// keeps a grace from now, if graced, so that it can be pushed or mounted again; else its link ends.
func (t *contents) unrefer(repository string, blob, m Digest, graced bool) {
	t.del(linkKey(nil, rangeAbsent, blob, repository, m))
	key := linkKey(nil, rangeReference, blob, repository, m)
	if !t.has(key) {
		return
	}
	t.del(key)
	row := t.blob(blob)
	if row == nil || t.needed(repository, blob) {
		return
	}
	switch {
	case graced:
		t.putGrace(repository, blob)
	case t.grace(repository, blob) == nil:
		t.count(repository, tally{bytes: -row.GetSize()})
	}
}

func digestNames(ds []Digest) (out []string) {
	for _, d := range ds {
		out = append(out, d.String())
	}
	return out
}
