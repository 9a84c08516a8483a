package meta

import (
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// rawView is the part of a View that scans whole key ranges in key order, for code that verifies the state (`gc verify`)
// or exports it. It hides nothing, not even repositories that are being deleted. Each scan stops at the first error from
// fn.
//
// A view that stays open for long uses disk space, because the store must keep the rows that are overwritten in the
// meantime.
type rawView struct{ rows }

// Link records that a manifest in a repository references a blob.
type Link struct {
	Blob       Digest
	Repository string
	Manifest   Digest
}

// each scans a key range. rest is the key without its prefix byte.
func (v *rawView) each(r byte, fn func(rest, value []byte) error) error {
	var stop error
	v.scan(prefixKey(nil, r), nil, func(k, value []byte) bool {
		stop = fn(k[1:], value)
		return stop == nil
	})
	if stop != nil {
		return stop
	}
	return v.err
}

func (v *rawView) eachLink(r byte, fn func(Link) error) error {
	return v.each(r, func(rest, _ []byte) error {
		var l Link
		l.Blob, rest = cutDigest(rest)
		l.Repository, rest = cutName(rest)
		l.Manifest, _ = cutDigest(rest)
		return fn(l)
	})
}

// EachReference calls fn for each reference from a manifest to a blob. Every manifest also references itself.
func (v *rawView) EachReference(fn func(Link) error) error { return v.eachLink(rangeReference, fn) }

// EachAbsent calls fn for each link from a sparse manifest to a blob that is not live in its repository.
func (v *rawView) EachAbsent(fn func(Link) error) error { return v.eachLink(rangeAbsent, fn) }

// IsAbsent reports whether l is recorded as a link to an absent blob.
func (v *rawView) IsAbsent(l Link) (bool, error) {
	return v.has(linkKey(nil, rangeAbsent, l.Blob, l.Repository, l.Manifest)), v.err
}

// IsReferenced reports whether l is recorded as a reference.
func (v *rawView) IsReferenced(l Link) (bool, error) {
	return v.has(linkKey(nil, rangeReference, l.Blob, l.Repository, l.Manifest)), v.err
}

// EachManifest calls fn for each manifest of each repository.
func (v *rawView) EachManifest(fn func(repository string, d Digest, row *metav1.Manifest) error) error {
	return v.each(rangeManifest, func(rest, value []byte) error {
		repository, rest := cutName(rest)
		d, _ := cutDigest(rest)
		row := &metav1.Manifest{}
		if !v.decode(rest, value, row) {
			return v.err
		}
		return fn(repository, d, row)
	})
}

// EachBody calls fn for each manifest body row, including those of bodies that are stored as blobs.
func (v *rawView) EachBody(fn func(d Digest, row *metav1.ManifestBody) error) error {
	return v.each(rangeManifestBody, func(rest, value []byte) error {
		d, _ := cutDigest(rest)
		row := &metav1.ManifestBody{}
		if !v.decode(rest, value, row) {
			return v.err
		}
		return fn(d, row)
	})
}

// EachGrace calls fn for each grace period row, ordered by blob.
func (v *rawView) EachGrace(fn func(blob Digest, repository string) error) error {
	return v.each(rangeGrace, func(rest, _ []byte) error {
		d, rest := cutDigest(rest)
		repository, _ := cutName(rest)
		return fn(d, repository)
	})
}

// EachGraced calls fn for each entry of the reverse index of grace period rows, ordered by repository.
func (v *rawView) EachGraced(fn func(repository string, blob Digest) error) error {
	return v.each(rangeGraced, func(rest, _ []byte) error {
		repository, rest := cutName(rest)
		d, _ := cutDigest(rest)
		return fn(repository, d)
	})
}

// EachBlob calls fn for each blob, including lost blobs.
func (v *rawView) EachBlob(fn func(d Digest, row *metav1.Blob) error) error {
	return v.each(rangeBlob, func(rest, value []byte) error {
		d, _ := cutDigest(rest)
		row := &metav1.Blob{}
		if !v.decode(rest, value, row) {
			return v.err
		}
		return fn(d, row)
	})
}

// StoredBlob returns a blob's row, even if the blob is lost, or nil if there is none.
func (v *rawView) StoredBlob(d Digest) (*metav1.Blob, error) { return v.blob(d), v.err }

// EachTag calls fn for each tag of each repository.
func (v *rawView) EachTag(fn func(repository, tag string, d Digest) error) error {
	return v.each(rangeTag, func(rest, value []byte) error {
		repository, rest := cutName(rest)
		tag, _ := cutName(rest)
		var row metav1.Tag
		if !v.decode(rest, value, &row) {
			return v.err
		}
		return fn(repository, tag, Digest(row.GetDigest()))
	})
}

// EachTagged calls fn for each entry of the reverse index of tags, ordered by repository and digest.
func (v *rawView) EachTagged(fn func(repository string, d Digest, tag string) error) error {
	return v.each(rangeTagged, func(rest, _ []byte) error {
		repository, rest := cutName(rest)
		d, rest := cutDigest(rest)
		tag, _ := cutName(rest)
		return fn(repository, d, tag)
	})
}

// EachChild calls fn for each link from an index to a child manifest.
func (v *rawView) EachChild(fn func(repository string, child, index Digest) error) error {
	return v.each(rangeChild, func(rest, _ []byte) error {
		repository, rest := cutName(rest)
		child, rest := cutDigest(rest)
		index, _ := cutDigest(rest)
		return fn(repository, child, index)
	})
}

// EachReferrer calls fn for each link from a referrer to its subject.
func (v *rawView) EachReferrer(fn func(repository string, subject Digest, artifactType string, d Digest) error) error {
	return v.each(rangeReferrer, func(rest, _ []byte) error {
		repository, rest := cutName(rest)
		subject, rest := cutDigest(rest)
		artifactType, rest := cutName(rest)
		d, _ := cutDigest(rest)
		return fn(repository, subject, artifactType, d)
	})
}

// EachRepository calls fn for each repository, with its counters.
func (v *rawView) EachRepository(fn func(name string, row *metav1.Repository) error) error {
	return v.each(rangeRepository, func(rest, value []byte) error {
		name, _ := cutName(rest)
		row := &metav1.Repository{}
		if !v.decode(rest, value, row) {
			return v.err
		}
		return fn(name, row)
	})
}

// EachUsage calls fn for each project, with its totals.
func (v *rawView) EachUsage(fn func(project string, row *metav1.Usage) error) error {
	return v.each(rangeUsage, func(rest, value []byte) error {
		project, _ := cutName(rest)
		row := &metav1.Usage{}
		if !v.decode(rest, value, row) {
			return v.err
		}
		return fn(project, row)
	})
}

// StoredUpload returns an upload's row, even if it has expired, or nil if there is none.
func (v *rawView) StoredUpload(id string) (*metav1.Upload, error) { return v.upload(id), v.err }
