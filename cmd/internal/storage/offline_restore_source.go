package storage

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// ReadRestoreSource reads how far the backups and the heads of a cluster reach, and which other clusters have backups. It needs no key.
func ReadRestoreSource(ctx context.Context, c *config.Config, clusterID string) (*cluster.RestoreSource, error) {
	positions, err := readBackupPositions(ctx, c, clusterID)
	if err != nil {
		return nil, err
	}
	store, err := OpenExistingOfflineStore(ctx, c)
	if err != nil {
		return nil, err
	}
	defer func() { _ = store.Close() }() // Nothing was written.
	// Like the restore, the comparison continues without heads that cannot be read.
	heads, _ := store.ReadProgress(ctx, clusterID)
	positions[fmt.Sprintf("changes of cluster %s/%d", clusterID, heads.Incarnation)] = heads.Changed.Index
	return &cluster.RestoreSource{ClusterID: clusterID, Positions: positions}, nil
}

func readBackupPositions(ctx context.Context, c *config.Config, clusterID string) (map[string]uint64, error) {
	stored, err := OpenBackups(ctx, c)
	if err != nil {
		return nil, err
	}
	defer func() { _ = stored.Close() }() // Nothing was written.
	all, err := backup.List(ctx, stored.Archive, "")
	if err != nil {
		return nil, err
	}
	newest := map[string]backup.Place{}
	for _, s := range all {
		if s.Complete {
			newest[s.ClusterID] = s.Place
		}
	}
	positions := map[string]uint64{}
	for id, snapshot := range newest {
		name := fmt.Sprintf("backups of cluster %s/%d", id, snapshot.Incarnation)
		// A new cluster may be a successor. The progress of a known one is ignored, so that a staging copy cannot prevent the start.
		if backup.ClusterOf(id) != clusterID {
			positions[name] = 1
			continue
		}
		segments, err := backup.OpenLog(stored.Archive, id, snapshot.Incarnation).Segments(ctx)
		if err != nil {
			return nil, err
		}
		positions[name] = snapshot.Index
		for _, segment := range segments {
			positions[name] = max(positions[name], segment.Last)
		}
	}
	return positions, nil
}
