package backup

import (
	"context"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Fallback is an archive with copies in other stores. A Snapshot and its Log read a file from the first copy that passes
// verification if it is missing, damaged or unreadable in Archive. All archives must return decrypted files.
type Fallback struct {
	blobs.Archive
	Copies []blobs.Archive
}

func copiesOf(archive blobs.Archive) []blobs.Archive {
	fallback, _ := archive.(Fallback)
	return fallback.Copies
}

// firstIntact calls read for the original and then for each copy, until it succeeds. Otherwise it returns the original's error.
func firstIntact[From, Result any](ctx context.Context, original From, copies []From, read func(From) (Result, error)) (Result, error) {
	result, err := read(original)
	if err == nil || ctx.Err() != nil {
		return result, err
	}
	for _, from := range copies {
		if copied, copyErr := read(from); copyErr == nil {
			return copied, nil
		}
	}
	return result, err
}

// OwnPart returns the index up to which a replay that has reached through is covered by the original archive of a Fallback.
// The later entries are only in its copies.
func (s *Snapshot) OwnPart(ctx context.Context, through uint64) (uint64, error) {
	if s.log == nil || len(s.copies) == 0 {
		return through, nil
	}
	last, err := s.log.lastSegment(ctx, through)
	return min(through, max(last.Last, s.Manifest().Index)), err
}
