package blobs

import (
	"context"
	"io"
)

// Layer is content identified by its digest, together with functions that read it from its source, such as a Store. The
// functions may be called with another context after the request that created the Layer has ended.
type Layer struct {
	// Digest has the form "algorithm:hex".
	Digest string
	Size   int64
	// Open reads a range of the layer, like Store.Open.
	Open func(ctx context.Context, offset, length int64) (io.ReadCloser, error)
	// Stat returns the layer's size at the source, like Store.Stat. If Stat is nil, a cached copy is served without
	// checking the source.
	Stat func(ctx context.Context) (int64, error)
}

// LayerIn returns the Layer that is stored under key in store.
func LayerIn(store Source, key, digest string, size int64) Layer {
	return Layer{
		Digest: digest, Size: size,
		Open: func(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
			return store.Open(ctx, key, offset, length)
		},
		Stat: func(ctx context.Context) (int64, error) { return store.Stat(ctx, key) },
	}
}

// Checked is a stream that releases only verified bytes and can write them directly from its own buffer. Callers should
// prefer Ready and Send to Read.
type Checked interface {
	io.ReadCloser
	// Ready blocks until there are bytes to send. It returns io.EOF after the last byte.
	Ready() error
	// Send writes the bytes that are ready to w. Any error comes from w.
	Send(w io.Writer) (int, error)
}
