package standby

import (
	"context"
	"errors"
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

// Layers returns the replica as pulls read it. While the new copy of a layer that `import migrate` has moved has not arrived, it
// reads the previous copy.
func (s *Standby) Layers(replica blobs.Store) blobs.Store { return migratedLayers{replica, s} }

type migratedLayers struct {
	blobs.Store
	standby *Standby
}

// locate returns the key under which the replica has a layer.
func (s migratedLayers) locate(ctx context.Context, key string) string {
	var previous string
	_ = s.standby.View(ctx, meta.Read{}, func(v *meta.View) error { // After an error, the layer is read under its own key.
		object, err := v.Object(s.standby.cfg.StoreName, key)
		if object.GetLive() == nil {
			return err
		}
		imported := meta.ImportedKey(meta.Digest(object.GetLive().GetDigest()))
		migrated, err := v.AwaitsReplicaDeletion(imported)
		if migrated {
			previous = imported
		}
		return err
	})
	if previous != "" {
		if _, err := s.Store.Stat(ctx, key); errors.Is(err, blobs.ErrNotFound) {
			return previous
		}
	}
	return key
}

func (s migratedLayers) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	return s.Store.Open(ctx, s.locate(ctx, key), offset, length)
}

func (s migratedLayers) Stat(ctx context.Context, key string) (int64, error) {
	return s.Store.Stat(ctx, s.locate(ctx, key))
}

func (s migratedLayers) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	return s.Store.Presign(ctx, s.locate(ctx, key), lifetime)
}
