package objstore

import (
	"context"
	"fmt"
	"io"

	"github.com/pontoon-registry/pontoon/blobs"
)

// AppendKey implements blobs.KeyAppender.AppendKey with one multipart upload for all segments. join must replace an existing
// object.
//
// A repeated segment uses the same part numbers again, so none are wasted. A late write of an earlier process has the same
// range of the layer. If its bytes differ, the part's ETag no longer matches, and join fails.
func (u *Uploader) AppendKey(ctx context.Context, s blobs.Segment, r io.Reader, join Join) (blobs.Progress, error) {
	// The first segment has at least two parts, because a writer stores a single part as a plain object under the key.
	end := min(u.Layout.Boundary(max(s.From.Size+s.Length-1, u.Layout.Boundary(0))), s.Size)
	if s.From.Size == 0 && end == s.Size {
		return blobs.Progress{Size: s.Size}, u.PutKey(ctx, s.Key, s.Size, r, join)
	}
	p, err := u.appendParts(ctx, s, end, r, join)
	if err != nil {
		return blobs.Progress{}, fmt.Errorf("put %s from byte %d: %w", s.Key, s.From.Size, err)
	}
	return p, nil
}

func (u *Uploader) appendParts(ctx context.Context, s blobs.Segment, end int64, r io.Reader, join Join) (blobs.Progress, error) {
	name, _, err := blobs.ParseKey(s.Key)
	if err != nil {
		return blobs.Progress{}, err
	}
	if s.From.Size > 0 && (s.From.MultipartKey != s.Key || u.Layout.Boundary(s.From.Size-1) != s.From.Size) {
		return blobs.Progress{}, fmt.Errorf("the earlier segments were written with other settings: %w", blobs.ErrTakeover)
	}
	name.Attempt = temporaryAttempt(name)
	attempt := blobs.Attempt{Name: name, From: s.From, PartBase: int32(len(s.From.Parts)) + 1, Length: end - s.From.Size}
	w, err := u.newCopyWriter(ctx, s.Key, s.Size, attempt)
	if err != nil {
		return blobs.Progress{}, err
	}
	defer w.Abandon()
	stop := context.AfterFunc(ctx, func() { _ = w.fail(context.Cause(ctx)) })
	defer stop()
	if err := s.CopyUntil(ctx, w, r, end); err != nil {
		return blobs.Progress{}, err
	}
	p, err := w.Close(ctx)
	if err != nil && w.id != s.From.MultipartID { // the caller does not know this multipart upload
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		_ = u.Store.AbortMultipart(ctx, s.Key, w.id) // best effort; the first error is the cause
	}
	if err == nil && end == s.Size {
		_, err = u.Finish(ctx, name, p, join)
	}
	return p, err
}
