package s3

import (
	"context"
	"io"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

func (s *Store) uploader() *objstore.Uploader {
	return &objstore.Uploader{
		Store:           objstore.Resuming(s, s.config.Repeated),
		Pool:            s.pool,
		Layout:          s.layout,
		Gapless:         s.gapless,
		EvenParts:       s.needsEvenParts.Load,
		TailTimeout:     s.config.CallTimeout + s.config.ReadTimeout,
		TranslateError:  translateError,
		CreateMultipart: s.createMultipart,
		UploadPart:      s.uploadPart,
		PutPiece:        s.putPiece,
	}
}

// Writer implements blobs.Store. It reads and verifies the tail of a.From (BLOB-6), which becomes the start of the next
// part.
func (s *Store) Writer(ctx context.Context, a blobs.Attempt) (blobs.Writer, error) {
	return s.uploader().Writer(ctx, a)
}

// PutKey implements blobs.KeyWriter. If the process is killed, it may leave an open multipart upload for key, and temporary
// objects in the folder of key.
func (s *Store) PutKey(ctx context.Context, key string, size int64, r io.Reader) error {
	return s.uploader().PutKey(ctx, key, size, r, s.join)
}

// Lend reserves bytes of Config.Memory for the caller until TakeBack. It returns false if that much is not free. Uploads
// cannot reclaim the memory, so the caller must leave enough for them.
func (s *Store) Lend(bytes int64) bool { return s.pool.Lend(bytes) }

// TakeBack returns memory that was reserved with Lend. A partial amount must be a multiple of 256 KiB.
func (s *Store) TakeBack(bytes int64) { s.pool.TakeBack(bytes) }

// send makes a call with c as its body.
func (s *Store) send(ctx context.Context, c objstore.Content, fn func(context.Context, *objstore.Body) error) error {
	source := *s
	source.calls = make(objstore.Slots, 1)
	return c.Send(ctx, s.call, objstore.Resuming(&source, s.config.Repeated), fn)
}
