package blobs

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// KeyWriter stores an object under a given key, so that a second store can hold a layer under the same key as the first.
// Packages s3, fs and mem implement it. It is safe for concurrent use, also for the same key.
type KeyWriter interface {
	// PutKey stores the size bytes of r under key, and replaces an existing object. The object appears atomically, and only
	// after r has returned io.EOF, so r can reject its content with an error in place of io.EOF. If PutKey returns nil, the
	// object is durable.
	//
	// The bytes of a key never change (BLOB-6), so r must yield the bytes that the key was first written with.
	PutKey(ctx context.Context, key string, size int64, r io.Reader) error
}

// OverwriteError is the error of PutKey and AppendKey if the existing object is unreadable, and must be deleted before its key can be
// written. An operator may still be able to recover that object, so call Delete only after verifying another copy.
type OverwriteError struct {
	Err    error
	Delete func(context.Context) error
}

func (e *OverwriteError) Error() string { return e.Err.Error() }

// Unwrap returns the store's error.
func (e *OverwriteError) Unwrap() error { return e.Err }

// CopyExactly copies r to w until io.EOF or the end of ctx, and fails unless r has exactly size bytes. It never writes more
// than size bytes.
func CopyExactly(ctx context.Context, w io.Writer, r io.Reader, size int64) error {
	buffer := make([]byte, min(size+1, 256<<10))
	for left := size; ctx.Err() == nil; {
		n, err := r.Read(buffer)
		left -= int64(n)
		if left < 0 {
			return fmt.Errorf("the content has more than %d bytes: %w", size, ErrCorrupt)
		}
		if _, err := w.Write(buffer[:n]); err != nil {
			return err
		}
		switch {
		case errors.Is(err, io.EOF) && left == 0:
			return nil
		case errors.Is(err, io.EOF):
			return fmt.Errorf("the content has %d bytes of %d: %w", size-left, size, io.ErrUnexpectedEOF)
		case err != nil:
			return err
		}
	}
	return context.Cause(ctx)
}
