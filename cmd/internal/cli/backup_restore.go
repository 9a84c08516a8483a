package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/standby"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// snapshotRestoreOptions holds the argument and flags of `snapshot restore`.
type snapshotRestoreOptions struct {
	snapshotSelection
	ifEmpty, acceptMissing     bool
	revokeSecrets, keepSecrets bool
	fromReplica, acceptReaders bool
}

func newBackupRestore(a *app) *cobra.Command {
	opts := snapshotRestoreOptions{}
	cmd := &cobra.Command{
		Use: "restore SRC", Short: "Restore a backup as the first node of a new cluster",
		Long: "Restore a backup as the first node of a new cluster. The node must be stopped, and its data directory must be\n" +
			"empty. The other nodes then join with empty data directories.\n\n" +
			snapshotSourceHelp + "\n" +
			"The new cluster has its own ID and epoch. It reads the layers of the old cluster, writes new layers under its own\n" +
			"keys, and deletes nothing from the store until you run `pontoon gc take-ownership`. A restore therefore cannot harm\n" +
			"the old cluster, even if that cluster is still running.\n\n" +
			"The command fails if layers that the backup needs may have been deleted. With --accept-missing, it checks every\n" +
			"layer, lists the missing ones and marks them as lost. Pushing a lost layer again repairs it.\n\n" +
			"If the configured store is the replica of the old cluster, the command checks every layer, and reverts the tags whose\n" +
			"layers had not arrived.\n\n" +
			"A directory from `pontoon backup save --layers` needs no store of the old cluster. The command copies its layers\n" +
			"into the configured store, which should be empty and then belongs to the new cluster.\n\n" +
			"A restore to an earlier time restores images, but not permissions. Access rules, secrets and users come\n" +
			"from the cluster's newest state in the backup location. Revocations after that state are lost. If the newest state\n" +
			"is unavailable (SRC is a file, or the backup has a gap or is damaged) and secrets exist, the command asks whether\n" +
			"to revoke all secrets. In scripts, use --revoke-secrets or --keep-secrets.\n\n" +
			"If the command is interrupted, no node can start on the data directory. Run the command again.",
		Example: "  pontoon backup restore latest\n" +
			"  pontoon backup restore latest --to 10m              # as it was ten minutes ago\n" +
			"  pontoon backup restore s3://other-bucket --to 2026-11-26T09:30:00Z\n" +
			"  pontoon backup restore /mnt/pontoon.tar --if-empty   # in a start script: the same on all hosts",
		Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if opts.revokeSecrets && opts.keepSecrets {
				return usageErrorf(cmd, "got --revoke-secrets and --keep-secrets, expected one of them")
			}
			opts.src, opts.unattended = args[0], opts.ifEmpty
			return a.restoreSnapshot(cmd.Context(), opts)
		},
	}
	cmd.Flags().StringVar(&opts.to, "to", "",
		"point in time: a log index, a time (local unless it has a time zone), an age (10m), or latest for the whole log "+
			"(default: the time of NAME, otherwise latest)")
	cmd.Flags().StringVar(&opts.cluster, "cluster", "", "`ID` of the cluster, if the location has backups of several clusters")
	cmd.Flags().BoolVar(&opts.ignoreRecovered, "ignore-recovered", false,
		"omit the changes of recovered clusters that have not taken ownership, such as drills")
	cmd.Flags().BoolVar(&opts.ifEmpty, "if-empty", false,
		"do nothing and exit with code 0 if the data directory contains a node, or a cluster runs at cluster.join")
	cmd.Flags().BoolVar(&opts.acceptMissing, "accept-missing", false,
		"check every layer, list the missing ones, mark them as lost, and continue")
	cmd.Flags().BoolVar(&opts.acceptReaders, "accept-readers", false,
		"continue even if the configuration lacks the old cluster's login, or images that were deleted or moved later become public")
	cmd.Flags().BoolVar(&opts.revokeSecrets, "revoke-secrets", false,
		"revoke all robot secrets, personal access tokens and passwords of local users, even if the newest permissions are available")
	cmd.Flags().BoolVar(&opts.keepSecrets, "keep-secrets", false,
		"keep all secrets without asking if the newest permissions are unavailable")
	cmd.Flags().BoolVar(&opts.fromReplica, "from-replica", false, "read the replica's copy of the backup, and keep the primary store")
	a.addIdentityFlag(cmd)
	return cmd
}

func (a *app) restoreSnapshot(ctx context.Context, opts snapshotRestoreOptions) (err error) {
	c, err := config.Load(a.configPath, a.process.Host)
	if err != nil {
		return err
	}
	if opts.ifEmpty {
		reason, err := reasonToSkipRestore(ctx, c.Config)
		if err != nil {
			return err
		}
		if reason != "" {
			return a.showRestoreSkipped(reason)
		}
	}
	if err := cluster.HasState(c.Cluster.DataDir); err != nil {
		return &exitError{exitConflict, err}
	}
	opts.forRestore = true
	source, err := opts.sourceConfig(ctx, c.Config)
	if err == nil && opts.fromReplica {
		err = a.checkPrimaryRecoveries(ctx, c.Config, opts.snapshotSelection)
	}
	if err != nil {
		return err
	}
	from, err := a.openSnapshot(ctx, source, opts.snapshotSelection) // first, so that nothing is written without the key
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	if err := os.MkdirAll(c.Cluster.DataDir, 0o700); err != nil { // the layer store may be inside it
		return fmt.Errorf("create cluster.datadir: %w", err)
	}
	log := slog.New(slog.DiscardHandler)
	store, err := storage.OpenOfflineStore(ctx, c.Config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	into, err := cluster.OpenRestoration(c.Cluster.DataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, into.Close()) }()
	into.Provisional = opts.ifEmpty
	if into.Source, err = readRestoreSource(ctx, c.Config, opts, from.Manifest().ClusterID); err != nil {
		return err
	}
	if len(c.Regions) > 0 {
		into.Region, into.Location = c.Cluster.Region, store.Location()
	}
	result, err := a.loadForRestore(ctx, c.Config, opts, from, store, into.Store())
	if err != nil {
		return err
	}
	dir, inUse := from.source.directory, false
	regional := result.Regional || len(c.Regions) > 0
	if dir != nil {
		if result.storeOwner, err = checkStoreMayBeFilled(ctx, store, result.System); err == nil && result.storeOwner == "" {
			inUse, err = store.MayBeInUse(ctx)
		}
	} else if result.notCopied, err = prepareForReplica(ctx, store, into.Store(), result.Loaded); err == nil {
		err = result.checkLayersKept(ctx, store.OwnerMark(log), opts.acceptMissing || regional)
	}
	if err != nil {
		return err
	}
	if result.permissions, err = a.bootstrapWithPermissions(ctx, into, from, result, opts.acceptReaders); err != nil {
		return err
	}
	if roles := store.Roles(); roles != nil {
		if err := into.Record(time.Now(), &metav1.Command{Kind: &metav1.Command_SwapStores{SwapStores: roles}}); err != nil {
			return fmt.Errorf("record that the replica section names the primary store: %w. "+
				"Exchange the sections storage and replica, and restore again", err)
		}
	}
	if err := a.revokeSecretsIfRequested(into, opts, result.permissions); err != nil {
		return err
	}
	if err := a.checkSecuritySettings(c, into.View(), opts.acceptReaders); err != nil {
		return err
	}
	result.permissions.Undecryptable, err = a.warnOfMissingSecret(c.Config, into.View())
	if err != nil {
		return err
	}
	switch {
	case dir != nil:
		result.filled, err = a.restoreLayers(ctx, dir, into, store, opts.acceptMissing)
	case result.notCopied != nil:
		err = a.finishRestoreFromReplica(ctx, into, store, result, opts.acceptMissing)
	case regional:
		err = a.restoreFromRegions(ctx, c.Config, into, store, result, opts.acceptMissing)
	default:
		err = a.checkLayersIfNeeded(ctx, from, into, store, result, opts.acceptMissing)
	}
	if err != nil {
		return err
	}
	if result.system, err = into.Finish(); err != nil {
		return err
	}
	result.ownsStore = dir != nil && !inUse && a.claimFilledStore(ctx, store, result.system)
	verb.Warn(a.err, meta.RestoreWarnings(result.system))
	return a.showRestoredSnapshot(c.Config, result)
}

// restoredSnapshot collects the results of a restore.
type restoredSnapshot struct {
	*backup.Loaded
	from        *backup.Manifest
	permissions *restoredPermissions
	// heads is the latest state of the old cluster that its stores record.
	heads outdated.Progress
	// system is the system record of the new cluster.
	system *metav1.System
	// checkReason explains why layers may have been deleted, and is empty otherwise. missing lists the layers that were
	// not found.
	checkReason string
	missing     []backup.Layer
	// filled describes the layers that were restored from a self-contained backup or other regions, and is nil otherwise.
	// ownsStore is true if the store now belongs to the new cluster.
	filled    *layerTally
	ownsStore bool
	// storeOwner is the cluster that the store's ownership marker named, or empty.
	storeOwner string
	// notCopied is nil unless the store is the replica of the restored state.
	notCopied *standby.Missing
}

// checkLayersKept fails if garbage collection may have deleted layers of the state, unless acceptMissing is set. It does
// not change the ownership marker.
func (r *restoredSnapshot) checkLayersKept(ctx context.Context, m owner.Mark, acceptMissing bool) error {
	var err error
	if r.storeOwner, _, err = m.Owner(ctx); err != nil {
		return err
	}
	if r.notCopied != nil && r.storeOwner == "" {
		r.checkReason = "it is the replica"
		return nil
	}
	if r.checkReason, err = m.Unproven(ctx, r.System, r.Index); err != nil {
		return fmt.Errorf("read the garbage collection record of the store: %w", err)
	}
	if r.checkReason == "" || acceptMissing {
		return nil
	}
	err = fmt.Errorf("layers that this backup needs may have been deleted from the store: %s. "+
		"Restore to a later time, or use --accept-missing "+
		"to check every layer and mark the missing ones as lost", r.checkReason)
	return &exitError{exitConflict, err}
}

// markLostBatchSize is the maximum number of MarkLost commands in one Raft log entry.
const markLostBatchSize = 500

// markMissingLayers checks every layer, marks the missing ones as lost, and records them in restored.
func (a *app) markMissingLayers(ctx context.Context, into *cluster.Restoration, s *storage.OfflineStore, restored *restoredSnapshot) error {
	v, line := into.View(), a.startProgress()
	defer v.Close()
	defer line.end()
	var batch []*metav1.Command
	mark := func() (err error) {
		if len(batch) > 0 {
			err = into.Record(time.Now(), batch...)
		}
		batch = batch[:0]
		return err
	}
	checked := int64(0)
	each := func(l backup.Layer) error {
		checked++
		line.count("checking layers", checked, 0, formatDecimal)
		if l.Wrong == nil {
			return nil
		}
		restored.missing = append(restored.missing, l)
		markLost := &metav1.MarkLost{Digest: l.Digest.Bytes(), Store: l.GetStore(), Key: l.GetKey()}
		batch = append(batch, &metav1.Command{Kind: &metav1.Command_MarkLost{MarkLost: markLost}})
		if len(batch) < markLostBatchSize {
			return nil
		}
		return mark()
	}
	check := func(name string, store blobs.Store) error {
		if restored.filled != nil && name == config.OwnStore { // Filling the store has checked it.
			return nil
		}
		return backup.Layers(ctx, v, store, name, each)
	}
	err := s.Each(ctx, v, check,
		func(reason error) error { // only warn: pulls from this store fail until it returns or is declared lost
			_, err := fmt.Fprintf(a.err, "warning: %v\n", reason)
			return err
		})
	if err != nil {
		return err
	}
	return mark()
}

// missingLayer is the JSON form of a missing or damaged layer.
type missingLayer struct {
	Digest       string   `json:"digest"`
	Size         int64    `json:"size"`
	Key          string   `json:"key"`
	Wrong        string   `json:"wrong"`
	Repositories []string `json:"repositories"`
}

func newMissingLayer(l backup.Layer) missingLayer {
	return missingLayer{l.Digest.String(), l.GetSize(), l.GetKey(), l.Wrong.Error(), l.Repositories}
}

func (a *app) showRestoredSnapshot(c *config.Config, restored *restoredSnapshot) error {
	if a.wantsJSON() {
		out := struct {
			Restored bool                  `json:"restored"`
			From     stateSummary          `json:"from"`
			Cluster  string                `json:"cluster"`
			Epoch    string                `json:"epoch"`
			Missing  []missingLayer        `json:"missing"`
			Rights   *restoredPermissions  `json:"rights"`
			Layers   *layerTally           `json:"layers,omitempty"`
			Tags     []standby.RevertedTag `json:"reverted_tags,omitempty"`
		}{
			true,
			summarizeState(restored.Loaded),
			restored.system.GetClusterId(),
			restored.system.GetEpoch(),
			[]missingLayer{},
			restored.permissions,
			restored.filled,
			restored.revertedTags(),
		}
		if restored.filled != nil {
			out.Missing = restored.filled.Missing
		}
		for _, l := range restored.missing {
			out.Missing = append(out.Missing, newMissingLayer(l))
		}
		return a.showJSON(out)
	}
	return a.showText(func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "Restored cluster %s as it was at index %d, %s (full backup at index %d, followed by %d log entries).\n"+
			"It is cluster %s now, with this node as its only voter.\n",
			restored.from.ClusterID, restored.Index, formatWallTime(restored.WallTime),
			restored.from.Index, restored.Replayed, restored.system.GetClusterId())
		restored.permissions.write(w)
		writeMissingLayers(w, restored)
		writeStepsAfterRestore(w, c, restored)
	})
}

func (r *restoredSnapshot) revertedTags() []standby.RevertedTag {
	if r.notCopied == nil {
		return nil
	}
	return r.notCopied.RevertedTags()
}

func writeMissingLayers(w io.Writer, restored *restoredSnapshot) {
	if restored.filled != nil {
		_, _ = fmt.Fprintln(w)
		restored.filled.write(w)
	}
	if restored.checkReason != "" {
		_, _ = fmt.Fprintf(w, "\nEvery layer was checked in the store (%s): %d are missing and were marked lost.\n",
			restored.checkReason, len(restored.missing))
	}
	for _, l := range restored.missing {
		_, _ = fmt.Fprintf(w, "  %s  %s  %s: %v\n", l.Digest, units.Bytes(l.GetSize()), joinNames(l.Repositories), l.Wrong)
	}
	if tags := restored.revertedTags(); len(tags) > 0 {
		_, _ = fmt.Fprintln(w, "The layers of these images had not reached the replica. Push them again:")
		writeRevertedTags(w, tags)
	}
}
