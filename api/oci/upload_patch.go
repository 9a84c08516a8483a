package oci

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/api/push"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// uploadSession is a request that is an upload's only writer on this node (BLOB-6).
type uploadSession struct {
	uploader
	// chunk is the Content-Range. It is valid if ranged is true.
	chunk  span
	ranged bool
	body   *body
	// ctx survives the client's disconnect, and is canceled when a later request takes over the upload.
	ctx     context.Context
	release func()
}

// key identifies the upload in writers. It includes the repository and the caller, because a request interrupts the
// earlier writer before the upload's owner is checked.
func (c uploader) key() string { return c.name + "/" + c.ref + "/" + c.identity.Subject }

// acquire makes this request the upload's writer on this node until the session's release is called.
func (c uploader) acquire() (*uploadSession, error) {
	chunk, ranged, err := c.contentRange()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(c.r.Context()))
	s := &uploadSession{uploader: c, chunk: chunk, ranged: ranged, body: newBody(c.call), ctx: ctx}
	release, err := c.writers.acquire(c.r.Context(), c.key(), func() {
		cancel(errTakenOver)
		s.body.interrupt()
	})
	if err != nil {
		cancel(nil)
		return nil, err
	}
	s.release = func() { release(); cancel(nil) }
	return s, nil
}

// contentRange parses Content-Range and checks it against Content-Length.
func (c uploader) contentRange() (chunk span, ranged bool, err error) {
	chunk, ranged, err = parseContentRange(c.r.Header.Get("Content-Range"))
	if err != nil || !ranged {
		return chunk, ranged, err
	}
	if n := c.r.ContentLength; n >= 0 && n != chunk.length {
		return chunk, ranged, invalid(metav1.Noun_NOUN_SIZE,
			"Content-Length: got %d, expected %d, the length of Content-Range", n, chunk.length)
	}
	return chunk, ranged, nil
}

// patchUpload receives one chunk, or a stream of unknown length (end-5).
func (c uploader) patchUpload() error {
	s, err := c.acquire()
	if err != nil {
		return err
	}
	defer s.release()
	u, err := c.lookupUpload()
	if err != nil {
		return err
	}
	if err := checkOpen(u); err != nil {
		return err
	}
	if err := s.seekToOffset(u); err != nil {
		return err
	}
	a := s.newAttempt(u)
	defer a.End()
	if err := a.Admit(c.r.Context(), ""); err != nil {
		return err
	}
	a.Saves, a.Chunk = true, s.ranged
	if err := a.Receive(s.ctx, s.limitedBody()); err != nil {
		return s.abort(a, err, true)
	}
	// All bytes have arrived, so a later request must not interrupt the save. It may have to read all pieces back.
	timeout := c.ProposeTimeout + cleanupTimeout + time.Duration(len(u.GetPieces()))*time.Second
	if err := a.KeepAll(s.ctx, timeout); err != nil {
		a.Abandon()
		return err
	}
	if err := s.checkChunk(); err != nil {
		return err
	}
	c.setUploadHeaders(u.ID, a.Offset())
	return c.writeEmpty(http.StatusAccepted)
}

// seekToOffset skips the start of a repeated chunk, which an interrupted request has saved. Saved bytes are never replaced: if
// they differ from the skipped bytes, the commit's digest does not match. A chunk that is out of order gets a 416 error.
func (s *uploadSession) seekToOffset(u *push.Upload) error {
	if !s.ranged || s.chunk.offset == u.GetOffset() {
		return nil
	}
	saved := u.GetOffset() - s.chunk.offset
	interrupted := saved > 0 && saved < s.chunk.length && u.LastRangeWas(s.chunk.offset, s.chunk.length)
	// The specification requires 416 for every other overlap, such as a repeated complete chunk, but Ollama cannot recover from that.
	tolerated := saved > 0 && saved <= s.chunk.length && s.isOllama()
	if !interrupted && !tolerated {
		s.setUploadHeaders(u.ID, u.GetOffset())
		return outOfOrder("Content-Range: got a chunk that begins at %d, expected %d", s.chunk.offset, u.GetOffset())
	}
	_, err := io.CopyN(io.Discard, s.body, saved)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, io.EOF):
		return s.checkChunk()
	}
	return s.readError(err)
}

// newAttempt prepares to write the rest of the body.
func (s *uploadSession) newAttempt(u *push.Upload) *push.Attempt {
	a := s.repo.Attempt(u, s.unreadLength())
	if s.ranged {
		a.SetRange(s.chunk.offset, s.chunk.length)
	}
	return a
}

// unreadLength returns the number of bytes that remain in the body, or -1 if it is unknown.
func (s *uploadSession) unreadLength() int64 {
	if s.r.ContentLength < 0 {
		return -1
	}
	return s.r.ContentLength - s.body.bytesRead
}

// limitedBody returns the rest of the body, limited to its Content-Range in case there is no Content-Length.
func (s *uploadSession) limitedBody() io.Reader {
	if !s.ranged {
		return s.body
	}
	return io.LimitReader(s.body, s.chunk.length-s.body.bytesRead)
}

// checkChunk returns an error if the body was shorter or longer than its range.
func (s *uploadSession) checkChunk() error {
	if !s.ranged {
		return nil
	}
	if s.body.bytesRead < s.chunk.length {
		return invalid(metav1.Noun_NOUN_SIZE,
			"body: got %d bytes, expected %d of Content-Range", s.body.bytesRead, s.chunk.length)
	}
	var probe [1]byte
	if n, _ := s.body.Read(probe[:]); n > 0 {
		return invalid(metav1.Noun_NOUN_SIZE, "body: got more than the %d bytes of Content-Range", s.chunk.length)
	}
	return nil
}

// abort ends a failed attempt. If keep is true and the client disconnected or stalled, the received bytes are saved.
// After a takeover or a store error, the upload stays at its last save.
func (s *uploadSession) abort(a *push.Attempt, err error, keep bool) error {
	var readErr *push.ReadError
	readFailed := errors.As(err, &readErr)
	if context.Cause(s.ctx) != nil || (readFailed && errors.Is(readErr.Err, errTakenOver)) {
		a.Abandon()
		return takenOver()
	}
	if !readFailed || !keep {
		a.Abandon()
	} else {
		ctx, cancel := s.detachedContext(cleanupTimeout)
		defer cancel()
		if serr := a.Keep(ctx); serr != nil {
			a.Abandon()
			s.Log.InfoContext(ctx, "upload not saved after its client disconnected", "upload", s.ref, "error", serr)
		}
	}
	if !readFailed {
		return err
	}
	return s.readError(readErr.Err)
}

// readError returns the response for an error from reading the body.
func (s *uploadSession) readError(err error) error {
	switch {
	case errors.Is(err, errTakenOver):
		return takenOver()
	case errors.Is(err, errStalled):
		return stalled(fmt.Errorf("upload %s: %w", s.ref, errStalled))
	}
	return s.bodyError(err)
}
