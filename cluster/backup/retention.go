package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// retainStep retires expired backups and removes retired ones. changed reports whether it did anything. A record is
// retired before its first object is deleted, and removed after its last, so a restorable backup is always complete
// (GC-6).
func (k *Keeper) retainStep(ctx context.Context, s *backupState) (changed bool, err error) {
	for _, b := range k.expiredBackups(s) {
		if err := k.propose(ctx, retireBackup(b.ID, false)); err != nil {
			return changed, fmt.Errorf("expire backup %s: %w", b.ID, err)
		}
		k.cfg.Logger.Info("backup expired", "backup", b.ID, "state", b.GetState().String(), "index", b.GetIndex())
		changed = true
	}
	for _, b := range s.rows {
		if b.GetState() != metav1.BackupState_BACKUP_STATE_RETIRED || (b.GetPlace() == PlaceArchive && k.cfg.Archive == nil) {
			continue // Without an archive, this node cannot delete the backup's objects.
		}
		if err := k.forget(ctx, s, b); err != nil {
			return changed, fmt.Errorf("remove backup %s: %w", b.ID, err)
		}
		changed = true
	}
	return changed, nil
}

// expiredBackups returns the backups that retention retires, which never include a backup on hold. A complete backup in
// the archive is kept while it is among the newest Keep or younger than KeepFor. A snapshot file is protected for
// KeepFor. An open backup expires after a day, on the assumption that its writer is gone.
func (k *Keeper) expiredBackups(s *backupState) (out []meta.BackupItem) {
	var complete []meta.BackupItem
	for _, b := range s.rows {
		switch {
		case b.GetHold() || b.GetState() == metav1.BackupState_BACKUP_STATE_RETIRED:
		case b.GetState() == metav1.BackupState_BACKUP_STATE_OPEN:
			if s.isAbandoned(b) {
				out = append(out, b)
			}
		case b.GetPlace() == PlaceArchive:
			complete = append(complete, b)
		case s.age(b) > int64(k.cfg.KeepFor):
			out = append(out, b)
		}
	}
	slices.SortFunc(complete, func(a, b meta.BackupItem) int { return cmp.Compare(b.GetIndex(), a.GetIndex()) })
	for n, b := range complete {
		if n >= k.cfg.Keep && s.age(b) > int64(k.cfg.KeepFor) {
			out = append(out, b)
		}
	}
	return out
}

func (s *backupState) age(b meta.BackupItem) int64 {
	return s.clock - b.GetCompleted().GetClusterTime()
}

// forget deletes the objects of a retired backup and then its record.
func (k *Keeper) forget(ctx context.Context, s *backupState, b meta.BackupItem) error {
	if b.GetPlace() == PlaceArchive {
		if err := k.removeBackup(ctx, s, b); err != nil {
			return err
		}
	}
	c := &metav1.Command{Kind: &metav1.Command_ForgetBackup{ForgetBackup: &metav1.ForgetBackup{Id: b.ID}}}
	if err := k.propose(ctx, c); err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return fmt.Errorf("remove its record: %w", err)
	}
	return nil
}

// removeBackup deletes all folders of a backup. Attempts at different indexes may have left several.
func (k *Keeper) removeBackup(ctx context.Context, s *backupState, b meta.BackupItem) error {
	if err := k.cfg.Owns(ctx); err != nil {
		return fmt.Errorf("nothing is deleted: %w", err)
	}
	if p, ok := parseName(b.GetName() + manifestName); ok && isGuestID(p.ClusterID, s.clusterID) {
		return k.removeGuestBackup(ctx, s, p)
	}
	all, err := List(ctx, k.cfg.Archive, s.clusterID)
	if err != nil {
		return err
	}
	for _, snapshot := range all {
		if snapshot.ID != b.ID {
			continue
		}
		if err := k.removeFolder(ctx, snapshot.Folder); err != nil {
			return err
		}
	}
	return nil
}

// removeFolder deletes a snapshot's objects. The manifest is deleted first, so that a partly deleted snapshot is not seen
// as complete.
func (k *Keeper) removeFolder(ctx context.Context, folder string) error {
	if err := k.cfg.Archive.Delete(ctx, folder+manifestName); err != nil {
		return err
	}
	return removeAll(ctx, k.cfg.Archive, folder, func(string) bool { return true })
}

// removeAll deletes the objects under prefix for which match returns true.
func removeAll(ctx context.Context, archive blobs.Archive, prefix string, match func(name string) bool) error {
	const batch = 1000
	var names []string
	flush := func() error {
		if len(names) == 0 {
			return nil
		}
		err := archive.Delete(ctx, names...)
		names = names[:0]
		return err
	}
	for o, err := range archive.List(ctx, prefix, "") {
		if err != nil {
			return err
		}
		health.Progress(ctx)
		if !match(o.Key) {
			continue
		}
		names = append(names, o.Key)
		if len(names) == batch {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}
