package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// OfflineStore gives commands that run without a node, such as snapshot restore, access to the layer stores.
type OfflineStore struct {
	store  *Store
	legacy *LegacyStores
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
	s, err := openStore(ctx, c.Storage, storeOptions{section: c.StorageSection(), create: !existing})
	if err != nil {
		return nil, err
	}
	legacy, err := s.openLegacy(ctx, c, metrics.New())
	if err != nil {
		return nil, err
	}
	return &OfflineStore{s, legacy, roles, c.Replica.Storage}, nil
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
	}{s.store.Blobs, s.store.Keys}
}

// Location returns the full name of the cluster's own store.
func (s *OfflineStore) Location() string { return s.store.Location }

// Each calls fn for the cluster's own store, and then for the legacy stores as [LegacyStores.Each] does.
func (s *OfflineStore) Each(
	ctx context.Context, v *meta.View, fn func(name string, store blobs.Store) error, unavailable func(error) error,
) error {
	if err := fn(Name, s.store.Blobs); err != nil {
		return err
	}
	return s.legacy.Each(ctx, v, fn, unavailable)
}

// EachSource is like Each, but also passes the replica if one is configured. With a replica, it also calls fn for a legacy store
// that is unavailable.
func (s *OfflineStore) EachSource(ctx context.Context, v *meta.View, fn func(name string, from backup.LayerSources) error) (err error) {
	var copies blobs.Source
	if s.replica.Driver != "" {
		second, openErr := openStore(ctx, s.replica, storeOptions{section: "replica"})
		if openErr != nil {
			return openErr
		}
		defer func() { err = errors.Join(err, second.close()) }()
		copies = second.Blobs
	}
	both := func(name string, store blobs.Store) error {
		return fn(name, backup.LayerSources{Store: store, Replica: copies})
	}
	if err := both(Name, s.store.Blobs); err != nil {
		return err
	}
	return s.legacy.each(ctx, v, both, func(name string, reason error) error {
		if copies == nil {
			return reason
		}
		return fn(name, backup.LayerSources{Replica: copies})
	})
}

// IsReplicaOf reports whether the cluster's own store was the replica of the given cluster, and has not become its primary store.
func (s *OfflineStore) IsReplicaOf(ctx context.Context, cluster string) (bool, error) {
	m, _, err := replica.ReadMarker(ctx, s.store.Objects)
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

// storeMarkers says which ownership markers a store has. err is set if that is unknown.
type storeMarkers struct {
	location string
	// owner is the cluster that has the store as its primary store, or empty.
	owner   string
	replica bool
	// marker is the replica's marker, if replica is true.
	marker replica.Marker
	err    error
}

func readStoreMarkers(ctx context.Context, c config.StorageConfig, section string) (m storeMarkers) {
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	s, err := openStore(ctx, c, storeOptions{section: section})
	if err != nil {
		return storeMarkers{err: err}
	}
	defer func() { _ = s.close() }() // only read
	holder, _, ownerErr := s.mark(slog.New(slog.DiscardHandler)).Owner(ctx)
	marker, _, err := replica.ReadMarker(ctx, s.Objects)
	m = storeMarkers{location: s.Location, owner: holder, replica: err == nil, marker: marker, err: ownerErr}
	if m.err == nil && !errors.Is(err, blobs.ErrNotFound) {
		m.err = err
	}
	return m
}

// ReadOwner returns the cluster that owns the primary store, or "" if that is unknown.
func ReadOwner(ctx context.Context, c *config.Config) string {
	c, _, err := applyStoreRoles(ctx, c)
	if err != nil {
		return ""
	}
	return readStoreMarkers(ctx, c.Storage, c.StorageSection()).owner
}

// ReadProgress reads the heads of a cluster in the cluster's own store.
func (s *OfflineStore) ReadProgress(ctx context.Context, clusterID string) (outdated.Progress, error) {
	return outdated.ReadProgress(ctx, clusterID, s.store.Archive)
}

// CheckNotFailedOver returns an error if a standby site has replaced the cluster of system. It ignores a replica that cannot be
// read, because the restored cluster repeats the check.
func (s *OfflineStore) CheckNotFailedOver(ctx context.Context, system *metav1.System) error {
	if s.replica.Driver == "" {
		return nil
	}
	if m := readStoreMarkers(ctx, s.replica, "replica"); m.marker.FailedOverTo(m.owner, system) {
		return fmt.Errorf("nothing was restored: the standby site has taken over as cluster %.64s, so send clients there. "+
			"To restore this site anyway, remove the replica section", m.owner)
	}
	return nil
}

// applyStoreRoles returns c with the primary store in the section storage, for commands that have no metadata yet. It reads
// the roles from the ownership markers. The second result is nil unless the sections were exchanged.
func applyStoreRoles(ctx context.Context, c *config.Config) (*config.Config, *metav1.SwapStores, error) {
	if !c.Replica.Configured() {
		return c, nil, nil
	}
	first := readStoreMarkers(ctx, c.Storage, "storage")
	if first.owner != "" && !first.replica {
		return c, nil, nil
	}
	second := readStoreMarkers(ctx, c.Replica.Storage, "replica")
	if first.owner != "" && first.owner != second.owner { // If they are equal, a canceled swap has left the first marker.
		return c, nil, nil
	}
	if first.replica && second.err != nil {
		return nil, nil, fmt.Errorf("%s is a replica, and the store in the replica section cannot be read: %w. "+
			"If that store is lost, remove the replica section", first.location, second.err)
	}
	if second.owner == "" || second.replica || second.err != nil || first.location == "" { // After a failover, a store has both markers.
		return c, nil, nil
	}
	swapped := *c
	from, to := c.Storage, c.Replica.Storage
	swapped.Storage, swapped.Replica.Storage = from.WithStore(to), from
	if BackupsFollowLayers(c) {
		swapped.Backup.SetBucket(to)
	}
	swapped.Stores = slices.Clone(c.Stores)
	for i := range swapped.Stores {
		swapped.Stores[i].Own = false // They stay in the store of the section storage.
	}
	return &swapped, &metav1.SwapStores{Step: metav1.SwapStep_SWAP_STEP_RESTORE, Primary: second.location, Replica: first.location}, nil
}

// MayBeInUse reports whether the cluster's own store may belong to another cluster even if it has no ownership marker.
func (s *OfflineStore) MayBeInUse(ctx context.Context) (bool, error) { return s.store.mayBeInUse(ctx) }
