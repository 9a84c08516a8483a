package backup

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// sweepInterval is how often the archive is searched for objects that no backup record needs.
const sweepInterval = 6 * time.Hour

// sweep deletes unneeded objects from the archive (BACKUP-5): folders of superseded attempts, snapshots without a record,
// and log segments that no kept snapshot needs. It lists the archive before it reads the records. A snapshot has a record
// before it has any object, so one that is being written is never deleted.
func (k *Keeper) sweep(ctx context.Context) error {
	before, err := k.readState(ctx, meta.Read{})
	if err != nil {
		return err
	}
	stored, err := List(ctx, k.cfg.Archive, before.clusterID)
	if err != nil {
		return err
	}
	k.recordMissing(before, stored)
	s, err := k.readState(ctx, meta.Read{})
	if err != nil {
		return err
	}
	if err := k.cfg.Owns(ctx); err != nil {
		return fmt.Errorf("nothing is deleted: %w", err)
	}
	kept := map[uint64][]Stored{} // by incarnation
	for _, snapshot := range stored {
		if !s.isUnneeded(snapshot) {
			kept[snapshot.Incarnation] = append(kept[snapshot.Incarnation], snapshot)
			continue
		}
		k.cfg.Logger.Info("deleting the leftover files of a backup", "name", snapshot.Folder, "bytes", snapshot.Size)
		if err := k.removeFolder(ctx, snapshot.Folder); err != nil {
			return err
		}
	}
	for incarnation, err := range k.incarnations(ctx, s.clusterID) {
		if err != nil {
			return err
		}
		if incarnation > s.incarnation {
			return fmt.Errorf("%w: the archive has backups of incarnation %d of cluster %s, this is incarnation %d: "+
				"a copy of this cluster was recovered elsewhere; decide which of the two to keep",
				ErrOtherCluster, incarnation, s.clusterID, s.incarnation)
		}
		if err := k.sweepLog(ctx, s, incarnation, kept[incarnation]); err != nil {
			return err
		}
	}
	return k.sweepReplaced(ctx, s)
}

// recordMissing records the complete backups that are not in the archive, because its location was changed or it was
// emptied. They are ignored when deciding whether a backup is due, so that a replacement is taken. before must have been
// read before the archive was listed.
func (k *Keeper) recordMissing(before *backupState, stored []Stored) {
	k.missing = map[string]bool{}
	for _, b := range before.rows {
		if b.GetPlace() != PlaceArchive || b.GetState() != metav1.BackupState_BACKUP_STATE_COMPLETE {
			continue
		}
		if p, ok := parseName(b.GetName() + manifestName); ok && p.ClusterID != before.clusterID { // See GuestID.
			continue
		}
		if !slices.ContainsFunc(stored, func(snapshot Stored) bool { return snapshot.Folder == b.GetName() && snapshot.Complete }) {
			k.missing[b.ID] = true
			k.cfg.Logger.Error("a completed backup is missing from the backup storage; check whether the location was changed or emptied",
				"backup", b.ID, "name", b.GetName())
		}
	}
}

// incarnations yields the incarnations that have any object in the archive, even if only their log remains.
func (k *Keeper) incarnations(ctx context.Context, clusterID string) iter.Seq2[uint64, error] {
	return func(yield func(uint64, error) bool) {
		for after, more := "", true; more; {
			more = false
			for o, err := range k.cfg.Archive.List(ctx, Prefix+clusterID+"/", after) {
				p, ok := parseName(o.Key)
				if err != nil || ok {
					if !yield(p.Incarnation, err) || err != nil {
						return
					}
					// Skip the rest of this incarnation.
					after, more = strings.TrimSuffix(folder(clusterID, p.Incarnation), "/")+"~", true
					break
				}
			}
		}
	}
}

// isUnneeded reports whether no record needs a snapshot folder. A folder of an earlier incarnation is kept if it has no
// record at all, because the recovery may have lost the record and the snapshot may be the last of that incarnation.
func (s *backupState) isUnneeded(snapshot Stored) bool {
	for _, b := range s.rows {
		if b.ID != snapshot.ID {
			continue
		}
		switch b.GetState() {
		case metav1.BackupState_BACKUP_STATE_COMPLETE:
			return b.GetName() != snapshot.Folder
		case metav1.BackupState_BACKUP_STATE_RETIRED:
			return true
		}
		return false
	}
	return snapshot.Incarnation == s.incarnation
}

// sweepLog deletes the segments that no restore of a kept snapshot reads: those at or below the oldest complete snapshot,
// or all segments of an earlier incarnation that has no snapshot left.
func (k *Keeper) sweepLog(ctx context.Context, s *backupState, incarnation uint64, kept []Stored) error {
	oldest, found := uint64(0), false
	for _, snapshot := range kept {
		if snapshot.Complete && s.isRestorable(snapshot) && (!found || snapshot.Index < oldest) {
			oldest, found = snapshot.Index, true
		}
	}
	for _, b := range s.rows {
		p, ok := parseName(b.GetName() + manifestName)
		recorded := ok && p.Incarnation == incarnation && b.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE
		if k.cfg.PartialListings && recorded && (!found || p.Index < oldest) {
			oldest, found = p.Index, true
		}
	}
	if !found && incarnation == s.incarnation {
		return nil // The first snapshot of this incarnation has not been taken yet.
	}
	return removeAll(ctx, k.cfg.Archive, logFolder(s.clusterID, incarnation), func(name string) bool {
		p, ok := parseName(name)
		return ok && p.First > 0 && (!found || p.Last <= oldest)
	})
}

// isRestorable reports whether a folder's record is complete, or the folder is kept without a record (see isUnneeded).
func (s *backupState) isRestorable(snapshot Stored) bool {
	for _, b := range s.rows {
		if b.ID == snapshot.ID {
			return b.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE
		}
	}
	return true
}
