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
	return fmt.Sprintf("%s%s/%d-%s", system.GetClusterId(), GuestSuffix, system.GetRecovered().GetIndex(), lastElement(system.GetLife()))
}

func lastElement(life string) string { return life[strings.LastIndexByte(life, '.')+1:] }

// isGuestID reports whether id is a GuestID of a cluster.
func isGuestID(id, clusterID string) bool { return strings.HasPrefix(id, clusterID+GuestSuffix+"/") }

// IsGuest reports whether ClusterID is a GuestID.
func (p Place) IsGuest() bool { return strings.Contains(p.ClusterID, "/") }

// GuestFolder returns the folder with all backups of the guest that wrote the snapshot, or "" if no guest did.
func (s *Snapshot) GuestFolder() string {
	if s.log == nil || !isGuestID(s.log.clusterID, s.manifest.ClusterID) {
		return ""
	}
	return Prefix + s.log.clusterID + "/"
}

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
	// Later lists the IDs of the guests that have run since the cluster's last backup.
	Later []string
	// forked is true if one of them lacks entries that were backed up before it.
	forked bool
}

// ListLineage returns the lineage of a cluster. A guest that the cluster has outlived was a drill, and is left out.
func ListLineage(ctx context.Context, archive blobs.Archive, clusterID string) (l Lineage, err error) {
	if l.Snapshots, err = List(ctx, archive, clusterID); err != nil {
		return l, err
	}
	guests, err := List(ctx, archive, clusterID+GuestSuffix)
	if err != nil || len(guests) == 0 {
		return l, err
	}
	slices.SortStableFunc(guests, comparePlaces)
	near := Position{Index: guests[len(guests)-1].Index}
	last, err := LastPosition(ctx, archive, clusterID, near)
	if err != nil {
		return l, err
	}
	end, seen := last, map[string]bool{}
	for _, g := range guests {
		if seen[g.ClusterID] || g.Incarnation <= last.Incarnation {
			continue
		}
		seen[g.ClusterID] = true
		next, err := LastPosition(ctx, archive, g.ClusterID, near)
		if err != nil {
			return l, err
		}
		index, life := g.recovery()
		next.Life = cmp.Or(next.Life, end.Life+"."+life) // A damaged file must fail the restore, and not hide the guest.
		if max(next.WallTime, meta.LifeWallTime(life)) < last.WallTime {
			continue
		}
		// A recovery adds two entries.
		continues := index > end.Index+1 && meta.LifeWallTime(life) >= end.WallTime && strings.Contains(next.Life, lastElement(end.Life))
		l.Later, l.forked = append(l.Later, g.ClusterID), l.forked || !continues
		end = next
	}
	if l.forked {
		end = last
	}
	for _, g := range guests {
		if _, life := g.recovery(); strings.Contains(end.Life, life) {
			l.Snapshots = append(l.Snapshots, g)
		}
	}
	slices.SortStableFunc(l.Snapshots, comparePlaces)
	return l, nil
}

func comparePlaces(a, b Stored) int {
	return cmp.Or(cmp.Compare(a.Incarnation, b.Incarnation), cmp.Compare(a.Index, b.Index))
}

// doubt returns an error if a guest that is not in the lineage may have newer changes.
func (l Lineage) doubt() error {
	if !l.forked {
		return nil
	}
	return fmt.Errorf("the cluster was recovered later, as %s: unless that was a drill, "+
		"run `pontoon backup restore latest --cluster ID` with that ID", strings.Join(l.Later, " and as "))
}

// archiveID returns the ID under which the cluster writes backups now.
func (k *Keeper) archiveID(system *metav1.System) string {
	isGuest := k.cfg.IsGuest != nil && k.cfg.IsGuest()
	if isGuest && meta.IsGuestLife(system.GetLife()) {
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
