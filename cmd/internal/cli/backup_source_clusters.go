package cli

import (
	"cmp"
	"context"
	"log/slog"
	"slices"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
)

// storeOwner returns the cluster that owns the backup location, or else the configured store. It returns "" if that is unknown.
func (s *snapshotSource) storeOwner(ctx context.Context) string {
	if holder, _, err := owner.MarkIn(s.objects, slog.New(slog.DiscardHandler)).Owner(ctx); err == nil && holder != "" {
		return holder
	}
	return storage.ReadOwner(ctx, s.cfg)
}

// usesAnotherStore reports whether a resumed cluster has written heads to the backup location, but none to the configured store.
func (s *snapshotSource) usesAnotherStore(ctx context.Context, clusterID string) bool {
	if p, err := outdated.ReadProgress(ctx, clusterID, s.archive); err != nil || p.Incarnation == 0 || p.Tentative {
		return false
	}
	store, err := storage.OpenExistingOfflineStore(ctx, s.cfg)
	if err != nil {
		return false
	}
	defer func() { _ = store.Close() }() // Nothing was written.
	p, err := store.ReadProgress(ctx, clusterID)
	return err == nil && p.Incarnation == 0
}

// listClusters returns the clusters in the backup location that may be the registry's current one, and the store's owner if there
// are several. It omits unreadable predecessors of the owner, and copies that ran next to it on another store, such as staging.
func (s *snapshotSource) listClusters(ctx context.Context) (all []backup.Activity, holder string, err error) {
	all, err = backup.ListActivity(ctx, s.archive)
	if len(all) < 2 {
		return all, "", err
	}
	holder = s.storeOwner(ctx)
	i := slices.IndexFunc(all, func(a backup.Activity) bool { return a.ClusterID == holder })
	if i < 0 {
		return all, holder, nil
	}
	own := all[i]
	return slices.DeleteFunc(all, func(a backup.Activity) bool {
		isPredecessor := a.Err != nil && a.Incarnation < own.Incarnation
		return isPredecessor || (a.ClusterID != holder && a.First < own.Last && s.usesAnotherStore(ctx, a.ClusterID))
	}), holder, nil
}

// lastActiveCluster returns the cluster with the most recent backup if it owns the store, and otherwise "". An unattended restore
// also accepts a cluster that has not taken ownership yet, unless it may be a drill or a copy.
func (s *snapshotSource) lastActiveCluster(ctx context.Context, unattended bool) string {
	all, holder, err := s.listClusters(ctx)
	if len(all) == 1 {
		return all[0].ClusterID
	}
	if err != nil || len(all) == 0 || slices.ContainsFunc(all, func(a backup.Activity) bool { return a.Err != nil }) {
		return "" // Opening the snapshot reports the error, or asks for --cluster.
	}
	last := slices.MaxFunc(all, func(a, b backup.Activity) int { return cmp.Compare(a.Last, b.Last) })
	concurrent := slices.ContainsFunc(all, func(a backup.Activity) bool { return a.ClusterID != last.ClusterID && a.Last > last.First })
	if last.ClusterID == holder || (unattended && !concurrent && !s.usesAnotherStore(ctx, last.ClusterID)) {
		return last.ClusterID
	}
	return ""
}
