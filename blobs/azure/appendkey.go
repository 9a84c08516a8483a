package azure

import (
	"context"
	"io"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// AppendKey implements blobs.KeyAppender. See PutKey for concurrent writers.
func (s *Store) AppendKey(ctx context.Context, segment blobs.Segment, r io.Reader) (blobs.Progress, error) {
	stored, err := s.uploader().AppendKey(ctx, segment, r, func(ctx context.Context, p blobs.Progress) error {
		if err := s.commit(ctx, p, nil); err != nil {
			return err
		}
		return objstore.VerifyLength(ctx, s, segment.Key, segment.Size)
	})
	return stored, s.overwriteError(segment.Key, err)
}

// DiscardKey implements blobs.KeyAppender. It leaves the blocks for Azure to discard (AZURE-3).
func (s *Store) DiscardKey(context.Context, string, blobs.Progress) error { return nil }
