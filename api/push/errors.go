package push

import (
	"errors"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ReadError wraps an error from the reader that supplies a blob, as opposed to a failure of the store or the metadata.
type ReadError struct{ Err error }

func (e *ReadError) Error() string { return "read body: " + e.Err.Error() }
func (e *ReadError) Unwrap() error { return e.Err }

func invalid(noun metav1.Noun, format string, args ...any) error {
	return meta.Refuse(metav1.Kind_KIND_INVALID, noun, format, args...)
}

// Mismatch returns the error for content that does not match its digest.
func Mismatch(claimed, computed meta.Digest) error {
	return invalid(metav1.Noun_NOUN_DIGEST, "digest: expected %s, got content of %s", claimed, computed)
}

// IsAwaitingCopy reports whether err asks the client to retry while a blob is copied between the cluster's stores.
func IsAwaitingCopy(err error) bool { return meta.NounOf(err) == metav1.Noun_NOUN_COPIES }

// lostUpload tells the client to start over if err means that the store has lost the saved bytes or cannot continue them
// (BLOB-6). It returns other errors unchanged.
func lostUpload(id string, err error) error {
	if errors.Is(err, blobs.ErrCorrupt) || errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrTakeover) {
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_UPLOAD, "upload %s: it cannot be continued, start over", id)
	}
	return err
}

// explainLimit rewords an error about the limits of the store or the metadata, which speaks of parts and pieces, in the
// client's terms. It returns other errors unchanged.
func (a *Attempt) explainLimit(err error) error {
	uploadTooLarge := meta.KindOf(err) == metav1.Kind_KIND_TOO_LARGE && meta.NounOf(err) == metav1.Noun_NOUN_UPLOAD
	if !errors.Is(err, blobs.ErrTooLarge) && !uploadTooLarge {
		return err
	}
	cause := "too many of its chunks were interrupted: split the layer, or start over"
	if !a.saved.Incremental {
		cause = "it has too many chunks: split the layer, or use larger chunks"
	}
	return meta.Refuse(metav1.Kind_KIND_TOO_LARGE, metav1.Noun_NOUN_UPLOAD,
		"upload %s: it exceeds the store's maximum layer size, or %s", a.id, cause)
}
