package server

import (
	"context"
	"errors"
	"log/slog"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// OfflineStore gives commands that run without a node, such as snapshot restore, access to the layer stores.
type OfflineStore struct {
	store *store
	// roles is nil unless the section replica names the primary store.
	roles *metav1.SwapStores
	// replica is the section that names the replica. Its Driver is empty if there is none.
	replica config.StorageConfig
}

// OpenOfflineStore opens the configured store and the legacy stores. It creates the storage directory if it is missing.
func OpenOfflineStore(ctx context.Context, c *config.Config) (*OfflineStore, error) {
	return openOfflineStore(ctx, c, false)
}

// OpenExistingOfflineStore is like OpenOfflineStore, but creates nothing.
func OpenExistingOfflineStore(ctx context.Context, c *config.Config) (*OfflineStore, error) {
	return openOfflineStore(ctx, c, true)
}

func openOfflineStore(ctx context.Context, c *config.Config, existing bool) (*OfflineStore, error) {
	c, roles, err := applyStoreRoles(ctx, c)
	if err != nil {
		return nil, err
	}
	s, err := openConfiguredStore(ctx, c, metrics.New(), existing, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	return &OfflineStore{s, roles, c.Replica.Storage}, nil
}

// Roles returns the command with which a restore records that the section replica names the primary store, or nil.
func (s *OfflineStore) Roles() *metav1.SwapStores { return s.roles }

// OwnerMark returns the ownership marker in the cluster's own store.
func (s *OfflineStore) OwnerMark(log *slog.Logger) owner.Mark { return s.store.mark(log) }

// Own returns the cluster's own store.
func (s *OfflineStore) Own() backup.LayerStore {
	return struct {
		blobs.Source
		blobs.KeyWriter
	}{s.store.blobs, s.store.keys}
}

// Location returns the full name of the cluster's own store.
func (s *OfflineStore) Location() string { return s.store.location }

// Each calls fn for the cluster's own store, and then for the legacy stores as [LegacyStores.Each] does.
func (s *OfflineStore) Each(
	ctx context.Context, v *meta.View, fn func(name string, store blobs.Store) error, unavailable func(error) error,
) error {
	if err := fn(s.store.name, s.store.blobs); err != nil {
		return err
	}
	return s.store.legacy.Each(ctx, v, fn, unavailable)
}

// EachSource is like Each, but also passes the replica if one is configured. With a replica, it also calls fn for a legacy store
// that is unavailable.
func (s *OfflineStore) EachSource(ctx context.Context, v *meta.View, fn func(name string, from backup.LayerSources) error) (err error) {
	var copies blobs.Source
	if s.replica.Driver != "" {
		discard := slog.New(slog.DiscardHandler)
		second, openErr := openDriver(ctx, s.replica, "replica", storageMetrics{metrics.New(), "replica"}, true, discard)
		if openErr != nil {
			return openErr
		}
		defer func() { err = errors.Join(err, second.close()) }()
		copies = second.blobs
	}
	both := func(name string, store blobs.Store) error {
		return fn(name, backup.LayerSources{Store: store, Replica: copies})
	}
	if err := both(s.store.name, s.store.blobs); err != nil {
		return err
	}
	return s.store.legacy.each(ctx, v, both, func(name string, reason error) error {
		if copies == nil {
			return reason
		}
		return fn(name, backup.LayerSources{Replica: copies})
	})
}

// IsReplicaOf reports whether the cluster's own store was the replica of the given cluster, and has not become its primary store.
func (s *OfflineStore) IsReplicaOf(ctx context.Context, cluster string) (bool, error) {
	m, _, err := replica.ReadMarker(ctx, s.store.objects)
	if errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrCorrupt) {
		return false, nil
	}
	if err != nil || (m.Source().Cluster != cluster && !m.HasPredecessor(cluster)) {
		return false, err
	}
	holder, _, err := s.OwnerMark(slog.New(slog.DiscardHandler)).Owner(ctx)
	return holder != m.Source().Cluster, err
}

// Close closes all stores.
func (s *OfflineStore) Close() error { return s.store.close() }
