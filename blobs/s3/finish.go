package s3

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// Finish implements blobs.Store. It copies at most the tail. The exception is an interrupted upload on Amazon S3 or
// Ceph RGW; see finishWithGaps and finishRejected.
func (s *Store) Finish(ctx context.Context, attempt blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	f, err := s.uploader().Finish(ctx, attempt, p, s.join)
	switch {
	case errors.Is(err, errPartGaps):
		f, err = s.finishWithGaps(ctx, attempt, p, err)
	case errors.Is(err, blobs.ErrCorrupt) && len(p.Parts) > 0:
		f, err = s.finishRejected(ctx, attempt, p, err)
	}
	if err != nil {
		return blobs.Finished{}, fmt.Errorf("finish %s: %w", attempt.Key(0), err)
	}
	return f, nil
}

// join implements objstore.Join.
func (s *Store) join(ctx context.Context, p blobs.Progress) error {
	err := s.joinParts(ctx, p)
	if len(p.Pieces) > 0 && errors.Is(err, blobs.ErrCorrupt) && hasCode(err, "InvalidPart") {
		// A concurrent Finish uploaded the same tail with the same part number, and SSE-KMS gave it a different ETag.
		err = s.joinParts(ctx, p)
	}
	if err != nil {
		return err
	}
	return s.verifyLength(ctx, p.MultipartKey, p.Size)
}

// joinParts completes the multipart upload with exactly the parts and tail in p. If the upload no longer exists, an
// earlier Finish may have succeeded, so it returns nil if the object exists with the right size.
func (s *Store) joinParts(ctx context.Context, p blobs.Progress) error {
	parts := p.Parts
	if len(p.Pieces) > 0 {
		last, err := s.uploader().UploadTail(ctx, p)
		if hasCode(err, "NoSuchUpload") {
			return s.verifyLength(ctx, p.MultipartKey, p.Size)
		}
		// A server that rejects the part before reading it may reset the connection, which hides the error code.
		if errors.Is(err, blobs.ErrUnavailable) && s.verifyLength(ctx, p.MultipartKey, p.Size) == nil {
			return nil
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
// upload. For a layer larger than objstore.EvenSize a restart would fail again, so it returns ErrUnsupported instead.
func (s *Store) handleUnevenParts(p blobs.Progress, err error) error {
	s.needsEvenParts.Store(true)
	if p.Size <= objstore.EvenSize {
		return fmt.Errorf("complete %s: %w: %v", p.MultipartKey, blobs.ErrTakeover, err) //nolint:errorlint // must not match ErrCorrupt
	}
	const hint = "the server accepts only parts of equal size, set storage.s3.equalparts: true"
	return fmt.Errorf("complete %s: %w: %s (%v)", p.MultipartKey, blobs.ErrUnsupported, hint, err) //nolint:errorlint // see above
}

func (s *Store) verifyLength(ctx context.Context, key string, want int64) error {
	return objstore.VerifyLength(ctx, s, key, want)
}
