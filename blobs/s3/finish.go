package s3

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Finish implements blobs.Store. It does not copy the layer: either the parts become the object, or the only piece
// already is the object.
func (s *Store) Finish(ctx context.Context, attempt blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	f, err := s.finish(ctx, attempt, p)
	if err != nil {
		return blobs.Finished{}, fmt.Errorf("finish %s: %w", attempt.Key(0), err)
	}
	return f, nil
}

func (s *Store) finish(ctx context.Context, attempt blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	if err := errors.Join(attempt.Validate(), p.Validate()); err != nil {
		return blobs.Finished{}, err
	}
	switch {
	case len(p.Parts) == 0 && len(p.Pieces) == 0:
		// A multipart upload needs at least one part, so write an empty object. Doing so is idempotent.
		if _, err := s.putPiece(ctx, attempt.Key(0), content{}); err != nil {
			return blobs.Finished{}, err
		}
		return blobs.Finished{Key: attempt.Key(0)}, nil
	case len(p.Parts) == 0 && len(p.Pieces) == 1:
		return blobs.Finished{Key: p.Pieces[0].Key, Size: p.Size}, s.verifyLength(ctx, p.Pieces[0].Key, p.Size)
	case len(p.Pieces) > 1:
		return blobs.Finished{}, fmt.Errorf("%d pieces, expected at most one (the tail)", len(p.Pieces))
	}
	err := s.joinParts(ctx, p)
	if len(p.Pieces) == 1 && errors.Is(err, blobs.ErrCorrupt) && hasCode(err, "InvalidPart") {
		// A concurrent Finish uploaded the same tail with the same part number, and SSE-KMS gave it a different ETag.
		err = s.joinParts(ctx, p)
	}
	if err != nil {
		return blobs.Finished{}, err
	}
	return blobs.Finished{Key: p.MultipartKey, Size: p.Size, Completed: true}, s.verifyLength(ctx, p.MultipartKey, p.Size)
}

// joinParts completes the multipart upload with exactly the parts and tail in p. If the upload no longer exists, an
// earlier Finish may have succeeded, so it returns nil if the object exists with the right size.
func (s *Store) joinParts(ctx context.Context, p blobs.Progress) error {
	parts := p.Parts
	if len(p.Pieces) == 1 {
		last, err := s.uploadTail(ctx, p)
		if hasCode(err, "NoSuchUpload") {
			return s.verifyLength(ctx, p.MultipartKey, p.Size)
		}
		if err != nil {
			return err
		}
		parts = append(slices.Clone(parts), last)
	}
	err := s.completeMultipart(ctx, p.MultipartKey, p.MultipartID, parts)
	if hasCode(err, "NoSuchUpload") {
		return s.verifyLength(ctx, p.MultipartKey, p.Size)
	}
	if wantsEvenParts(err) {
		return s.handleUnevenParts(p, err)
	}
	if err != nil {
		return fmt.Errorf("complete %s: %w", p.MultipartKey, err)
	}
	return nil
}

// wantsEvenParts reports whether err says that all parts must have the same size, as on Cloudflare R2.
func wantsEvenParts(err error) bool {
	return hasCode(err, "InvalidPart") && strings.Contains(messageOf(err), "same length")
}

// handleUnevenParts switches this node to evenly sized parts and returns ErrTakeover, so that the client restarts the
// upload. For a layer larger than evenSize a restart would fail again, so it returns ErrUnsupported instead.
func (s *Store) handleUnevenParts(p blobs.Progress, err error) error {
	s.needsEvenParts.Store(true)
	if p.Size <= evenSize {
		return fmt.Errorf("complete %s: %w: %v", p.MultipartKey, blobs.ErrTakeover, err) //nolint:errorlint // must not match ErrCorrupt
	}
	const hint = "the server accepts only parts of equal size, set storage.s3.equalparts: true"
	return fmt.Errorf("complete %s: %w: %s (%v)", p.MultipartKey, blobs.ErrUnsupported, hint, err) //nolint:errorlint // see above
}

// uploadTail reads the tail object, verifies its checksum (BLOB-6) and uploads it as the last part.
func (s *Store) uploadTail(ctx context.Context, p blobs.Progress) (blobs.Part, error) {
	last := p.Parts[len(p.Parts)-1].Number
	switch {
	case p.Next <= last:
		return blobs.Part{}, fmt.Errorf("next part %d: must be above %d", p.Next, last)
	case p.Next > maxParts:
		return blobs.Part{}, fmt.Errorf("part %d: at most %d: %w", p.Next, maxParts, blobs.ErrNoRoom)
	case s.gapless && p.Next != last+1:
		return blobs.Part{}, fmt.Errorf("part %d would follow %d: %w", p.Next, last, blobs.ErrTakeover)
	}
	tail := p.Pieces[0]
	return s.uploadPart(ctx, p.MultipartKey, p.MultipartID, p.Next, content{spilled: p.Pieces, size: tail.Size, crc: tail.CRC32C})
}

// verifyLength checks that the stored object has the expected size before it is committed (BLOB-6).
func (s *Store) verifyLength(ctx context.Context, key string, want int64) error {
	size, err := s.Stat(ctx, key)
	if err != nil {
		return err
	}
	if size != want {
		return fmt.Errorf("%s has %d bytes, the metadata records %d: %w", key, size, want, blobs.ErrCorrupt)
	}
	return nil
}
