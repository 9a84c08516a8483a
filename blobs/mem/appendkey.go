package mem

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
)

// AppendKey implements blobs.KeyAppender. Each segment is one part of a multipart upload.
func (s *Store) AppendKey(ctx context.Context, segment blobs.Segment, r io.Reader) (blobs.Progress, error) {
	p, err := s.appendKey(ctx, segment, r)
	if err != nil {
		return blobs.Progress{}, fmt.Errorf("put %s from byte %d: %w", segment.Key, segment.From.Size, err)
	}
	return p, nil
}

func (s *Store) appendKey(ctx context.Context, segment blobs.Segment, r io.Reader) (blobs.Progress, error) {
	p := segment.From
	if _, _, err := blobs.ParseKey(segment.Key); err != nil {
		return p, err
	}
	var content bytes.Buffer
	if err := segment.CopyUntil(ctx, &content, r, min(p.Size+segment.Length, segment.Size)); err != nil {
		return p, err
	}
	if p.MultipartID == "" {
		p.MultipartKey, p.MultipartID = segment.Key, s.createMultipart(segment.Key)
	}
	part, err := s.uploadPart(p.MultipartID, int32(len(p.Parts))+1, content.Bytes())
	if err != nil {
		return p, err
	}
	p.Parts, p.Size = append(slices.Clip(p.Parts), part), p.Size+part.Size
	if p.Size < segment.Size {
		return p, nil
	}
	return p, s.complete(segment.Key, p.MultipartID, p.Parts)
}

// DiscardKey implements blobs.KeyAppender.
func (s *Store) DiscardKey(ctx context.Context, key string, p blobs.Progress) error {
	return s.AbortMultipart(ctx, key, p.MultipartID)
}
