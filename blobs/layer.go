package blobs

import (
	"context"
	"io"
)

// Layer is bytes that are known by their digest, with the way to their source: a Store, or anything else that can be read from an
// offset. Its functions may be called after the request that made them has ended, with another context.
type Layer struct {
	// Digest is "algorithm:hex".
	Digest string
	Size   int64
	// Open is Store.Open for these bytes.
	Open func(ctx context.Context, offset, length int64) (io.ReadCloser, error)
	// Stat is Store.Stat for them. Nil: a copy counts, whatever has become of the source.
	Stat func(ctx context.Context) (int64, error)
}

// LayerIn is the layer that store has under key.
func LayerIn(store Source, key, digest string, size int64) Layer {
	return Layer{
		Digest: digest, Size: size,
		Open: func(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
			return store.Open(ctx, key, offset, length)
		},
		Stat: func(ctx context.Context) (int64, error) { return store.Stat(ctx, key) },
	}
}

// Checked is a stream that holds back what it has not checked, and sends from a buffer of its own. Who can, calls
// Ready and Send in place of Read.
type Checked interface {
	io.ReadCloser
	// Ready waits until there is something to send. After the last byte it answers io.EOF.
	Ready() error
	// Send writes what is ready; its errors are those of w.
	Send(w io.Writer) (int, error)
}
