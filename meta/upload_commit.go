package meta

import (
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// commitUpload makes the object at a storage key the blob of a digest and links the blob to the upload's repository. The
// sender has verified the digest of the client's data (BLOB-2) and the length of the stored object (BLOB-6).
func (t uploads) commitUpload(c *metav1.CommitUpload) (*metav1.Result, error) {
	d, err := UnpackDigest(c.GetDigest())
	if err != nil {
		return nil, err
	}
	revision, err := t.openDeferred(c.GetId(), c.GetRepository(), c.GetRevision(), c.GetOpen())
	if err != nil {
		return nil, err
	}
	if done, err := t.repeatCommit(c, d); done != nil || err != nil {
		return done, err
	}
	u, err := t.uploadAt(c.GetId(), c.GetRepository(), revision)
	if err != nil {
		return nil, err
	}
	if err := t.checkCommit(u, c); err != nil {
		return nil, err
	}
	if err := t.supersedeUnsaved(u.GetStore(), c); err != nil {
		return nil, err
	}
	if err := quotas(t).chargeUpload(c.GetRepository(), d, c.GetSize(), c.GetSize()-u.GetOffset()); err != nil {
		return nil, err
	}
	stores := t.tx.regionStores()
	copies, err := stores.acceptCopies(c.GetCopies())
	if err != nil {
		return nil, err
	}
	end := uploadEnd{digest: d, size: c.GetSize(), key: c.GetKey(), completed: c.GetCompleted()}
	blob := t.tx.blob(d)
	adopted := blob != nil && blob.GetStore() != u.GetStore() && t.tx.adoptedStore(blob.GetStore()) != nil
	switch {
	case blob != nil && blob.GetSize() != c.GetSize() && !adopted: // the size of an imported blob is not verified
		return nil, invalid(metav1.Noun_NOUN_SIZE, "blob %s: got %d bytes, it has %d", d, c.GetSize(), blob.GetSize())
	case blob == nil || blob.GetLost() || adopted || t.tx.isUnreadable(d) || stores.isImprovedBy(blob, copies):
		// This push repairs a lost or unreadable blob in all repositories (BLOB-7). It also replaces an imported object, which
		// may be corrupt or may be deleted by the registry that wrote it.
		t.tx.relocate(d, blob, &metav1.Blob{Size: c.GetSize(), Store: u.GetStore(), Key: c.GetKey(), Copies: copies})
		end.kept = true
	}
	t.endUpload(c.GetId(), u.Upload, metav1.UploadOutcome_UPLOAD_OUTCOME_COMMITTED, end)
	if !end.kept {
		t.discardDuplicate(u.GetStore(), c.GetKey(), c.GetSize())
	}
	t.tx.ensureRepository(c.GetRepository())
	t.tx.link(c.GetRepository(), d, c.GetSize())
	quotas(t).recordUpload(c.GetRepository(), d, c.GetSize())
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_PUSH_BLOB, Repository: c.GetRepository(), After: d.Bytes()})
	return sizeResult(c.GetSize()), nil
}

// repeatCommit handles a commit that a client retries after it succeeded. It returns nil if the upload is not committed.
// The response confirms again that the blob exists, so from version 3 on the blob must still be live and its grace period
// is renewed (GC-8).
func (t uploads) repeatCommit(c *metav1.CommitUpload, d Digest) (*metav1.Result, error) {
	u, err := t.uploadOf(c.GetId(), c.GetRepository())
	if err != nil {
		return nil, err
	}
	if u.GetOutcome() != metav1.UploadOutcome_UPLOAD_OUTCOME_COMMITTED {
		return nil, nil
	}
	if Digest(u.GetDigest()) != d {
		return nil, invalid(metav1.Noun_NOUN_DIGEST, "upload %s: was committed as %s, got %s", c.GetId(), Digest(u.GetDigest()), d)
	}
	if t.tx.system.GetVersion() >= version3 {
		if t.tx.liveBlob(c.GetRepository(), d, t.tx.clock, t.tx.settings().GetGrace()) == nil {
			return nil, noUpload(c.GetId())
		}
		t.tx.link(c.GetRepository(), d, u.GetSize())
	}
	return sizeResult(u.GetSize()), nil
}

func (t uploads) checkCommit(u uploadStep, c *metav1.CommitUpload) error {
	if c.GetSize() < u.GetOffset() {
		return invalid(metav1.Noun_NOUN_SIZE, "upload %s: got %d bytes, %d are saved", c.GetId(), c.GetSize(), u.GetOffset())
	}
	if u.GetMultipartId() != "" && c.GetKey() == u.GetMultipartKey() && !c.GetCompleted() {
		return invalid(metav1.Noun_NOUN_UPLOAD, "upload %s: the multipart upload under the key is not completed", c.GetId())
	}
	return t.tx.checkKey(u.GetStore(), c.GetId(), "", c.GetKey())
}

func sizeResult(n int64) *metav1.Result {
	return &metav1.Result{Value: &metav1.Result_Blob{Blob: &metav1.BlobResult{Size: n}}}
}
