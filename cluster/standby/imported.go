package standby

import (
	"context"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
)

// Imported reads layers that were imported in place from a replica, which holds them under other keys. List is not translated.
type Imported struct{ blobs.Source }

// Open implements blobs.Source.
func (s Imported) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	return s.Source.Open(ctx, meta.ReplicaKey(key), offset, length)
}

// Stat implements blobs.Source.
func (s Imported) Stat(ctx context.Context, key string) (int64, error) {
	return s.Source.Stat(ctx, meta.ReplicaKey(key))
}

// Presign implements blobs.Source.
func (s Imported) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	return s.Source.Presign(ctx, meta.ReplicaKey(key), lifetime)
}
