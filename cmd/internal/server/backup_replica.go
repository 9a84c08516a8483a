package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

// ReplicaAsPrimary returns the configuration with which a cluster would be restored from its replica. It returns an error unless the
// replica has been filled by that cluster. c must have a replica.
func ReplicaAsPrimary(ctx context.Context, c *config.Config, clusterID string) (*config.Config, error) {
	c, _, err := applyStoreRoles(ctx, c)
	if err != nil {
		return nil, err
	}
	from := *c
	from.Storage, from.Replica.Storage, from.Stores = c.Storage.WithStore(c.Replica.Storage), config.StorageConfig{}, nil
	from.Backup.SetBucket(c.Replica.Storage)
	s, err := OpenExistingOfflineStore(ctx, &from)
	if err != nil {
		return nil, err
	}
	marker, err := s.store.readReplicaMarker(ctx)
	if err == nil && (marker.Source().Cluster != clusterID || marker.Complete.Index == 0) {
		err = fmt.Errorf("it has no complete copy of cluster %s", clusterID)
	}
	if err != nil && marker.ID == "" && !from.Storage.IsBucket() {
		err = fmt.Errorf("%w: mount the replica at %s, or correct its rootdirectory", err, from.Storage.Filesystem.RootDirectory)
	}
	return &from, errors.Join(err, s.Close())
}

// OpenReplicaBackups opens the replica's copy of the backups, without Objects. It creates nothing. c must have a replica.
func OpenReplicaBackups(ctx context.Context, c *config.Config) (StoredBackups, error) {
	c, _, err := applyStoreRoles(ctx, c)
	if err != nil {
		return StoredBackups{}, err
	}
	var other OfflineRegions
	if err := other.open(ctx, config.RegionConfig{Storage: c.Replica.Storage, Section: "replica"}); err != nil {
		return StoredBackups{}, errors.Join(err, other.Close())
	}
	return StoredBackups{Archive: other.archives[0].Archive, Close: other.Close}, nil
}
