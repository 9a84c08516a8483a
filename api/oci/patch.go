package oci

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/pontoon-registry/pontoon/api/push"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// session is a request that writes an upload, as the only one on this node (BLOB-6).
type session struct {
	uploader
	// chunk is the Content-Range, if it is ranged.
	chunk  span
	ranged bool
	body   *body
	// held outlives the client, and ends when a later request takes the upload over.
	held context.Context
	end  func()
}

// key names the upload among the writers. It includes the repository and the caller, because a request interrupts the earlier
// writer before the upload's owner is checked.
func (c uploader) key() string { return c.name + "/" + c.ref + "/" + c.who.Subject }

// hold makes this request the upload's writer on this node, until end is called.
func (c uploader) hold() (*session, error) {
	chunk, ranged, err := c.contentRange()
	if err != nil {
		return nil, err
	}
	held, cancel := context.WithCancelCause(context.WithoutCancel(c.r.Context()))
	s := &session{uploader: c, chunk: chunk, ranged: ranged, body: newBody(c.call), held: held}
	leave, err := c.writers.enter(c.r.Context(), c.key(), func() {
		cancel(errTakenOver)
		s.body.interrupt()
	})
	if err != nil {
		cancel(nil)
		return nil, err
	}
	s.end = func() { leave(); cancel(nil) }
	return s, nil
}

// contentRange reads Content-Range and holds it against Content-Length.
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

// patchUpload is end-5: one chunk, or a stream of unknown length.
func (c uploader) patchUpload() error {
	s, err := c.hold()
	if err != nil {
		return err
	}
	defer s.end()
	u, err := c.lookUpload()
	if err != nil {
		return err
	}
	if err := mustBeOpen(u); err != nil {
		return err
	}
	a := c.into.Attempt(u, c.r.ContentLength)
	if err := s.inOrder(u); err != nil {
		return err
	}
	if err := a.Admit(c.r.Context(), ""); err != nil {
		return err
	}
	a.Saves, a.Chunk = true, s.ranged
	if err := a.Receive(s.held, s.limited()); err != nil {
		return s.breakOff(a, err, true)
	}
	// All bytes are here: what remains is not for a later request to cut.
	ctx, cancel := c.lasting(c.ProposeTimeout + settle)
	defer cancel()
	if err := a.Keep(ctx); err != nil {
		a.Abandon()
		return err
	}
	if err := s.checkChunk(); err != nil {
		return err
	}
	c.uploadHeaders(u.ID, a.Offset())
	return c.empty(http.StatusAccepted)
}

// inOrder answers 416 for a chunk that does not begin where the upload ends.
func (s *session) inOrder(u *push.Upload) error {
	if !s.ranged || s.chunk.offset == u.GetOffset() {
		return nil
	}
	s.uploadHeaders(u.ID, u.GetOffset())
	return outOfOrder("Content-Range: got a chunk that begins at %d, expected %d", s.chunk.offset, u.GetOffset())
}

// limited keeps a chunk without Content-Length within its Content-Range.
func (s *session) limited() io.Reader {
	if !s.ranged {
		return s.body
	}
	return io.LimitReader(s.body, s.chunk.length)
}

// checkChunk answers an error when the body was shorter or longer than its range.
func (s *session) checkChunk() error {
	if !s.ranged {
		return nil
	}
	if s.body.taken < s.chunk.length {
		return invalid(metav1.Noun_NOUN_SIZE,
			"body: got %d bytes, expected %d of Content-Range", s.body.taken, s.chunk.length)
	}
	var probe [1]byte
	if n, _ := s.body.Read(probe[:]); n > 0 {
		return invalid(metav1.Noun_NOUN_SIZE, "body: got more than the %d bytes of Content-Range", s.chunk.length)
	}
	return nil
}

// breakOff ends an attempt that did not end well. What a client sent before it
// broke off or stalled is saved if keep says so; what a later request interrupts, or the
// store refuses, is left at its last save.
func (s *session) breakOff(a *push.Attempt, err error, keep bool) error {
	var b *push.ReadError
	bodyBroke := errors.As(err, &b)
	if context.Cause(s.held) != nil || (bodyBroke && errors.Is(b.Err, errTakenOver)) {
		a.Abandon()
		return takenOver()
	}
	if !bodyBroke || !keep {
		a.Abandon()
	} else {
		ctx, cancel := s.lasting(settle)
		defer cancel()
		if serr := a.Keep(ctx); serr != nil {
			a.Abandon()
			s.Log.InfoContext(ctx, "upload not saved after its client disconnected", "upload", s.ref, "error", serr)
		}
	}
	switch {
	case !bodyBroke:
		return err
	case errors.Is(b.Err, errStalled):
		return stalled(fmt.Errorf("upload %s: %w", s.ref, errStalled))
	}
	return s.bodyError(b.Err)
}
