package server

import (
	"context"
	"log/slog"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
)

// OfflineStore gives commands that run without a node, such as snapshot restore, access to the layer stores.
type OfflineStore struct{ store *store }

// OpenOfflineStore opens the configured store and the legacy stores. It creates the storage directory if it is missing.
func OpenOfflineStore(ctx context.Context, c *config.Config) (*OfflineStore, error) {
	s, err := openConfiguredStore(ctx, c, metrics.New(), false, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	return &OfflineStore{s}, nil
}

// OwnerMark returns the ownership marker in the cluster's own store.
func (s *OfflineStore) OwnerMark(log *slog.Logger) owner.Mark { return s.store.mark(log) }

// Each calls fn for the cluster's own store, and then for the legacy stores as [LegacyStores.Each] does.
func (s *OfflineStore) Each(ctx context.Context, v *meta.View, fn func(name string, store blobs.Store) error, unavailable func(error) error) error {
	if err := fn(s.store.name, s.store.blobs); err != nil {
		return err
	}
	return s.store.legacy.Each(ctx, v, fn, unavailable)
}

// Close closes all stores.
func (s *OfflineStore) Close() error { return s.store.close() }
