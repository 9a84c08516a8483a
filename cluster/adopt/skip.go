package adopt

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The kinds of notes. Scripts read these words.
const (
	missing = "missing"
	damaged = "damaged"
	schema1 = "schema1"
	badName = "name"
	refused = "refused"
	kept    = "kept"
	deleted = "deleted"
	uploads = "uploads"
)

// flaw is why one thing is passed over, while the pass goes on (ADOPT-6).
type flaw struct{ kind, reason string }

func (f *flaw) Error() string { return f.reason }

func flawed(kind, format string, args ...any) *flaw { return &flaw{kind, fmt.Sprintf(format, args...)} }

// flawOf sorts the error of a read: it is about that one thing, or it ends the pass.
func flawOf(ctx context.Context, err error) (*flaw, error) {
	if f, ok := errors.AsType[*flaw](err); ok {
		return f, nil
	}
	switch {
	case err == nil, ctx.Err() != nil, passing(err):
		return nil, err
	case errors.Is(err, blobs.ErrNotFound):
		return flawed(missing, "its link exists, but its object is missing"), nil
	}
	return flawed(damaged, "it cannot be read: %v", err), nil
}

// refusal is the flaw of what the ledger refuses.
func refusal(err error) *flaw {
	e, _ := errors.AsType[*meta.Error](err)
	switch {
	case e.Kind == metav1.Kind_KIND_PRECONDITION && e.Noun == metav1.Noun_NOUN_TAG:
		return flawed(kept, "%v", err)
	case e.Kind == metav1.Kind_KIND_UNKNOWN && e.Noun == metav1.Noun_NOUN_BLOB && len(e.Names) > 0:
		return flawed(damaged, "its blob %s is missing or corrupt; push the blob again to repair it", e.Names[0])
	}
	return flawed(refused, "%v", err)
}
