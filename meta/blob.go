package meta

import (
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeReference byte = 0x16 // digest blob, name repository, digest manifest -> nothing: the manifest needs the blob
	// like rangeReference -> nothing: a sparse manifest names a blob that is not live in the repository. The row grants
	// no access, and becomes a reference when the blob arrives.
	rangeAbsent byte = 0x17
	rangeGrace  byte = 0x18 // digest blob, name repository -> Grace
	rangeGraced byte = 0x19 // name repository, digest blob -> nothing: the reverse index of rangeGrace
	rangeBlob   byte = 0x1a // digest -> Blob
	rangeObject byte = 0x1b // name store, name key -> Object
)

// blobFeature declares the commands, key ranges and events of blobs.
var blobFeature = feature{
	commands: []commandSpec{
		// A mount checks the quota because a sparse manifest may be waiting for the blob.
		command(version1, mayCopy, (*txn).mountBlob, changesRepository, checksQuota),
		command(version1, mayPush, (*txn).confirmContent, ignoresFreeze, idempotent),
		command(version1, mayDelete, (*txn).deleteBlob, changesRepository, allowedInProxy),
		command(version1, adminOfAll, (*txn).markLost, idempotent),
	},
	ranges: []keyRange{
		{rangeReference, "reference", restoreKeep},
		{rangeAbsent, "absent", restoreKeep},
		{rangeGrace, "grace", restoreRewrite}, // a grace period that was running starts again
		{rangeGraced, "graced", restoreKeep},
		{rangeBlob, "blob", restoreKeep},
		{rangeObject, "object", restoreRewrite}, // the keys of open uploads are marked for deletion
	},
	actions: actionNames{metav1.Action_ACTION_LOSE_BLOB: "blob.lose"},
}

func (r *rows) blob(d Digest) *metav1.Blob {
	return lookup[metav1.Blob](r, digestKey(r.key[:0], rangeBlob, d))
}

// mountBlob links a blob that is live in one repository to another repository.
func (t *txn) mountBlob(c *metav1.MountBlob) (*metav1.Result, error) {
	d, err := UnpackDigest(c.GetDigest())
	if err != nil {
		return nil, err
	}
	if err := t.checkWritable(c.GetRepository()); err != nil {
		return nil, err
	}
	if err := checkName(metav1.Noun_NOUN_NAME, "repository name", c.GetFrom()); err != nil {
		return nil, err
	}
	blob := t.liveBlob(c.GetFrom(), d, t.clock, t.settings().GetGrace())
	if blob == nil || t.repository(c.GetFrom()).GetDeleting() {
		return nil, noBlob(c.GetFrom(), d)
	}
	t.ensureRepository(c.GetRepository())
	t.link(c.GetRepository(), d, blob.GetSize())
	t.event(&metav1.Event{Action: metav1.Action_ACTION_MOUNT_BLOB, Repository: c.GetRepository(), After: d.Bytes(), Subject: c.GetFrom()})
	return sizeResult(blob.GetSize()), nil
}

// confirmContent renews the grace period of blobs and manifests whose existence was confirmed to a pusher (GC-8). If any
// of them no longer exists, nothing is renewed, the error names it, and the API responds with 404.
func (t *txn) confirmContent(c *metav1.ConfirmContent) (*metav1.Result, error) {
	if err := checkLength("blobs", len(c.GetBlobs())); err != nil {
		return nil, err
	}
	if err := checkLength("manifests", len(c.GetManifests())); err != nil {
		return nil, err
	}
	repository := c.GetRepository()
	if t.alias(repository) != nil { // a HEAD overlapped the switch of a rename, and no push to this name can follow
		return nil, nil
	}
	if err := t.checkWritable(repository); err != nil {
		return nil, err
	}
	for _, packed := range c.GetBlobs() {
		d, err := UnpackDigest(packed)
		if err != nil {
			return nil, err
		}
		if t.liveBlob(repository, d, t.clock, t.settings().GetGrace()) == nil {
			return nil, noBlob(repository, d)
		}
		if !t.needed(repository, d) {
			t.putGrace(repository, d, true)
		}
	}
	for _, packed := range c.GetManifests() {
		d, err := UnpackDigest(packed)
		if err != nil {
			return nil, err
		}
		row := t.manifest(repository, d)
		if row == nil {
			return nil, noManifest(repository, d)
		}
		row.Confirmed = t.clock
		t.put(inRepository(nil, rangeManifest, repository, d), row)
	}
	if c.GetRefused() && t.hasHistory() {
		quotas{&t.contents}.refundUnreferenced(repository)
	}
	return nil, nil
}

// deleteBlob removes a blob from a repository. Manifests that may do without the blob keep a link to it as absent.
func (t *txn) deleteBlob(c *metav1.DeleteBlob) (*metav1.Result, error) {
	d, err := UnpackDigest(c.GetDigest())
	if err != nil {
		return nil, err
	}
	repository := c.GetRepository()
	if err := t.checkWritable(repository); err != nil {
		return nil, err
	}
	blob := t.liveBlob(repository, d, t.clock, t.settings().GetGrace())
	if blob == nil {
		return nil, noBlob(repository, d)
	}
	self := t.manifest(repository, d).GetLarge()
	if users := t.requiredBy(repository, d, maxNamesInError); len(users) > 0 && (self || !t.settings().GetSparseImages()) {
		rejection := Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_BLOB,
			"blob %s: manifests of repository %s need it; delete them first", d, repository)
		rejection.Names = digestNames(users)
		return nil, rejection
	}
	if err := t.guard(repository).dropBlob(d); err != nil {
		return nil, err
	}
	t.moveLinks(rangeReference, rangeAbsent, repository, d)
	t.dropGrace(repository, d)
	t.count(repository, counterDelta{bytes: -blob.GetSize()})
	t.event(&metav1.Event{Action: metav1.Action_ACTION_DELETE_BLOB, Repository: repository, Before: d.Bytes()})
	return sizeResult(blob.GetSize()), nil
}

// markLost records that a reader found a blob's content missing. The blob is then reported as absent until a push repairs
// it (BLOB-7).
func (t *txn) markLost(c *metav1.MarkLost) (*metav1.Result, error) {
	d, err := UnpackDigest(c.GetDigest())
	if err != nil {
		return nil, err
	}
	blob := t.blob(d)
	if blob == nil {
		return nil, unknown(metav1.Noun_NOUN_BLOB, "blob %s: not found", d)
	}
	if blob.GetStore() != c.GetStore() || blob.GetKey() != c.GetKey() {
		return nil, conflict(metav1.Noun_NOUN_BLOB, "blob %s: has moved to another storage key", d)
	}
	if blob.GetLost() {
		return nil, nil
	}
	if t.regionStores().hasLaterCopy(blob) {
		return nil, conflict(metav1.Noun_NOUN_BLOB, "blob %s: has a copy in another region", d)
	}
	t.markBlobLost(d, blob, metav1.BlobFault_BLOB_FAULT_MISSING)
	return nil, nil
}

// markBlobFound makes a lost blob of the cluster's own store available again. It queues the blob, because lost layers are not copied.
func (t *contents) markBlobFound(d Digest, blob *metav1.Blob) {
	blob.Lost = false
	t.put(digestKey(nil, rangeBlob, d), blob)
	t.queueReplicaCopy(blob.GetStore(), blob.GetKey(), d)
	t.queueRegionCopies(d, blob, 0)
}

func noBlob(repository string, d Digest) *Error {
	e := unknown(metav1.Noun_NOUN_BLOB, "blob %s: is not in repository %s", d, clip(repository))
	e.Names = []string{d.String()}
	return e
}

// Blob returns a blob that is live in the repository: it is not lost, and is either needed by a manifest there or within
// its grace period. Otherwise Blob returns KIND_UNKNOWN, even if another repository has the blob.
func (v *View) Blob(repository string, d Digest) (*metav1.Blob, error) {
	if err := v.checkVisible(repository, metav1.Noun_NOUN_BLOB); err != nil {
		return nil, err
	}
	row := v.liveBlob(repository, d, v.ClusterTime(), v.settings().GetGrace())
	if v.err == nil && row == nil {
		return nil, noBlob(repository, d)
	}
	return row, v.err
}

// Layer is like Blob, but hides the body of a large manifest, which is stored as a blob, unless another manifest
// references it as a layer. Clients would trust the media type with which a layer is served.
func (v *View) Layer(repository string, d Digest) (*metav1.Blob, error) {
	row, err := v.Blob(repository, d)
	if err != nil {
		return nil, err
	}
	if v.manifest(repository, d).GetLarge() && slices.Equal(v.users(repository, d, 1), []Digest{d}) {
		return nil, noBlob(repository, d)
	}
	return row, v.err
}

// BlobLocation returns where a digest's content is stored, regardless of repository, or KIND_UNKNOWN if it is lost. It is
// meant for large manifest bodies and garbage collection, and must not be used to decide who may read a blob.
func (v *View) BlobLocation(d Digest) (*metav1.Blob, error) {
	row := v.blob(d)
	return lookupResult(v, row, row != nil && !row.GetLost(), metav1.Noun_NOUN_BLOB, "blob %s: not found", d)
}

// MountSource returns a repository in which the blob is a live layer and for which allowed returns true. It returns
// KIND_UNKNOWN if there is none among the first 1,000 candidates.
func (v *View) MountSource(d Digest, allowed func(repository string) bool) (string, error) {
	const bound = 1000
	if blob := v.blob(d); v.err == nil && (blob == nil || blob.GetLost()) {
		return "", unknown(metav1.Noun_NOUN_BLOB, "blob %s: not found", d)
	}
	tried := 0
	for _, r := range []byte{rangeReference, rangeGrace} {
		prefix := digestKey(nil, r, d)
		low, high := prefix, prefixEnd(prefix)
		for ; tried < bound; tried++ {
			key := v.first(low, high)
			if key == nil {
				break
			}
			repository, _ := cutName(key[len(prefix):])
			low = prefixEnd(blobRepositoryKey(nil, r, d, repository))
			if !allowed(repository) {
				continue
			}
			if _, err := v.Layer(repository, d); err == nil {
				return repository, nil
			}
		}
	}
	return lookupResult(v, "", false, metav1.Noun_NOUN_BLOB, "blob %s: is not in any repository that you may read", d)
}

// NeedsConfirm reports whether content whose existence was just confirmed to a pusher should be renewed with
// ConfirmContent: nothing references it, and a quarter of its grace period has passed (GC-8), or an explicit deletion started it.
func (v *View) NeedsConfirm(repository string, d Digest) (bool, error) {
	quarter := v.settings().GetGrace() / 4
	if row := v.manifestSummary(repository, d); row != nil && v.ClusterTime() >= row.GetConfirmed()+quarter &&
		!v.isTagged(repository, d) && !v.hasPrefix(inRepository(nil, rangeChild, repository, d)) {
		return true, v.err
	}
	grace := v.grace(repository, d)
	deleted := !grace.GetPushed() && v.system.GetVersion() >= version12
	due := deleted || v.ClusterTime() >= grace.GetSince()+quarter
	return grace != nil && due && !v.needed(repository, d), v.err
}

// Users lists at most n manifests of the repository that reference d as a blob or as a child.
func (v *View) Users(repository string, d Digest, n int) ([]Digest, error) {
	if err := v.checkVisible(repository, metav1.Noun_NOUN_BLOB); err != nil {
		return nil, err
	}
	out := v.users(repository, d, n)
	if len(out) < n {
		out = append(out, v.parents(repository, d, n-len(out))...)
	}
	return out, v.err
}
