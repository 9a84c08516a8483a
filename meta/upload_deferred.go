package meta

import metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"

// openDeferred opens an upload as part of its first save or commit, and returns the revision that this step must expect.
// If open is nil, or if another request has written or ended the upload, that is the command's own revision. A row that
// another request has only opened is used as it is.
//
// The step's data was stored before the upload was recorded, so it looked like an orphan. The orphan sweep decides only in
// a view in which a cycle is running (GC-7). Such a view follows the listing of the data, and thus written_after. The
// data is therefore safe if no cycle has been running since that index (GC-1).
func (t uploads) openDeferred(id, repository string, revision uint64, open *metav1.DeferredOpen) (uint64, error) {
	if open == nil {
		return revision, nil
	}
	u := t.tx.upload(id)
	if err := needsVersion(version10, t.tx.system); err != nil || (u != nil && !IsUnwritten(u)) {
		return revision, err
	}
	if row := t.tx.collection(); row.GetRunning() != nil || row.GetLastEnded() > open.GetWrittenAfter() {
		return 0, Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_CYCLE,
			"upload %s: garbage collection has run since index %d, and may delete the data", clip(id), open.GetWrittenAfter())
	}
	if u != nil {
		return u.GetRevision(), nil
	}
	_, err := t.openUpload(&metav1.OpenUpload{Id: id, Repository: repository, Store: open.GetStore(), Algorithm: open.GetAlgorithm()})
	return t.tx.index, err
}

// IsUnwritten reports whether an upload is open and no attempt has taken or saved it.
func IsUnwritten(u *metav1.Upload) bool {
	return u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED && u.GetAttempt() == ""
}

// DeferredUploads reports whether the cluster version supports the field open of SaveUpload and CommitUpload.
func (v *View) DeferredUploads() bool { return v.system.GetVersion() >= version10 }

// HasUploadRow reports whether an upload is recorded. Unlike Upload, it includes expired uploads.
func (v *View) HasUploadRow(id string) bool { return v.upload(id) != nil }
