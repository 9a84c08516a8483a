package backup

import (
	"context"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// GuestID returns the ID under which a recovered cluster keeps its backups until it takes ownership. To all readers, they are then
// those of another cluster, as after a restore, so a drill never replaces the latest backup of the original.
func GuestID(system *metav1.System) string {
	life := system.GetLife()
	return system.GetClusterId() + "-" + life[strings.LastIndexByte(life, '.')+1:]
}

// isGuestID reports whether id is a GuestID of a cluster.
func isGuestID(id, clusterID string) bool {
	return strings.HasPrefix(id, clusterID+"-"+meta.GuestLifePrefix)
}

// archiveID returns the ID under which the cluster writes backups now.
func (k *Keeper) archiveID(system *metav1.System) string {
	if meta.IsGuestLife(system.GetLife()) && k.cfg.IsGuest != nil && k.cfg.IsGuest() {
		return GuestID(system)
	}
	return system.GetClusterId()
}

// removeGuestBackup deletes a retired backup from the cluster's time as a guest. The last one takes that time's log with it.
func (k *Keeper) removeGuestBackup(ctx context.Context, s *backupState, p Place) error {
	if err := k.removeFolder(ctx, p.Folder); err != nil {
		return err
	}
	prefix := Prefix + p.ClusterID + "/"
	needed := slices.ContainsFunc(s.rows, func(b meta.BackupItem) bool {
		return strings.HasPrefix(b.GetName(), prefix) && b.GetState() != metav1.BackupState_BACKUP_STATE_RETIRED
	})
	if needed {
		return nil
	}
	return removeAll(ctx, k.cfg.Archive, prefix, func(string) bool { return true })
}
