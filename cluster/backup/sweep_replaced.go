package backup

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/meta"
)

// minReplacedIdle is the least time without writes after which a cluster counts as stopped. A running cluster archives its log.
const minReplacedIdle = 7 * 24 * time.Hour

// sweepReplaced expires the objects of the clusters whose epochs an operator has deleted (BACKUP-11).
func (k *Keeper) sweepReplaced(ctx context.Context, s *backupState) error {
	var epochs []string
	var auditKeep int64
	err := k.view(ctx, func(v *meta.View) (err error) {
		collection, _ := v.Collection() // The next call returns the error.
		epochs = collection.GetExpiring()
		_, auditKeep, err = v.Followers().AuditRetention()
		return err
	})
	if err != nil || len(epochs) == 0 || s.paused || s.latest() == nil {
		return err
	}
	// Ages use the archive's clock, and advance only while this cluster has a backup there.
	now, err := k.lastWrite(ctx, s.latest().GetName())
	if err != nil {
		return err
	}
	if own := k.cfg.Now(); own.Before(now) { // The archive's clock may be ahead.
		now = own
	}
	stored, err := List(ctx, k.cfg.Archive, "")
	if err != nil {
		return err
	}
	visited := map[string]bool{s.clusterID: true}
	for _, snapshot := range stored {
		if visited[snapshot.ClusterID] || !snapshot.Complete {
			continue
		}
		opened, openErr := OpenStored(ctx, k.cfg.Archive, snapshot.Place)
		if errors.Is(openErr, crypt.ErrNoKey) {
			continue // Other clusters may share the archive, and use other keys.
		}
		if openErr != nil {
			k.cfg.Logger.Warn("failed to check whether another cluster's backup has expired", "backup", snapshot.Folder, "error", openErr)
			continue
		}
		visited[snapshot.ClusterID] = true
		if slices.Contains(epochs, opened.Manifest().Epoch) {
			err = k.expireCluster(ctx, snapshot, now, time.Duration(auditKeep))
		}
		if err := errors.Join(err, opened.Close()); err != nil {
			return fmt.Errorf("delete the expired backups and audit records of the replaced cluster %s: %w", snapshot.ClusterID, err)
		}
	}
	return nil
}

// expireCluster deletes the expired audit records of a snapshot's cluster, and its backups with the last of them. The snapshot's manifest
// is deleted last, because it links the cluster to its epoch.
func (k *Keeper) expireCluster(ctx context.Context, snapshot Stored, now time.Time, auditKeep time.Duration) error {
	backups, audit := Prefix+snapshot.ClusterID+"/", objectname.AuditPrefix+snapshot.ClusterID+"/"
	last, err := k.lastWrite(ctx, backups, audit)
	if err != nil || now.Sub(last) < max(k.cfg.KeepFor, minReplacedIdle) {
		return err
	}
	err = removeAll(ctx, k.cfg.Archive, audit, func(name string) bool {
		segment, ok := journal.ParseName(path.Base(name))
		return ok && now.Sub(segment.To) >= auditKeep
	})
	if err != nil || now.Sub(last) < auditKeep {
		return err
	}
	k.cfg.Logger.Info("deleting the backups of a replaced cluster", "cluster", snapshot.ClusterID, "last_write", last)
	manifest := snapshot.Folder + manifestName
	err = removeAll(ctx, k.cfg.Archive, backups, func(name string) bool {
		_, ok := parseName(name)
		return ok && name != manifest
	})
	if err != nil {
		return err
	}
	return k.cfg.Archive.Delete(ctx, manifest)
}

// lastWrite returns the newest modification time under the prefixes, or the zero time if they have no object.
func (k *Keeper) lastWrite(ctx context.Context, prefixes ...string) (last time.Time, err error) {
	for _, prefix := range prefixes {
		for o, err := range k.cfg.Archive.List(ctx, prefix, "") {
			if err != nil {
				return last, fmt.Errorf("list %s: %w", prefix, err)
			}
			if o.Modified.After(last) {
				last = o.Modified
			}
		}
	}
	return last, nil
}
