package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cluster/standby"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

// hasReplicaCopy reports whether there is a replica, and src refers to the configured backup location.
func hasReplicaCopy(c *config.Config, src string) bool {
	return c.Replica.Configured() && isConfiguredSource(src)
}

func isConfiguredSource(src string) bool { return src == latestSource || snapshotName.MatchString(src) }

// addCopies opens the copies of the configured backup location, in the other regions or in the replica.
func (s *snapshotSource) addCopies(ctx context.Context, c *config.Config) {
	if regional, ok := s.archive.(*backup.Regional); ok {
		for _, region := range regional.Available(ctx)[1:] {
			s.copies = append(s.copies, region.Archive)
		}
	}
	if !c.Replica.Configured() {
		return
	}
	stored, err := storage.OpenReplicaBackups(ctx, c)
	if err != nil {
		return // If a file is damaged, the error suggests --from-replica, which reports the cause.
	}
	closeSource := s.close
	s.copies = append(s.copies, stored.Archive)
	s.close = func() error { return errors.Join(closeSource(), stored.Close()) }
}

// replicaAdvice says how to use the backups in the replica. It is empty unless hasReplicaCopy.
func replicaAdvice(c *config.Config, src string) string {
	if !hasReplicaCopy(c, src) {
		return ""
	}
	return fmt.Sprintf("the store in the replica section, %s, may have the backups. If the primary store is lost, "+
		"move the settings under replica to storage, remove any bucket or directory from the backup section, and repeat the command. "+
		"If only the backups are lost, add --from-replica and --cluster",
		c.Replica.Storage.Place())
}

func withReplicaAdvice(c *config.Config, src string, err error) error {
	if advice := replicaAdvice(c, src); advice != "" {
		return fmt.Errorf("%w; %s", err, advice)
	}
	return err
}

// checkPrimaryRecoveries is checkRecoveries for a restore from the replica, which has no backups of recovered clusters.
func (a *app) checkPrimaryRecoveries(ctx context.Context, c *config.Config, selection snapshotSelection) error {
	keys, err := a.backupKeys(c.BackupEncryption)
	if err != nil {
		return err
	}
	var lineage backup.Lineage
	stored, err := storage.OpenBackups(ctx, c)
	if err == nil {
		defer func() { _ = stored.Close() }() // Nothing was written.
		sel := backup.Selector{ClusterID: selection.cluster, IgnoreGuests: selection.ignoreRecovered}
		lineage, err = backup.ListLineage(ctx, keys.Archive(stored.Archive), sel)
	}
	if err != nil {
		_, _ = fmt.Fprintf(a.err, "warning: cannot look for backups of a recovered cluster: %v\n", err)
	}
	return a.checkRecoveries(lineage, selection)
}

// sourceConfig returns the configuration with which a restore reads the backup.
func (o snapshotRestoreOptions) sourceConfig(ctx context.Context, c *config.Config) (*config.Config, error) {
	if !o.fromReplica || o.choosesRecovery() {
		return c, nil
	}
	if !hasReplicaCopy(c, o.src) || o.cluster == "" {
		return nil, &usageError{text: "--from-replica requires a replica section, --cluster, and latest or NAME as the source"}
	}
	source, err := storage.ReplicaAsPrimary(ctx, c, o.cluster)
	if err != nil {
		return nil, fmt.Errorf("open the replica: %w", err)
	}
	return source, nil
}

// suggestReplicaCopy adds advice to the error of a damaged backup, whose own advice would lose the changes after the damage.
func (o snapshotRestoreOptions) suggestReplicaCopy(c *config.Config, clusterID string, err error) error {
	if !backup.IsLost(err) || !hasReplicaCopy(c, o.src) || o.choosesRecovery() {
		return err
	}
	command := fmt.Sprintf("pontoon backup restore %s --cluster %s --from-replica", o.src, clusterID)
	if o.ignoreRecovered {
		command += " --ignore-recovered"
	}
	if o.to != "" {
		command += fmt.Sprintf(" --to %q", o.to)
	}
	return fmt.Errorf("the backup is damaged, so first try its copy in the replica: `%s`. The damage: %w", command, err)
}

// readReplicaMarker returns the marker of a backup location that is or was a replica, and the zero value otherwise.
func (s *snapshotSource) readReplicaMarker(ctx context.Context) replica.Marker {
	m, _, _ := replica.ReadMarker(ctx, s.objects) // The credentials may allow only the backups, which can be read without it.
	return m
}

// currentCluster returns the only cluster in the location that no restore or failover has replaced, or "" if that is not certain.
func (s *snapshotSource) currentCluster(ctx context.Context, m replica.Marker) string {
	if m.ID == "" {
		return ""
	}
	holder, _, ownerErr := owner.MarkIn(s.objects, slog.New(slog.DiscardHandler)).Owner(ctx)
	all, err := backup.List(ctx, s.archive, "")
	if errors.Join(ownerErr, err) != nil {
		return "" // Opening the snapshot reports the error, or asks for --cluster.
	}
	var current []string
	for _, stored := range all {
		id := stored.ClusterID
		replaced := m.HasPredecessor(id) || (id == m.Source().Cluster && holder != "")
		if stored.Complete && !stored.IsGuest() && (id == holder || !replaced) {
			current = append(current, id)
		}
	}
	current = slices.Compact(current)
	if len(current) != 1 {
		return ""
	}
	return current[0]
}

// expectCopiedLog makes a missing end of the log an error, if the replica's marker says how far the log was copied.
func expectCopiedLog(s *backup.Snapshot, m replica.Marker) {
	if from := m.Source(); from.Cluster == s.Manifest().ClusterID && from.Incarnation == s.Manifest().Incarnation {
		s.Log().ExpectThrough(m.Backups.Index)
	}
}

// prepareForReplica changes a loaded state as a failover would, if the configured store is its replica. Otherwise it returns nil.
func prepareForReplica(ctx context.Context, store *storage.OfflineStore, state *kv.Store, l *backup.Loaded) (*standby.Missing, error) {
	if isReplica, err := store.IsReplicaOf(ctx, l.System.GetClusterId()); err != nil || !isReplica {
		return nil, err
	}
	return standby.Prepare(ctx, state, store.Own(), config.OwnStore)
}

// finishRestoreFromReplica checks every layer. The layers of the last pushes may be missing, but others only with acceptMissing.
func (a *app) finishRestoreFromReplica(
	ctx context.Context, into *cluster.Restoration, store *storage.OfflineStore, restored *restoredSnapshot, acceptMissing bool,
) error {
	if err := a.markMissingLayers(ctx, into, store, restored); err != nil {
		return err
	}
	late := map[meta.Digest]bool{}
	for _, c := range restored.notCopied.Layers {
		late[meta.Digest(c.GetDigest())] = true
	}
	var unexpected []string
	for _, l := range restored.missing {
		if !l.GetLost() && !late[l.Digest] {
			unexpected = append(unexpected, fmt.Sprintf("%s  %s: %v", l.Digest, joinNames(l.Repositories), l.Wrong))
		}
	}
	if len(unexpected) > 0 && !acceptMissing {
		err := fmt.Errorf("the restore did not finish, because the replica lacks %d older layers. "+
			"If they were deleted from a versioned bucket, "+
			"run `pontoon storage undelete`. Otherwise, use --accept-missing to mark them as lost:%s",
			len(unexpected), formatFirstItems(unexpected))
		return &exitError{exitConflict, err}
	}
	return restored.notCopied.Record(into)
}

// checkLayersIfNeeded marks the missing layers as lost if that was requested, or if the store may be older than the restored state.
func (a *app) checkLayersIfNeeded(
	ctx context.Context, from *openedSnapshot, into *cluster.Restoration, store *storage.OfflineStore, r *restoredSnapshot, requested bool,
) error {
	own, err := from.OwnPart(ctx, r.Index)
	if err != nil || (own == r.Index && !requested) {
		return err
	}
	if own < r.Index {
		r.checkReason = "it may be older than the replica"
		_, _ = fmt.Fprintf(a.err, "warning: the entries after %d were only in the replica. If the store is an older copy, as for staging, "+
			"empty the data directory and restore again with --to %[1]d\n", own)
	}
	return a.markMissingLayers(ctx, into, store, r)
}
