package meta

import (
	"bytes"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Links decide which blobs are needed and where they may be read. There are three kinds of link from a repository to a
// blob:
//
//	reference   a manifest in the repository names the blob, which was live there at that index (META-4)
//	grace       the blob was pushed, mounted or confirmed there, and no manifest there needs it now
//	absent      a manifest there names the blob and may do without it, and the blob is not live there
//
// A blob is live in a repository if it is not lost and has a reference or an unexpired grace period there. An absent link
// never makes a blob readable, or naming a digest would be a way to read another repository's content. It becomes a
// reference when a client that has the content, or may read it, pushes or mounts it.
//
// A manifest may do without a blob if the settings allow sparse images or, from version 4 on, if the blob is a
// non-distributable layer (gc_link_backfill.go). Such a blob is still kept if it is present.
//
// Every manifest references itself. For a body above 64 KiB, that row keeps the body's blob live. A smaller body has no
// blob, so its row has no effect on links.

// maxNamesInError limits the digests that an error lists.
const maxNamesInError = 10

func (r *rows) grace(repository string, d Digest) *metav1.Grace {
	return lookup[metav1.Grace](r, blobRepositoryKey(r.key[:0], rangeGrace, d, repository))
}

// liveBlob returns the blob if it is live in the repository at the cluster time clock, and otherwise nil.
func (r *rows) liveBlob(repository string, d Digest, clock, grace int64) *metav1.Blob {
	blob := r.blob(d)
	if blob == nil || blob.GetLost() || !r.linked(repository, d, clock, grace) {
		return nil
	}
	return blob
}

// linked reports whether a blob has a reference or a running grace period in the repository at the cluster time clock,
// even if it is lost.
func (r *rows) linked(repository string, d Digest, clock, grace int64) bool {
	g := r.grace(repository, d)
	return (g != nil && clock-g.GetSince() < grace) || r.needed(repository, d)
}

// pushGrace returns the grace period within which a new manifest may reference a blob. That is the lifetime of an upload, because the
// other layers may take that long. An explicit deletion allows only the grace period, and no blob is readable for longer.
func (r *rows) pushGrace(repository string, d Digest, settings *metav1.Settings) int64 {
	if r.grace(repository, d).GetPushed() {
		return max(settings.GetGrace(), settings.GetUploadLifetime())
	}
	return settings.GetGrace()
}

// AwaitsManifest returns the repositories in which no manifest needs a blob, but a long push may still reference it.
func (v *View) AwaitsManifest(d Digest) ([]string, error) {
	repositories, _ := v.graces(d)
	repositories = slices.DeleteFunc(repositories, func(repository string) bool {
		row := v.grace(repository, d)
		return !row.GetPushed() || v.ClusterTime()-row.GetSince() >= v.pushGrace(repository, d, v.settings())
	})
	return repositories, v.err
}

// needed reports whether a manifest of the repository needs the blob.
func (r *rows) needed(repository string, d Digest) bool {
	return len(r.users(repository, d, 1)) > 0
}

// users returns at most n manifests of the repository that need the blob.
func (r *rows) users(repository string, d Digest, n int) (out []Digest) {
	return r.usersOf(repository, d, n, func(Digest) bool { return true })
}

// requiredBy returns at most n manifests of the repository for which the blob is not optional.
func (r *rows) requiredBy(repository string, d Digest, n int) []Digest {
	return r.usersOf(repository, d, n, func(m Digest) bool { return !r.isOptional(repository, m, d) })
}

func (r *rows) usersOf(repository string, d Digest, n int, include func(m Digest) bool) (out []Digest) {
	prefix := blobRepositoryKey(nil, rangeReference, d, repository)
	self := false
	r.scan(prefix, nil, func(k, _ []byte) bool {
		m, _ := cutDigest(k[len(prefix):])
		switch {
		case m == d:
			self = true
		case include(m):
			out = append(out, m)
		}
		return len(out) < n
	})
	if self && len(out) < n && r.manifest(repository, d).GetLarge() {
		out = append(out, d)
	}
	return out
}

// link makes a blob live in a repository, on behalf of a client that has its content or may read it. Absent links become
// references. If no manifest needs the blob, its grace period starts now.
func (t *contents) link(repository string, d Digest, size int64) {
	linked := t.needed(repository, d) || t.grace(repository, d) != nil
	t.moveLinks(rangeAbsent, rangeReference, repository, d)
	if t.needed(repository, d) {
		t.dropGrace(repository, d)
	} else {
		t.putGrace(repository, d, true)
	}
	if !linked {
		t.count(repository, counterDelta{bytes: size})
	}
}

// moveLinks moves all links between a blob and a repository from one key range to another. It writes one row for each
// manifest there that names the blob.
func (t *contents) moveLinks(from, to byte, repository string, d Digest) {
	prefix := blobRepositoryKey(nil, from, d, repository)
	t.scan(prefix, nil, func(k, _ []byte) bool {
		m, _ := cutDigest(k[len(prefix):])
		if m != d {
			t.buf.del(bytes.Clone(k))
			t.buf.set(linkKey(nil, to, d, repository, m), nil)
		}
		return true
	})
}

func (t *contents) putGrace(repository string, d Digest, pushed bool) {
	pushed = pushed && t.system.GetVersion() >= version12
	row := &metav1.Grace{Since: t.clock, Unnamed: t.grace(repository, d).GetUnnamed(), Pushed: pushed}
	t.put(blobRepositoryKey(nil, rangeGrace, d, repository), row)
	t.putEmpty(inRepository(nil, rangeGraced, repository, d))
}

func (t *contents) dropGrace(repository string, d Digest) {
	t.del(blobRepositoryKey(nil, rangeGrace, d, repository))
	t.del(inRepository(nil, rangeGraced, repository, d))
}

// addReference records that manifest m needs a blob that is live in the repository.
func (t *contents) addReference(repository string, blob, m Digest) {
	t.putEmpty(linkKey(nil, rangeReference, blob, repository, m))
	// Before version 6 the grace row is deleted even if it does not exist, and the state hash includes that write.
	if row := t.grace(repository, blob); row != nil || !t.hasHistory() {
		quotas{t}.markReferenced(repository, row.GetUnnamed())
		t.dropGrace(repository, blob)
	}
}

// removeReference deletes the link from manifest m to a blob. If no other manifest needs the blob and graced is true, a
// grace period starts, so that the blob can be used or mounted again. Otherwise the blob leaves the repository.
func (t *contents) removeReference(repository string, blob, m Digest, graced bool) {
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
		t.putGrace(repository, blob, isAutomatic(t.cause)) // A push may have skipped the blob, which a HEAD request did not record.
	case t.grace(repository, blob) == nil:
		t.count(repository, counterDelta{bytes: -row.GetSize()})
	}
}

// isAutomatic reports whether retention or garbage collection causes a deletion. Cache evictions and bulk deletions are not included.
func isAutomatic(c *metav1.Cause) bool {
	byRule := c.GetEnding() == metav1.Ending_ENDING_RETENTION || c.GetEnding() == metav1.Ending_ENDING_COLLECTED
	return byRule && !c.GetForEver() && !c.GetOnce()
}

func digestNames(ds []Digest) (out []string) {
	for _, d := range ds {
		out = append(out, d.String())
	}
	return out
}
