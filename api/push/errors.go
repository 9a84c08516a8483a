package push

import (
	"errors"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ReadError is the error of the reader that a blob comes from: its source broke off, and neither store nor ledger failed.
type ReadError struct{ Err error }

func (e *ReadError) Error() string { return "read body: " + e.Err.Error() }
func (e *ReadError) Unwrap() error { return e.Err }

func invalid(noun metav1.Noun, format string, args ...any) error {
	return meta.Refuse(metav1.Kind_KIND_INVALID, noun, format, args...)
}

// Mismatch is the refusal of content that is not what its digest says.
func Mismatch(claimed, computed meta.Digest) error {
	return invalid(metav1.Noun_NOUN_DIGEST, "digest: expected %s, got content of %s", claimed, computed)
}

// lostUpload is an upload whose saved bytes the store no longer has, or cannot
// continue: the client starts over (BLOB-6).
func lostUpload(id string, err error) error {
	if errors.Is(err, blobs.ErrCorrupt) || errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrTakeover) {
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_UPLOAD, "upload %s: it cannot be continued, start over", id)
	}
	return err
}
