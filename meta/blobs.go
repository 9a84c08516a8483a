package meta

import (
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeReference byte = 0x16 // digest blob, name repository, digest manifest -> nothing: who needs this blob
	// as reference -> nothing: named by a sparse manifest, not live there; grants nothing, becomes a reference when the blob
	// arrives there
	rangeAbsent byte = 0x17
	rangeGrace  byte = 0x18 // digest blob, name repository -> Grace
	rangeGraced byte = 0x19 // name repository, digest blob -> nothing: the grace rows of a repository
	rangeBlob   byte = 0x1a // digest -> Blob
	rangeObject byte = 0x1b // name store, name key -> Object
)

// blobFeature declares the commands, key ranges and events of blobs.
var blobFeature = feature{
	commands: []commandSpec{
		command(versionOfStart, mayCopy, (*txn).mountBlob, changesRepository, checksQuota), // a manifest may be waiting for it
		command(versionOfStart, mayPush, (*txn).confirmContent, ignoresFreeze, idempotent),
		command(versionOfStart, mayDelete, (*txn).deleteBlob, changesRepository, allowedInProxy),
		command(versionOfStart, adminOfAll, (*txn).markLost, idempotent),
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

// mountBlob links a blob that is live in one repository to another.
func (t *txn) mountBlob(c *metav1.MountBlob) (*metav1.Result, error) {
	d, err := UnpackDigest(c.GetDigest())
	if err != nil {
		return nil, err
	}
	if err := t.pushable(c.GetRepository()); err != nil {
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
	return sized(blob.GetSize()), nil
}

// confirmContent renews the grace of what a pusher was told exists (GC-8). All or
// none: what is gone since is named, and the door answers 404.
func (t *txn) confirmContent(c *metav1.ConfirmContent) (*metav1.Result, error) {
	if err := bounded("blobs", len(c.GetBlobs())); err != nil {
		return nil, err
	}
	if err := bounded("manifests", len(c.GetManifests())); err != nil {
		return nil, err
	}
	repository := c.GetRepository()
	if err := t.pushable(repository); err != nil {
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
			t.putGrace(repository, d)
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
	if c.GetRefused() && t.remembers() {
		quotas{&t.contents}.forgiveWaiting(repository)
	}
	return nil, nil
}

// deleteBlob drops a blob's link to a repository. What may do without it
// keeps naming it, as absent.
func (t *txn) deleteBlob(c *metav1.DeleteBlob) (*metav1.Result, error) {
	d, err := UnpackDigest(c.GetDigest())
	if err != nil {
		return nil, err
	}
	repository := c.GetRepository()
	if err := t.pushable(repository); err != nil {
		return nil, err
	}
	blob := t.liveBlob(repository, d, t.clock, t.settings().GetGrace())
	if blob == nil {
		return nil, noBlob(repository, d)
	}
	self := t.manifest(repository, d).GetLarge()
	if users := t.demanding(repository, d, namesBound); len(users) > 0 && (self || !t.settings().GetSparseImages()) {
		refusal := Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_BLOB,
			"blob %s: manifests of repository %s need it; delete them first", d, repository)
		refusal.Names = digestNames(users)
		return nil, refusal
	}
	if err := t.guard(repository).dropBlob(d); err != nil {
		return nil, err
	}
	t.moveLinks(rangeReference, rangeAbsent, repository, d)
	t.dropGrace(repository, d)
	t.count(repository, tally{bytes: -blob.GetSize()})
	t.event(&metav1.Event{Action: metav1.Action_ACTION_DELETE_BLOB, Repository: repository, Before: d.Bytes()})
	return sized(blob.GetSize()), nil
}

// markLost says that a reader found the bytes missing (BLOB-7): from now on the blob
// is answered as absent, and the next push of it heals it.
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
	t.lose(d, blob, metav1.BlobFault_BLOB_FAULT_MISSING)
	return nil, nil
}

func noBlob(repository string, d Digest) *Error {
	e := unknown(metav1.Noun_NOUN_BLOB, "blob %s: is not in repository %s", d, clip(repository))
	e.Names = []string{d.String()}
	return e
}

// Blob looks up a blob that is live in the repository: needed by a manifest
// there, or within its grace, and not lost. Unknown otherwise, wherever else it may live.
func (v *View) Blob(repository string, d Digest) (*metav1.Blob, error) {
	if err := v.visible(repository, metav1.Noun_NOUN_BLOB); err != nil {
		return nil, err
	}
	row := v.liveBlob(repository, d, v.ClusterTime(), v.settings().GetGrace())
	if v.err == nil && row == nil {
		return nil, noBlob(repository, d)
	}
	return row, v.err
}

// Layer is Blob for who asks for a layer: a manifest that is too long for the log has a blob for its body, which is no
// layer unless another manifest names it as one. Clients would believe the type with which it is served.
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

// BlobLocation is where a digest's bytes are, whatever repository holds it: for
// large manifest bodies and for GC, never to answer who may read. A lost one is unknown.
func (v *View) BlobLocation(d Digest) (*metav1.Blob, error) {
	row := v.blob(d)
	return answer(v, row, row != nil && !row.GetLost(), metav1.Noun_NOUN_BLOB, "blob %s: not found", d)
}

// MountSource answers a repository in which the blob is a live layer and that may accepts; unknown if there is none
// among the first 1,000.
func (v *View) MountSource(d Digest, may func(repository string) bool) (string, error) {
	const bound = 1000
	if blob := v.blob(d); v.err == nil && (blob == nil || blob.GetLost()) {
		return "", unknown(metav1.Noun_NOUN_BLOB, "blob %s: not found", d)
	}
	tried := 0
	for _, r := range []byte{rangeReference, rangeGrace} {
		prefix := digestKey(nil, r, d)
		low, high := prefix, beyond(prefix)
		for ; tried < bound; tried++ {
			key := v.first(low, high)
			if key == nil {
				break
			}
			repository, _ := cutName(key[len(prefix):])
			low = beyond(ofBlob(nil, r, d, repository))
			if !may(repository) {
				continue
			}
			if _, err := v.Layer(repository, d); err == nil {
				return repository, nil
			}
		}
	}
	return answer(v, "", false, metav1.Noun_NOUN_BLOB, "blob %s: is not in any repository that you may read", d)
}

// NeedsConfirm says whether what a pusher was just told exists should be
// renewed by ConfirmContent: nothing references it and a quarter of its grace has passed (GC-8).
func (v *View) NeedsConfirm(repository string, d Digest) (bool, error) {
	quarter := v.settings().GetGrace() / 4
	if row := v.manifest(repository, d); row != nil && v.ClusterTime() >= row.GetConfirmed()+quarter &&
		!v.any(inRepository(nil, rangeTagged, repository, d)) && !v.any(inRepository(nil, rangeChild, repository, d)) {
		return true, v.err
	}
	grace := v.grace(repository, d)
	return grace != nil && v.ClusterTime() >= grace.GetSince()+quarter && !v.needed(repository, d), v.err
}

// Users lists up to n manifests of the repository that need a blob or name a child.
func (v *View) Users(repository string, d Digest, n int) ([]Digest, error) {
	if err := v.visible(repository, metav1.Noun_NOUN_BLOB); err != nil {
		return nil, err
	}
	out := v.users(repository, d, n)
	if len(out) < n {
		out = append(out, v.parents(repository, d, n-len(out))...)
	}
	return out, v.err
}
