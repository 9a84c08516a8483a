package gc

import (
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// collectTags records the target of each tag and reports tags whose manifest does not exist.
func (w *verifier) collectTags(v *meta.View) error {
	return v.EachTag(func(repository, tag string, d meta.Digest) error {
		if err := w.checkAborted(); err != nil {
			return err
		}
		w.scratch.set(addName(nameDigestKey(scratchTagged, repository, d), tag), nil)
		w.scratch.add(nameKey(scratchSum, repository), tally{tags: 1})
		if _, exists := w.scratch.get(linkKey(scratchNeed, meta.Link{Blob: d, Repository: repository, Manifest: d})); !exists {
			return w.reportDifference(Difference{
				Kind:       Dangling,
				Repository: repository,
				Manifest:   d,
				Detail:     "tag " + tag + " points to a manifest that does not exist",
			})
		}
		return nil
	})
}

func (w *verifier) checkTagged(v *meta.View) error {
	describe := func(rest []byte) (d Difference) {
		d.Repository, rest = cutName(rest)
		d.Manifest, rest = cutDigest(rest)
		tag, _ := cutName(rest)
		d.Detail = "tag " + tag + " points to manifest " + d.Manifest.String()
		return d
	}
	return w.checkDerivedRows(scratchTagged, describe, func(found func([]byte) error) error {
		return v.EachTagged(func(repository string, d meta.Digest, tag string) error {
			return found(addName(nameDigestKey(scratchTagged, repository, d), tag))
		})
	})
}

// collectGraces records the blobs that a repository keeps for their grace period, without a manifest.
func (w *verifier) collectGraces(v *meta.View) error {
	return v.EachGrace(func(blob meta.Digest, repository string) error {
		if err := w.checkAborted(); err != nil {
			return err
		}
		w.scratch.set(nameDigestKey(scratchGraced, repository, blob), nil)
		w.scratch.set(addName(digestKey(scratchLink, blob), repository), []byte{0})
		return nil
	})
}

func (w *verifier) checkGraced(v *meta.View) error {
	describe := func(rest []byte) (d Difference) {
		d.Repository, rest = cutName(rest)
		d.Blob, _ = cutDigest(rest)
		d.Detail = "the repository keeps blob " + d.Blob.String() + " for its grace period"
		return d
	}
	return w.checkDerivedRows(scratchGraced, describe, func(found func([]byte) error) error {
		return v.EachGraced(func(repository string, blob meta.Digest) error {
			return found(nameDigestKey(scratchGraced, repository, blob))
		})
	})
}

// checkLinks sums the bytes of each repository, counting each linked blob once. It reports linked blobs that are missing
// from the metadata, and lost blobs that a manifest needs.
func (w *verifier) checkLinks(v *meta.View) error {
	var last meta.Digest
	var blob *metav1.Blob
	return w.scratch.each(scratchLink, func(rest, value []byte) (err error) {
		if err := w.checkAborted(); err != nil {
			return err
		}
		d, rest := cutDigest(rest)
		repository, _ := cutName(rest)
		if d != last {
			if blob, err = v.StoredBlob(d); err != nil {
				return err
			}
			last = d
		}
		needed := len(value) > 0 && value[0] == 1
		switch {
		case blob == nil:
			return w.reportDifference(Difference{
				Kind:       Dangling,
				Repository: repository,
				Blob:       d,
				Detail:     "the repository needs the blob, but the blob is missing from the metadata",
			})
		case blob.GetLost() && needed:
			if err := w.reportDifference(Difference{Kind: Lost, Repository: repository, Blob: d, Key: blob.GetKey(),
				Detail: "manifests need the blob, but its content is lost; push it again to repair it"}); err != nil {
				return err
			}
		}
		w.scratch.add(nameKey(scratchSum, repository), tally{bytes: blob.GetSize()})
		return w.scratch.err
	})
}

// checkRepositories compares each repository's counters with the recomputed sums, and adds those to the project's sums.
func (w *verifier) checkRepositories(v *meta.View) error {
	missing := func(rest []byte) error {
		name, _ := cutName(rest)
		return w.reportDifference(Difference{
			Kind:       Counter,
			Repository: name,
			Detail:     "the repository has metadata rows but does not exist",
		})
	}
	return w.scratch.compare(scratchSum, missing, func(found func([]byte) ([]byte, bool, error)) error {
		return v.EachRepository(func(name string, row *metav1.Repository) error {
			if err := w.checkAborted(); err != nil {
				return err
			}
			value, _, err := found(nameKey(scratchSum, name)[1:])
			if err != nil {
				return err
			}
			sum := decodeTally(value)
			if meta.HiddenByRename(row) {
				sum = tally{}
			}
			got := tally{bytes: row.GetBytes(), manifests: row.GetManifests(), tags: row.GetTags()}
			total := tally{repositories: 1, bytes: sum.bytes, manifests: sum.manifests, tags: sum.tags}
			w.scratch.add(nameKey(scratchProject, meta.ProjectOf(name)), total)
			return w.checkCounters(name, "repository "+name, got, sum)
		})
	})
}

func (w *verifier) checkCounters(repository, subject string, got, want tally) error {
	if got == want {
		return nil
	}
	return w.reportDifference(Difference{Kind: Counter, Repository: repository, Detail: fmt.Sprintf(
		"the counters of %s show %d repositories, %d bytes, %d manifests and %d tags; the actual values are %d, %d, %d and %d",
		subject, got.repositories, got.bytes, got.manifests, got.tags, want.repositories, want.bytes, want.manifests, want.tags)})
}

// checkProjects compares each project's counters with the recomputed sums. A project without repositories may still have
// a row.
func (w *verifier) checkProjects(v *meta.View) error {
	missing := func(rest []byte) error {
		name, _ := cutName(rest)
		return w.reportDifference(Difference{Kind: Counter, Detail: "project " + name + " has repositories but does not exist"})
	}
	return w.scratch.compare(scratchProject, missing, func(found func([]byte) ([]byte, bool, error)) error {
		return v.EachUsage(func(project string, row *metav1.Usage) error {
			value, _, err := found(nameKey(scratchProject, project)[1:])
			if err != nil {
				return err
			}
			got := tally{repositories: row.GetRepositories(), bytes: row.GetBytes(), manifests: row.GetManifests(), tags: row.GetTags()}
			return w.checkCounters("", "project "+project, got, decodeTally(value))
		})
	})
}

// checkBodyCounts compares the reference count of each manifest body with the number of repositories that have it.
func (w *verifier) checkBodyCounts(v *meta.View) error {
	missing := func([]byte) error { return nil } // Already reported as a missing body.
	return w.scratch.compare(scratchBody, missing, func(found func([]byte) ([]byte, bool, error)) error {
		return v.EachBody(func(d meta.Digest, row *metav1.ManifestBody) error {
			if err := w.checkAborted(); err != nil {
				return err
			}
			value, _, err := found(digestKey(scratchBody, d)[1:])
			if err != nil {
				return err
			}
			if got, want := row.GetRepositories(), decodeTally(value).manifests; got != want {
				return w.reportDifference(Difference{
					Kind:     Counter,
					Manifest: d,
					Detail:   fmt.Sprintf("the reference count of the manifest body is %d, but %d repositories have it", got, want),
				})
			}
			return nil
		})
	})
}

// checkBlobs checks that the row of each blob's storage key points back to the blob.
func (w *verifier) checkBlobs(v *meta.View) error {
	return v.EachBlob(func(d meta.Digest, row *metav1.Blob) error {
		if err := w.checkAborted(); err != nil {
			return err
		}
		w.sum.Blobs++
		if _, err := w.source(row.GetStore()); err != nil && !row.GetLost() {
			return w.reportDifference(Difference{
				Kind:   Key,
				Blob:   d,
				Key:    row.GetKey(),
				Detail: "the blob is in store " + row.GetStore() + ", which is not configured on this node",
			})
		}
		object, err := v.Object(row.GetStore(), row.GetKey())
		if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
			return err
		}
		if meta.Digest(object.GetLive().GetDigest()) != d {
			return w.reportDifference(Difference{
				Kind:   Key,
				Blob:   d,
				Key:    row.GetKey(),
				Detail: "the blob's key is not recorded as belonging to the blob; garbage collection may delete it",
			})
		}
		return nil
	})
}

// checkKeysAndUploads checks that each uploading or live key has its upload or blob, and checks the cluster's count of
// uploads.
func (w *verifier) checkKeysAndUploads(v *meta.View) error {
	for after, more := "", true; more; {
		rows, hasMore, err := v.Objects(w.cfg.StoreName, "", after, w.limits.page)
		if err != nil {
			return err
		}
		for _, row := range rows {
			if err := w.checkKeyOwner(v, row); err != nil {
				return err
			}
			after = row.Key
		}
		more = hasMore
	}
	var count int64
	for after, more := "", true; more; {
		rows, hasMore, err := v.Uploads(after, w.limits.page)
		if err != nil {
			return err
		}
		for _, row := range rows {
			count, after = count+1, row.ID
		}
		more = hasMore
		if w.ctx.Err() != nil {
			return w.ctx.Err()
		}
	}
	system, err := v.System()
	if err != nil {
		return err
	}
	if system.GetUploads() != count {
		return w.reportDifference(Difference{
			Kind:   Counter,
			Detail: fmt.Sprintf("the cluster's counter shows %d uploads, the actual number is %d", system.GetUploads(), count),
		})
	}
	return nil
}

// checkKeyOwner checks that a key's blob points back to the key, or that its upload is open.
func (w *verifier) checkKeyOwner(v *meta.View, row meta.ObjectItem) error {
	if err := w.checkAborted(); err != nil {
		return err
	}
	w.sum.Keys++
	switch {
	case row.GetCondemned() != nil:
		w.sum.UnneededKeys++
		w.sum.UnneededBytes += row.GetCondemned().GetSize()
	case row.GetLive() != nil:
		d := meta.Digest(row.GetLive().GetDigest())
		blob, err := v.StoredBlob(d)
		if err != nil {
			return err
		}
		if blob.GetKey() != row.Key || blob.GetStore() != w.cfg.StoreName {
			return w.reportDifference(Difference{
				Kind:   Key,
				Blob:   d,
				Key:    row.Key,
				Detail: "the key is recorded as belonging to the blob, but the blob does not use it: it will never be deleted",
			})
		}
	case row.GetUploading() != nil:
		u, err := v.StoredUpload(row.GetUploading().GetUpload())
		if err != nil {
			return err
		}
		if u == nil || u.GetOutcome() != metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED {
			return w.reportDifference(Difference{
				Kind:   Key,
				Key:    row.Key,
				Detail: "the key belongs to an upload that is not open: it will never be deleted",
			})
		}
	}
	if _, _, err := blobs.ParseKey(row.Key); err != nil {
		return w.reportDifference(Difference{Kind: Key, Key: row.Key, Detail: "invalid storage key: " + err.Error()})
	}
	return nil
}
