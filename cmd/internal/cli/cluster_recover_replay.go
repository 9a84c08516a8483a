package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// replayBackups adds the changes that only the backups have to the node. It warns of backups that it cannot use.
func (a *app) replayBackups(ctx context.Context, c *config.Config, r *cluster.Recovery) error {
	err := a.replayLocation(ctx, c, r)
	if errors.Is(err, cluster.ErrNotReplayed) && c.Replica.Configured() {
		_, _ = fmt.Fprintf(a.err, "warning: %v; trying the replica\n", err)
		err = a.replayReplica(ctx, c, r)
	}
	if r.DiscardedFrom > 0 {
		_, _ = fmt.Fprintf(a.err, "discarded entries %d to %d, which a later leader had overwritten\n", r.DiscardedFrom, r.DiscardedThrough)
	}
	for _, dir := range r.Kept {
		_, _ = fmt.Fprintf(a.err, "the previous state and log are in %s: delete it after you have checked the recovered registry\n", dir)
	}
	if !errors.Is(err, cluster.ErrNotReplayed) || ctx.Err() != nil {
		return err
	}
	_, _ = fmt.Fprintf(a.err, "warning: %v\nThe backups may have pushes and revocations after entry %d. "+
		"If you can fix the cause, repeat this command before you start the node.\n", err, r.LastIndex)
	return nil
}

func notReplayed(err error) error { return fmt.Errorf("%w: %w", cluster.ErrNotReplayed, err) }

func (a *app) replayReplica(ctx context.Context, c *config.Config, r *cluster.Recovery) error {
	source, err := storage.ReplicaAsPrimary(ctx, c, r.ClusterID)
	if err != nil {
		return notReplayed(fmt.Errorf("open the replica: %w", err))
	}
	return a.replayLocation(ctx, source, r)
}

// replayLocation replays the configured backup location. It does so even if backups are disabled, as they are in a drill.
func (a *app) replayLocation(ctx context.Context, c *config.Config, r *cluster.Recovery) error {
	if where := c.BackupLocation(); !where.IsBucket() {
		if _, err := os.Stat(where.Filesystem.RootDirectory); err != nil { // Opening would create an unmounted directory.
			return notReplayed(err)
		}
	}
	keys, err := a.backupKeys(c.BackupEncryption)
	if err != nil {
		return notReplayed(err)
	}
	stored, err := storage.OpenBackups(ctx, c)
	if err != nil {
		return notReplayed(err)
	}
	source := &snapshotSource{archive: stored.Archive, close: stored.Close}
	defer func() { _ = source.close() }() // nothing was written
	source.addCopies(ctx, c)
	source.decryptWith(a.warnOfPlain(keys))
	err = a.replayArchive(ctx, source.archive, r)
	if errors.Is(err, backup.ErrNoSnapshot) && !c.Backup.Enabled {
		return nil
	}
	return err
}

// replayArchive replays the backups of the node's incarnation, up to the first damaged entry.
func (a *app) replayArchive(ctx context.Context, archive blobs.Archive, r *cluster.Recovery) error {
	system, err := r.System()
	if err != nil {
		return notReplayed(err)
	}
	a.warnOfGuests(ctx, archive, system)
	own := backup.Position{Incarnation: system.GetIncarnation(), Index: r.Applied}
	id := r.ClusterID
	last, err := backup.LastPosition(ctx, archive, id, own)
	if err == nil && last.Index == 0 && meta.IsGuestLife(system.GetLife()) { // The previous recovery has not taken ownership.
		id = backup.GuestID(system)
		last, err = backup.LastPosition(ctx, archive, id, own)
	}
	switch {
	case err != nil:
		return notReplayed(err)
	case last.Incarnation > own.Incarnation:
		r.Taken = max(r.Taken, last.Incarnation)
		_, _ = fmt.Fprintf(a.err, "warning: the cluster has already continued as incarnation %d, whose changes this recovery omits. "+
			"To keep them, move the data directory aside and run `pontoon backup restore latest --cluster %s`\n", r.Taken, r.ClusterID)
	case last.Index > 0 && last.Index <= own.Index:
		all, err := backup.OpenLog(archive, id, own.Incarnation).Segments(ctx) // The replica may have more.
		if err == nil && !slices.ContainsFunc(all, func(s backup.Listed) bool { return s.Last > own.Index }) {
			return nil
		}
	}
	var target backup.Target
	load := func(store *kv.Store) error {
		snapshot, err := backup.OpenBucket(ctx, archive, backup.Selector{ClusterID: id, Incarnation: own.Incarnation})
		if err != nil {
			return err
		}
		defer func() { _ = snapshot.Close() }() // nothing was written
		if snapshot.Manifest().Life != system.GetLife() {
			return errors.New("it is from a separate recovery of this cluster")
		}
		line := a.startProgress()
		loaded, err := backup.Load(ctx, snapshot, store, target, loadProgress(line, ""))
		line.end()
		if err != nil {
			return err
		}
		end, err := snapshot.OwnPart(ctx, loaded.Index)
		if err == nil && end < loaded.Index {
			_, _ = fmt.Fprintf(a.err, "warning: the entries after %d were only in another store, so this store may lack their layers. "+
				"After the recovery, run `pontoon storage scrub --wait`\n", end)
		}
		return err
	}
	segments, err := a.sharedSegments(ctx, backup.OpenLog(archive, id, own.Incarnation), r.Standing)
	if err != nil {
		return notReplayed(err)
	}
	err = r.Replay(load, segments)
	intact, damage := backup.IntactThrough(err)
	if intact <= own.Index {
		return err
	}
	target.Index = intact
	if err := r.Replay(load, segments); err != nil {
		return err
	}
	return fmt.Errorf("%w beyond entry %d: %w", cluster.ErrNotReplayed, intact, damage)
}

// warnOfGuests names the other recoveries that have accepted changes without taking ownership.
func (a *app) warnOfGuests(ctx context.Context, archive blobs.Archive, system *metav1.System) {
	sel := backup.Selector{ClusterID: system.GetClusterId()}
	lineage, _ := backup.ListLineage(ctx, archive, sel) // The replay reports an unreadable archive.
	for _, id := range lineage.Undecided {
		if id != backup.GuestID(system) {
			_, _ = fmt.Fprintf(a.err, "warning: another disk was recovered before, and this recovery omits the changes since. "+
				"To keep them, move the data directory aside and run `pontoon backup restore latest --cluster %s`\n", id)
		}
	}
}

// sharedSegments returns all segments that overlap the end of the node's log. Copies of a cluster may have archived the same range.
func (a *app) sharedSegments(ctx context.Context, log *backup.Log, node cluster.Standing) (cluster.ArchivedSegments, error) {
	all, err := log.Segments(ctx)
	return func(yield func(uint64, []meta.LogEntry) bool) {
		for _, listed := range all {
			if listed.Last < node.Applied || listed.First > node.LastIndex {
				continue
			}
			segment, err := log.Read(ctx, listed)
			if err != nil {
				_, _ = fmt.Fprintf(a.err, "warning: cannot compare the backup with the node's log: %v\n", err)
			} else if !yield(segment.After, segment.Entries) {
				return
			}
		}
	}, err
}
