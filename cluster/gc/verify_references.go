package gc

import (
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// collectManifests parses the body of every manifest and records its references in the scratch store.
func (w *verifier) collectManifests(v *meta.View) error {
	progress, _, err := v.Linking()
	if err != nil {
		return err
	}
	return v.EachManifest(func(repository string, d meta.Digest, row *metav1.Manifest) error {
		if err := w.checkAborted(); err != nil {
			return err
		}
		w.sum.Manifests++
		facts, err := w.parseManifest(v, repository, d, row, v.ManifestBody)
		if err != nil {
			return err
		}
		self := []byte{0}
		if row.GetLarge() {
			self = []byte{1}
		}
		w.scratch.set(linkKey(scratchNeed, meta.Link{Blob: d, Repository: repository, Manifest: d}), self)
		needs := facts.Blobs
		if progress.GetEnded() != nil || len(row.GetOptionalBlobs()) > 0 { // Otherwise the linker has not reached it yet.
			needs = slices.Concat(needs, facts.Optional)
		}
		for _, b := range needs {
			w.scratch.set(linkKey(scratchNeed, meta.Link{Blob: b, Repository: repository, Manifest: d}), []byte{1})
		}
		for _, child := range facts.Children {
			w.scratch.set(addDigest(nameDigestKey(scratchChild, repository, child), d), nil)
		}
		if facts.Subject != "" {
			w.scratch.set(addDigest(addName(nameDigestKey(scratchReferrer, repository, facts.Subject), facts.ArtifactType), d), nil)
		}
		w.scratch.add(nameKey(scratchSum, repository), tally{manifests: 1})
		w.scratch.add(digestKey(scratchBody, d), tally{manifests: 1})
		return w.scratch.err
	})
}

type bodyReader func(meta.Digest) ([]byte, error)

// parseManifest reads and parses a manifest's body. If the body is missing or invalid, it reports a difference and
// returns the references in the manifest's row instead. inline reads a body that is not stored as a blob.
func (w *verifier) parseManifest(
	v *meta.View, repository string, d meta.Digest, row *metav1.Manifest, inline bodyReader,
) (*meta.Facts, error) {
	body, err := w.manifestBody(v, d, row, inline)
	if err != nil && !isDataError(err) {
		return nil, fmt.Errorf("read manifest %s: %w", d, err)
	}
	var facts *meta.Facts
	if err == nil {
		if facts, err = meta.ParseManifest(row.GetMediaType(), body); err == nil {
			return facts, nil
		}
	}
	facts = &meta.Facts{Subject: meta.Digest(row.GetSubject()), ArtifactType: row.GetArtifactType()}
	for _, b := range row.GetBlobs() {
		facts.Blobs = append(facts.Blobs, meta.Digest(b))
	}
	for _, b := range row.GetOptionalBlobs() {
		facts.Optional = append(facts.Optional, meta.Digest(b))
	}
	for _, b := range row.GetChildren() {
		facts.Children = append(facts.Children, meta.Digest(b))
	}
	return facts, w.reportDifference(Difference{Kind: Body, Repository: repository, Manifest: d, Detail: err.Error()})
}

// isDataError reports whether err means that data is missing or corrupt, rather than unreachable.
func isDataError(err error) bool {
	return errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrCorrupt) || errors.Is(err, io.ErrUnexpectedEOF) ||
		meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN
}

// manifestBody reads a manifest body of at most 4 MiB and verifies its digest.
func (w *verifier) manifestBody(v *meta.View, d meta.Digest, row *metav1.Manifest, inline bodyReader) (body []byte, err error) {
	if row.GetLarge() {
		blob, err := v.BlobLocation(d)
		if err != nil {
			return nil, err
		}
		return w.readBody(w.ctx, d, blob)
	}
	if body, err = inline(d); err != nil {
		return nil, err
	}
	return body, verifyDigest(d, body)
}

// readBody reads a manifest body that is stored as a blob and verifies its digest.
func (c *Collector) readBody(ctx context.Context, d meta.Digest, blob *metav1.Blob) (body []byte, err error) {
	if blob.GetSize() > meta.MaxManifest {
		return nil, fmt.Errorf("body of %d bytes in store %s: %w", blob.GetSize(), blob.GetStore(), blobs.ErrCorrupt)
	}
	store, err := c.source(blob.GetStore())
	if err != nil {
		return nil, err
	}
	err = c.callStore(ctx, "open", func(ctx context.Context) error {
		r, err := store.Open(ctx, blob.GetKey(), 0, blob.GetSize())
		if err != nil {
			return err
		}
		defer func() { _ = r.Close() }() // read-only, so the error does not matter
		body, err = io.ReadAll(r)
		return err
	})
	if err != nil {
		return nil, err
	}
	return body, verifyDigest(d, body)
}

// verifyDigest returns an error that wraps blobs.ErrCorrupt unless body has the digest d.
func verifyDigest(d meta.Digest, body []byte) error {
	h := newHash(d)
	_, _ = h.Write(body) // never fails
	if got, err := meta.PackDigest(d.Algorithm(), h.Sum(nil)); err != nil || got != d {
		return fmt.Errorf("body of %d bytes has digest %s: %w", len(body), got, blobs.ErrCorrupt)
	}
	return nil
}

func newHash(d meta.Digest) hash.Hash {
	switch d.Algorithm() {
	case meta.SHA512:
		return sha512.New()
	case meta.SHA384:
		return sha512.New384()
	}
	return sha256.New()
}

// checkReferences compares the recomputed references from manifests to blobs with the reference rows.
func (w *verifier) checkReferences(v *meta.View) error {
	missing := func(rest []byte) error {
		l := cutLink(rest)
		if absent, err := v.IsAbsent(l); err != nil || absent {
			return err // A sparse manifest may list a blob that was absent when it was pushed.
		}
		return w.reportDifference(Difference{Kind: Unrecorded, Repository: l.Repository, Manifest: l.Manifest, Blob: l.Blob,
			Detail: "the manifest needs the blob, but no metadata row records the reference"})
	}
	return w.scratch.compare(scratchNeed, missing, func(found func([]byte) ([]byte, bool, error)) error {
		return v.EachReference(func(l meta.Link) error {
			if err := w.checkAborted(); err != nil {
				return err
			}
			w.sum.References++
			value, expected, err := found(linkKey(scratchNeed, l)[1:])
			if err != nil {
				return err
			}
			if !expected {
				return w.reportDifference(unfoundedReference(l))
			}
			if len(value) > 0 && value[0] == 1 {
				w.scratch.set(addName(digestKey(scratchLink, l.Blob), l.Repository), []byte{1})
				w.scratch.add(nameDigestKey(scratchShare, meta.ProjectOf(l.Repository), l.Blob), tally{used: 1})
			}
			return nil
		})
	})
}

func unfoundedReference(l meta.Link) Difference {
	return Difference{Kind: Unfounded, Repository: l.Repository, Manifest: l.Manifest, Blob: l.Blob,
		Detail: "a metadata row records that the manifest needs the blob, but no such manifest does"}
}

// checkAbsentBlobs checks the rows that record a blob as absent from a sparse manifest: the manifest must list the blob,
// and no row may also record the blob as referenced.
func (w *verifier) checkAbsentBlobs(v *meta.View) error {
	return v.EachAbsent(func(l meta.Link) error {
		if err := w.checkAborted(); err != nil {
			return err
		}
		_, listed := w.scratch.get(linkKey(scratchNeed, l))
		referenced, err := v.IsReferenced(l)
		switch {
		case err != nil:
			return err
		case !listed || l.Blob == l.Manifest:
			return w.reportDifference(unfoundedReference(l))
		case referenced:
			return w.reportDifference(Difference{Kind: Key, Repository: l.Repository, Manifest: l.Manifest, Blob: l.Blob,
				Detail: "the blob is recorded as both needed and absent"})
		}
		return nil
	})
}

// checkDerivedRows compares the derived rows that walk yields with the recomputed rows of a kind. describe describes a
// row for the report.
func (w *verifier) checkDerivedRows(kind byte, describe func(rest []byte) Difference, walk func(found func([]byte) error) error) error {
	missing := func(rest []byte) error {
		d := describe(rest)
		d.Kind, d.Detail = Unrecorded, "no metadata row records that "+d.Detail
		return w.reportDifference(d)
	}
	return w.scratch.compare(kind, missing, func(found func([]byte) ([]byte, bool, error)) error {
		return walk(func(key []byte) error {
			if err := w.checkAborted(); err != nil {
				return err
			}
			_, both, err := found(key[1:])
			if err != nil || both {
				return err
			}
			d := describe(key[1:])
			d.Kind, d.Detail = Unfounded, "a metadata row records that "+d.Detail+", which is not true"
			return w.reportDifference(d)
		})
	})
}

func (w *verifier) checkChildren(v *meta.View) error {
	describe := func(rest []byte) (d Difference) {
		d.Repository, rest = cutName(rest)
		child, rest := cutDigest(rest)
		d.Manifest, _ = cutDigest(rest)
		d.Detail = "index " + d.Manifest.String() + " references manifest " + child.String()
		return d
	}
	return w.checkDerivedRows(scratchChild, describe, func(found func([]byte) error) error {
		return v.EachChild(func(repository string, child, index meta.Digest) error {
			return found(addDigest(nameDigestKey(scratchChild, repository, child), index))
		})
	})
}

func (w *verifier) checkReferrers(v *meta.View) error {
	describe := func(rest []byte) (d Difference) {
		d.Repository, rest = cutName(rest)
		subject, rest := cutDigest(rest)
		_, rest = cutName(rest)
		d.Manifest, _ = cutDigest(rest)
		d.Detail = "manifest " + d.Manifest.String() + " refers to " + subject.String()
		return d
	}
	return w.checkDerivedRows(scratchReferrer, describe, func(found func([]byte) error) error {
		return v.EachReferrer(func(repository string, subject meta.Digest, artifactType string, d meta.Digest) error {
			return found(addDigest(addName(nameDigestKey(scratchReferrer, repository, subject), artifactType), d))
		})
	})
}
