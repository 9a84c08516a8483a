package backup

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// GuestSuffix follows the cluster ID in the folder of a cluster's guests. Earlier releases ignore the names in that folder.
const GuestSuffix = ".guests"

// GuestID returns the ID under which a recovered cluster keeps its backups until it takes ownership, because it may be a drill:
// CLUSTER.guests/INDEX-LIFE, with the log index of the recovery, which is 0 below command version 12.
func GuestID(system *metav1.System) string {
	life := system.GetLife()
	element := life[strings.LastIndexByte(life, '.')+1:]
	return fmt.Sprintf("%s%s/%d-%s", system.GetClusterId(), GuestSuffix, system.GetRecovered().GetIndex(), element)
}

// isGuestID reports whether id is a GuestID of a cluster.
func isGuestID(id, clusterID string) bool { return strings.HasPrefix(id, clusterID+GuestSuffix+"/") }

// IsGuest reports whether ClusterID is a GuestID.
func (p Place) IsGuest() bool { return strings.Contains(p.ClusterID, "/") }

// recovery returns the parts of a guest's ID.
func (p Place) recovery() (index uint64, life string) {
	digits, life, _ := strings.Cut(path.Base(p.ClusterID), "-")
	index, _ = strconv.ParseUint(digits, 10, 64) // 0 is an unknown index.
	return index, life
}

// Lineage is the backups of a cluster together with those of its guests.
type Lineage struct {
	// Snapshots is ordered by incarnation and index. It includes a guest that has taken ownership, or that continues the cluster.
	Snapshots []Stored
	// Later lists the IDs of the guests that were recovered after the cluster's last backup.
	Later []string
	// continued is true if there is only one of them, and it has every entry of that backup.
	continued bool
}

// ListLineage returns the lineage of a cluster. A guest that ran beside the cluster was a drill, and is left out.
func ListLineage(ctx context.Context, archive blobs.Archive, clusterID string) (l Lineage, err error) {
	if l.Snapshots, err = List(ctx, archive, clusterID); err != nil {
		return l, err
	}
	guests, err := List(ctx, archive, clusterID+GuestSuffix)
	if err != nil || len(guests) == 0 {
		return l, err
	}
	farthest := slices.MaxFunc(guests, func(a, b Stored) int { return cmp.Compare(a.Index, b.Index) })
	last, err := LastPosition(ctx, archive, clusterID, Position{Index: farthest.Index})
	if err != nil {
		return l, err
	}
	var later []Stored
	for _, g := range guests {
		switch index, life := g.recovery(); {
		case strings.Contains(last.Life, life):
			l.Snapshots = append(l.Snapshots, g)
		case g.Incarnation > last.Incarnation && meta.LifeWallTime(life) >= last.WallTime:
			later = append(later, g)
			l.Later = slices.Compact(append(l.Later, g.ClusterID))
			l.continued = len(l.Later) == 1 && index > last.Index+1 // A recovery adds two entries.
		}
	}
	if l.continued {
		l.Snapshots = append(l.Snapshots, later...)
	}
	slices.SortStableFunc(l.Snapshots, func(a, b Stored) int {
		return cmp.Or(cmp.Compare(a.Incarnation, b.Incarnation), cmp.Compare(a.Index, b.Index))
	})
	return l, nil
}

// doubt returns an error if a guest that is not in the lineage may have newer changes.
func (l Lineage) doubt() error {
	if l.continued || len(l.Later) == 0 {
		return nil
	}
	return fmt.Errorf("the cluster was recovered later: unless that was a drill, use --cluster %s", strings.Join(l.Later, " or "))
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
