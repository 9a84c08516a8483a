package oci

import (
	"errors"
	"net/http"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxDiscard limits the bytes that are discarded so that a client can receive the response that its blob already exists.
const maxDiscard = 64 << 20

// putUpload receives the last bytes of an upload, if any, and commits it (end-6).
func (c uploader) putUpload() error {
	d, err := meta.ParseDigest(c.query.Get("digest"))
	if err != nil {
		return err
	}
	s, err := c.acquire()
	if err != nil {
		return err
	}
	defer s.release()
	if done, err := s.commitSmall(d); done {
		return err
	}
	u, err := c.lookupUpload()
	if err != nil {
		return err
	}
	if u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_COMMITTED {
		s.body.discard(maxDiscard)
		return c.respondStored(d, c.repo.RepeatCommit(c.r.Context(), u, d))
	}
	if err := checkOpen(u); err != nil {
		return err
	}
	if err := s.seekToOffset(u); err != nil {
		return err
	}
	a := s.newAttempt(u)
	defer a.End()
	a.HashFor(d)
	if !s.ranged && c.r.ContentLength != 0 && a.Holds(d) {
		// An earlier, identical PUT saved these bytes but did not commit them.
		s.body.discard(maxDiscard)
		return c.commit(a, d)
	}
	if err := a.Admit(c.r.Context(), d); err != nil {
		return err
	}
	// A PUT without Content-Range is retried from its first byte, so it is not saved (see the package comment).
	a.Saves = s.ranged || c.r.ContentLength < 0 // the store accepts only a limited amount of unsaved data if the length is unknown
	if err := a.Receive(s.ctx, s.limitedBody()); err != nil {
		return c.resolveCommitConflict(d, s.abort(a, err, s.ranged))
	}
	if err := s.checkChunk(); err != nil {
		return s.abort(a, err, false)
	}
	return c.commit(a, d)
}

// respondStored responds with 201 for the blob d, unless storing it has failed with err.
func (c uploader) respondStored(d meta.Digest, err error) error {
	if err != nil {
		return err
	}
	c.setBlobLocation(d)
	return c.writeEmpty(http.StatusCreated)
}

// postBlob receives a whole blob in one request (end-4b). It costs two proposals.
func (c uploader) postBlob() error {
	d, err := meta.ParseDigest(c.query.Get("digest"))
	if err != nil {
		return err
	}
	var readErr *push.ReadError
	switch err := c.repo.Blob(c.r.Context(), d, c.r.ContentLength, newBody(c.call)); {
	case errors.Is(err, errStalled):
		return stalled(err)
	case errors.As(err, &readErr):
		return c.bodyError(readErr.Err)
	default:
		return c.respondStored(d, err)
	}
}

// commit commits the attempt's bytes as the blob d and responds with 201.
func (c uploader) commit(a *push.Attempt, d meta.Digest) error {
	if err := a.Commit(c.r.Context(), d); err != nil {
		return c.resolveCommitConflict(d, err)
	}
	return c.respondStored(d, nil)
}

// resolveCommitConflict handles a PUT that found the upload changed or ended. It succeeds if a duplicate of the PUT
// committed the upload.
func (c uploader) resolveCommitConflict(d meta.Digest, cause error) error {
	if kind := meta.KindOf(cause); meta.NounOf(cause) != metav1.Noun_NOUN_UPLOAD ||
		(kind != metav1.Kind_KIND_CONFLICT && kind != metav1.Kind_KIND_UNKNOWN) {
		return cause
	}
	u, err := c.lookupUpload()
	if err != nil || u.GetOutcome() != metav1.UploadOutcome_UPLOAD_OUTCOME_COMMITTED {
		return cause
	}
	return c.respondStored(d, c.repo.RepeatCommit(c.r.Context(), u, d))
}
