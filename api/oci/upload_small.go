package oci

import (
	"bytes"
	"io"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxSmallBlob is the largest blob that commitSmall handles, in bytes.
const maxSmallBlob = 64 << 10

// commitSmall commits a small blob without first reading the latest state, which costs a round trip to another node. The state
// machine authorizes the commit and checks the upload's revision, so an outdated state cannot cause a wrong response. If it returns
// false, the upload is unchanged and the body can be read again.
func (s *uploadSession) commitSmall(d meta.Digest) (done bool, err error) {
	length := s.r.ContentLength
	if s.ranged || length < 0 || length > maxSmallBlob || !isUploadID(s.ref) {
		return false, nil
	}
	var u *push.Upload
	err = s.viewAs(s.r.Context(), meta.Read{Recent: true, ForWrite: true, MinIndex: s.minRevision}, func(v *meta.View) (err error) {
		u, err = s.repo.Upload(v, s.ref)
		return err
	})
	if meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE { // without a quorum, do not wait twice
		return true, err
	}
	if err != nil || checkOpen(u) != nil || u.GetOffset()+length > maxSmallBlob {
		return false, nil
	}
	if u.GetOffset() > 0 && length > 0 { // the blob is neither wholly in the body nor wholly saved
		return false, nil
	}
	a := s.newAttempt(u)
	defer a.End()
	defer a.Abandon()
	a.HashFor(d)
	content, err := s.body.peekAll()
	if err != nil {
		return true, s.readError(err)
	}
	isWhole := u.GetOffset() == 0 && push.Verify(d, content) == nil
	isSaved := length == 0 && a.Holds(d)
	if !isWhole && !isSaved {
		return false, nil
	}
	if err := a.Admit(s.r.Context(), d); err != nil {
		return true, err
	}
	if err = a.Receive(s.ctx, bytes.NewReader(content)); err != nil {
		err = s.abort(a, err, false)
	} else {
		err = s.commit(a, d)
	}
	return meta.NounOf(err) != metav1.Noun_NOUN_UPLOAD, err
}

// peekAll returns the whole body, which must be small, without consuming it.
func (b *body) peekAll() ([]byte, error) {
	content, err := io.ReadAll(b)
	b.r, b.bytesRead = bytes.NewReader(content), 0
	return content, err
}
