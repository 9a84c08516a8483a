package objstore

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// PutKey implements blobs.KeyWriter.PutKey. join must replace an existing object. If the
// process is killed, PutKey may leave an open multipart upload for key, and temporary objects in the folder of key.
func (u *Uploader) PutKey(ctx context.Context, key string, size int64, r io.Reader, join Join) error {
	if err := u.putKey(ctx, key, size, r, join); err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}
	return nil
}

func (u *Uploader) putKey(ctx context.Context, key string, size int64, r io.Reader, join Join) error {
	name, _, err := blobs.ParseKey(key)
	if err != nil {
		return err
	}
	name.Attempt = temporaryAttempt(name)
	w, err := u.newCopyWriter(ctx, key, size, blobs.Attempt{Name: name, Length: size})
	if err != nil {
		return err
	}
	defer w.Abandon()
	stop := context.AfterFunc(ctx, func() { _ = w.fail(context.Cause(ctx)) })
	defer stop()
	if err := blobs.CopyExactly(ctx, w, r, size); err != nil {
		return err
	}
	if size == 0 {
		_, err := u.PutPiece(ctx, key, Content{})
		return err
	}
	p, err := w.Close(ctx)
	if err == nil {
		_, err = u.Finish(ctx, name, p, join)
	}
	if err != nil && w.id != "" {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		_ = u.Store.AbortMultipart(ctx, key, w.id) // best effort; the first error is the cause
	}
	return err
}

// newCopyWriter returns a writer for the copy of an object with the given key and size. Its uploads are progress of the job of ctx.
func (u *Uploader) newCopyWriter(ctx context.Context, key string, size int64, a blobs.Attempt) (*writer, error) {
	w, err := u.newWriter(onProgress(ctx, func() { health.Progress(ctx) }), a)
	if err != nil {
		return nil, err
	}
	w.target, w.copySize = key, size
	w.numbers, _ = blobs.NewNumbers(a, MaxParts) // newWriter has validated the base
	return w, nil
}

// reservePart makes a copy wait until the pool has room for the whole pending part.
func (w *writer) reservePart() error {
	if w.copySize == 0 || w.reserved > 0 {
		return nil
	}
	slabs := slabsOf(min(w.u.Layout.end(w.start), w.copySize) - w.start)
	if err := w.u.Pool.reserve(w.ctx, slabs); err != nil {
		return err
	}
	w.reserved = slabs
	return nil
}

// temporaryAttempt returns a unique attempt name, because concurrent writers of one key must not share temporary objects. It keeps
// the prefix by which garbage collection recognizes its own orphans.
func temporaryAttempt(name blobs.Name) string {
	return fmt.Sprintf("%.64s%s", name.Attempt, strings.ToLower(rand.Text()))
}
