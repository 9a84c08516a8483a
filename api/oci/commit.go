package oci

import (
	"errors"
	"net/http"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxDiscard bounds what is read and thrown away so that a client can hear that its blob is there already.
const maxDiscard = 64 << 20

// putUpload is end-6: the last bytes, if any, and the commit.
func (c uploader) putUpload() error {
	d, err := meta.ParseDigest(c.query.Get("digest"))
	if err != nil {
		return err
	}
	s, err := c.hold()
	if err != nil {
		return err
	}
	defer s.end()
	u, err := c.lookUpload()
	if err != nil {
		return err
	}
	if u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_COMMITTED {
		s.body.discard(maxDiscard)
		return c.committed(u, d)
	}
	if err := mustBeOpen(u); err != nil {
		return err
	}
	if err := s.inOrder(u); err != nil {
		return err
	}
	a := c.into.Attempt(u, c.r.ContentLength)
	a.HashFor(d)
	if !s.ranged && c.r.ContentLength != 0 && a.Holds(d) {
		// The same PUT came before and was saved, not committed: its bytes are here.
		s.body.discard(maxDiscard)
		return c.commit(a, d)
	}
	if err := a.Admit(c.r.Context(), d); err != nil {
		return err
	}
	// Without Content-Range the same bytes are sent again when it breaks (package doc).
	a.Saves = s.ranged || c.r.ContentLength < 0 // of unknown length the store takes only so much unsaved
	if err := a.Receive(s.held, s.limited()); err != nil {
		return c.commitLost(d, s.breakOff(a, err, s.ranged))
	}
	if err := s.checkChunk(); err != nil {
		return s.breakOff(a, err, false)
	}
	return c.commit(a, d)
}

// committed answers a PUT that is repeated after its success. It tells a pusher once more that the blob is there: so it
// must be, and for another grace (GC-8).
func (c uploader) committed(u *push.Upload, d meta.Digest) error {
	was, err := meta.UnpackDigest(u.GetDigest())
	if err != nil {
		return err
	}
	if was != d {
		return push.Mismatch(d, was)
	}
	renew := false
	err = c.view(false, func(v *meta.View) (err error) {
		if _, err = v.Blob(c.name, d); err == nil {
			renew, err = v.NeedsConfirm(c.name, d)
		}
		return err
	})
	if err == nil && renew {
		err = c.confirm(&metav1.ConfirmContent{Repository: c.name, Blobs: [][]byte{d.Bytes()}})
	}
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return unknown(metav1.Noun_NOUN_UPLOAD, "upload %s: its blob no longer exists, start over", u.ID)
	}
	if err != nil {
		return err
	}
	c.blobLocation(d)
	return c.empty(http.StatusCreated)
}

// postBlob is end-4b: a whole blob in one request, two proposals.
func (c uploader) postBlob() error {
	d, err := meta.ParseDigest(c.query.Get("digest"))
	if err != nil {
		return err
	}
	var broken *push.ReadError
	switch err := c.into.Blob(c.r.Context(), d, c.r.ContentLength, newBody(c.call)); {
	case errors.Is(err, errStalled):
		return stalled(err)
	case errors.As(err, &broken):
		return c.bodyError(broken.Err)
	case err != nil:
		return err
	}
	c.blobLocation(d)
	return c.empty(http.StatusCreated)
}

// commit makes the bytes of the attempt the blob d, and answers 201.
func (c uploader) commit(a *push.Attempt, d meta.Digest) error {
	if err := a.Commit(c.r.Context(), d); err != nil {
		return c.commitLost(d, err)
	}
	c.blobLocation(d)
	return c.empty(http.StatusCreated)
}

// commitLost answers a PUT that found another revision, or the upload ended: perhaps the same PUT came twice.
func (c uploader) commitLost(d meta.Digest, refusal error) error {
	row := (*metav1.Upload)(nil)
	if kind := meta.KindOf(refusal); meta.NounOf(refusal) != metav1.Noun_NOUN_UPLOAD ||
		kind != metav1.Kind_KIND_CONFLICT && kind != metav1.Kind_KIND_UNKNOWN {
		return refusal
	}
	err := c.view(false, func(v *meta.View) (err error) {
		row, err = v.Upload(c.ref)
		return err
	})
	if err != nil || row.GetOutcome() != metav1.UploadOutcome_UPLOAD_OUTCOME_COMMITTED {
		return refusal
	}
	return c.committed(&push.Upload{ID: c.ref, Upload: row}, d)
}
