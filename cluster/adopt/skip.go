package adopt

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The kinds of notes in a report. Scripts depend on these values.
const (
	noteMissing  = "missing"
	noteDamaged  = "damaged"
	noteSchema1  = "schema1"
	noteBadName  = "name"
	noteRejected = "refused"
	noteKept     = "kept"
	noteDeleted  = "deleted"
	noteUploads  = "uploads"
	noteCache    = "cache"
)

// skipError is the reason why one item is skipped while the pass continues (ADOPT-6).
type skipError struct{ kind, reason string }

func (e *skipError) Error() string { return e.reason }

func skipf(kind, format string, args ...any) *skipError {
	return &skipError{kind, fmt.Sprintf(format, args...)}
}

// classifyError separates a read error that affects only one item, returned as a skipError, from an error that ends the
// pass.
func classifyError(ctx context.Context, err error) (*skipError, error) {
	if skip, ok := errors.AsType[*skipError](err); ok {
		return skip, nil
	}
	switch {
	case err == nil, ctx.Err() != nil, isTransient(err):
		return nil, err
	case errors.Is(err, blobs.ErrNotFound):
		return skipf(noteMissing, "its link exists, but its object is missing"), nil
	}
	return skipf(noteDamaged, "it cannot be read: %v", err), nil
}

// skipForRejection converts a rejection by the state machine to a skipError.
func skipForRejection(err error) *skipError {
	e, _ := errors.AsType[*meta.Error](err)
	switch {
	case e.Kind == metav1.Kind_KIND_PRECONDITION && e.Noun == metav1.Noun_NOUN_TAG:
		return skipf(noteKept, "%v", err)
	case e.Kind == metav1.Kind_KIND_UNKNOWN && e.Noun == metav1.Noun_NOUN_BLOB && len(e.Names) > 0:
		return skipf(noteDamaged, "its blob %s is missing or corrupt; push the blob again to repair it", e.Names[0])
	}
	return skipf(noteRejected, "%v", err)
}
