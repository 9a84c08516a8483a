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
	return &from, errors.Join(err, s.Close())
}
