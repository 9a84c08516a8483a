package meta

import (
	"bytes"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A manifest may name non-distributable layers, which clients can fetch from other hosts and need not push. From version
// 4 on, such a layer is kept if the repository has it, and gets its reference if it arrives later. Earlier versions wrote
// no reference, so the layer was collected after its grace period while the manifest was still served.
//
// The garbage collector (cluster/gc) backfills the links of those older manifests by scanning all manifest bodies:
//
//	version 4 ──► LinkManifests, in digest order ──► ended: from now on blobs may be marked for deletion
//
// The backfill writes the links that the push would have written: a layer is linked if a manifest in the repository needs
// it, or if its grace period there lasted beyond the push. A restored cluster repeats the backfill.

// backfillPending reports whether the backfill has yet to finish. Until then no blob counts as unneeded.
func (r *rows) backfillPending(system *metav1.System, c *metav1.Collection) bool {
	return system.GetVersion() >= version4 && c.GetLinking().GetEnded() == nil
}

// linkOptional links a manifest to its optional blobs. A blob that the repository had at the cluster time clock, or got
// later, is referenced. The others are recorded as absent.
func (t *contents) linkOptional(repository string, m Digest, blobs []Digest, clock int64) {
	for _, b := range blobs {
		if t.blob(b) != nil && t.linked(repository, b, clock, t.pushGrace(repository, b, t.settings())) {
			t.addReference(repository, b, m)
		} else {
			t.putEmpty(linkKey(nil, rangeAbsent, b, repository, m))
		}
	}
}

// isOptional reports whether a manifest of the repository lists the blob as optional.
func (r *rows) isOptional(repository string, m, blob Digest) bool {
	return slices.ContainsFunc(r.manifest(repository, m).GetOptionalBlobs(), func(b []byte) bool { return Digest(b) == blob })
}

// linkManifests applies one step of the backfill.
func (t cycles) linkManifests(c *metav1.LinkManifests) (*metav1.Result, error) {
	if err := checkLength("manifests", len(c.GetManifests())); err != nil {
		return nil, err
	}
	collection := t.tx.collection()
	if !t.tx.backfillPending(t.tx.system, collection) {
		return countResult(0, false), nil // another collector finished first
	}
	progress := collection.GetLinking()
	if progress == nil {
		progress = &metav1.Linking{}
	}
	var linked, work int64
	for _, m := range c.GetManifests() {
		work += int64(len(m.GetBlobs()))
		if work > MaxReferences {
			return nil, tooLarge(metav1.Noun_NOUN_MANIFEST, "manifests: got more than %d references", MaxReferences)
		}
		done, err := t.linkManifest(m)
		if err != nil {
			return nil, err
		}
		if done {
			linked++
		}
	}
	if bytes.Compare(c.GetAfter(), progress.GetAfter()) > 0 {
		progress.After = c.GetAfter()
	}
	progress.Visited += c.GetVisited()
	progress.Linked += linked
	if c.GetDone() {
		progress.After, progress.Ended = nil, t.tx.stamp()
	}
	collection.Linking = progress
	t.putCollection(collection)
	return countResult(linked, false), nil
}

// linkManifest backfills the links of one manifest. It skips a manifest that has them, because it was pushed since or the
// step is repeated.
func (t cycles) linkManifest(c *metav1.OptionalBlobs) (bool, error) {
	repository := c.GetRepository()
	if err := checkName(metav1.Noun_NOUN_NAME, "repository name", repository); err != nil {
		return false, err
	}
	d, err := UnpackDigest(c.GetManifest())
	if err != nil {
		return false, err
	}
	repository = t.tx.access().Resolve(repository)
	row := t.tx.manifest(repository, d)
	if row == nil || len(row.GetOptionalBlobs()) > 0 || t.tx.repository(repository).GetDeleting() {
		return false, nil
	}
	m := manifestRefs{digest: d}
	if m.blobs, err = unpackAll(row.GetBlobs()); err != nil {
		return false, err
	}
	if err := m.setOptional(c.GetBlobs()); err != nil || len(m.optional) == 0 {
		return false, err
	}
	if t.tx.repository(repository).GetRenaming() != "" { // the copy would lack the links
		return false, conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: is being renamed: try again later", repository)
	}
	row.OptionalBlobs = packAll(m.optional)
	t.tx.put(inRepository(nil, rangeManifest, repository, d), row)
	t.tx.linkOptional(repository, d, m.optional, row.GetPushed().GetClusterTime())
	return true, nil
}

// UnlinkedBody is the body of a manifest that may have non-distributable layers without links.
type UnlinkedBody struct {
	Digest    Digest
	MediaType string
	// Body is nil if the body is stored as a blob.
	Body []byte
	// Repositories are the repositories that contain the manifest.
	Repositories []string
}

// Linking returns the progress of the backfill that links manifests from before version 4 to their non-distributable
// layers, and whether it has yet to finish.
func (v *View) Linking() (*metav1.Linking, bool, error) {
	row := v.collection()
	return row.GetLinking(), v.backfillPending(v.system, row), v.err
}

// Unlinked returns at most limit bodies that the backfill must parse, in digest order, starting after the given digest.
// It reads at most visit rows and returns that number as visited. Unless done is true, pass next to continue.
func (v *View) Unlinked(after Digest, limit, visit int) (rows []UnlinkedBody, next Digest, done bool, visited int64, err error) {
	prefix := prefixKey(nil, rangeManifestBody)
	next, done = after, true
	v.scan(prefix, afterDigest(prefix, after), func(k, value []byte) bool {
		done = len(rows) < limit && visited < int64(visit)
		if !done {
			return false
		}
		visited++
		next, _ = cutDigest(k[len(prefix):])
		if len(value) > shortBody && !mayHaveOptional(value) {
			return true // the common case, without decoding
		}
		var row metav1.ManifestBody
		if !v.decode(k, value, &row) || (len(row.GetBody()) > 0 && !mayHaveOptional(row.GetBody())) {
			return true
		}
		rows = append(rows, UnlinkedBody{Digest: next, MediaType: row.GetMediaType(), Body: row.GetBody()})
		return true
	})
	for i := range rows {
		rows[i].Repositories = repositoriesWithManifest(&v.rows, rows[i].Digest)
	}
	if v.err != nil {
		return nil, after, false, 0, v.err
	}
	return rows, next, done, visited, nil
}

// shortBody exceeds the size of any row for a body that is stored as a blob.
const shortBody = 2 * maxName

// repositoriesWithManifest returns the repositories that contain a manifest, using the reference that every manifest has
// to itself.
func repositoriesWithManifest(r *rows, d Digest) (out []string) {
	prefix := digestKey(nil, rangeReference, d)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		repository, m := cutName(k[len(prefix):])
		if Digest(m) == d {
			out = append(out, repository)
		}
		return true
	})
	return out
}
