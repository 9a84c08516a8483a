package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

const (
	// maxLogDelay is the time by which the archived log of a healthy cluster may be behind at a crash.
	maxLogDelay = 10 * time.Second
	// versionOfRevocationTime is the first command version that sets backup.Loaded.Revoked.
	versionOfRevocationTime = 12
)

// missingRevocationError means that a revocation is known to be missing, and not only possibly.
type missingRevocationError struct{ error }

// readHeads reads the cluster's records of its latest state. Call it before reading the backups, because the cluster may still run.
func (a *app) readHeads(ctx context.Context, c *config.Config, clusterID string) outdated.Progress {
	heads, err := storage.ReadProgress(ctx, c, clusterID)
	if err != nil {
		_, _ = fmt.Fprintf(a.err, "warning: cannot check every store for later changes and revocations: %v\n", err)
	}
	return heads
}

// checkLaterChanges warns if the latest backup lacks changes that the heads show. It stops a start script, because members that are
// only switched off may have them, unless they are the expected loss: the last seconds, or those of a single node without a log.
func (a *app) checkLaterChanges(c *config.Config, heads outdated.Progress, l *backup.Loaded, unattended bool) error {
	end := backup.Position{Incarnation: l.System.GetIncarnation(), Index: l.Index, WallTime: l.WallTime}
	problem := heads.DescribeLaterChanges("the backup", end)
	if problem == "" {
		return nil
	}
	expected := c.Cluster.Alone()
	if c.Backup.Log {
		sameLeader := len(heads.Timelines) == 0 || heads.Timelines[len(heads.Timelines)-1].Index < l.Index
		expected = sameLeader && time.Duration(heads.Changed.Time-l.WallTime) < maxLogDelay
	}
	if unattended && !expected {
		err := fmt.Errorf("nothing was restored: %s. To lose those changes, repeat the command without --if-empty", problem)
		return &exitError{exitConflict, err}
	}
	_, err := fmt.Fprintf(a.err, "warning: %s\n", problem)
	return err
}

// checkLaterRevocations returns an error if the cluster, or a cluster that has replaced it, may have revoked access after newest.
func (a *app) checkLaterRevocations(ctx context.Context, source *snapshotSource, heads outdated.Progress, newest *backup.Loaded) error {
	if missing := heads.MissingFromBackup(newest); missing != 0 {
		return missingRevocationError{fmt.Errorf("the backup lacks a change of access at %s", formatWallTime(missing))}
	}
	id := newest.System.GetClusterId()
	all, holder, err := source.listClusters(ctx)
	for _, other := range all {
		ranLater := other.ClusterID == holder || other.Last > newest.WallTime || other.Err != nil
		if other.ClusterID == id || other.Incarnation <= newest.System.GetIncarnation() || !ranLater {
			continue
		}
		later, err := a.loadLatest(ctx, source, other.ClusterID)
		if err != nil {
			return fmt.Errorf("read the later backups of cluster %s: %w", other.ClusterID, err)
		}
		if meta.InLineage(later.System, id) && (later.Revoked != 0 || later.System.GetVersion() < versionOfRevocationTime) {
			err := fmt.Errorf("cluster %s was restored from this cluster, and may have revoked access since", other.ClusterID)
			if later.Revoked != 0 {
				return missingRevocationError{err}
			}
			return err
		}
	}
	return err
}

func (a *app) loadLatest(ctx context.Context, source *snapshotSource, clusterID string) (*backup.Loaded, error) {
	snap, err := backup.OpenBucket(ctx, source.archive, backup.Selector{ClusterID: clusterID, Lineage: true})
	if err != nil {
		return nil, err
	}
	state, err := a.unpackTemporary(ctx, &openedSnapshot{Snapshot: snap})
	if err != nil {
		return nil, errors.Join(err, snap.Close())
	}
	return state.Loaded, errors.Join(state.Close(), snap.Close())
}

// loadForRestore loads the selected state, and compares it with the stores' records of newer states.
func (a *app) loadForRestore(
	ctx context.Context, c *config.Config, opts snapshotRestoreOptions, from *openedSnapshot, store *storage.OfflineStore, into *kv.Store,
) (r *restoredSnapshot, err error) {
	r = &restoredSnapshot{from: from.Manifest()}
	r.heads = a.readHeads(ctx, c, r.from.ClusterID)
	if r.Loaded, err = from.load(ctx, into, a.startProgress()); err != nil {
		return nil, opts.suggestReplicaCopy(from.source.cfg, r.from.ClusterID, err)
	}
	if err := store.CheckNotFailedOver(ctx, r.System); err != nil {
		return nil, &exitError{exitConflict, err}
	}
	err = checkNotADrill(ctx, opts, from, r.System)
	if err == nil && from.source.archive != nil && from.target == (backup.Target{}) {
		err = a.checkLaterChanges(c, r.heads, r.Loaded, opts.unattended)
	}
	return r, err
}
