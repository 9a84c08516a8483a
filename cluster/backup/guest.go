package backup

import (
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

// ClusterOf returns the cluster to which a GuestID belongs. It returns any other ID unchanged.
func ClusterOf(id string) string {
	clusterID, _, _ := strings.Cut(id, GuestSuffix+"/")
	return clusterID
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

// idleSince returns Manifest.IdleSince.
func idleSince(v *meta.View, system *metav1.System) uint64 {
	clock, _, err := v.Timelines()
	recovered := system.GetRecovered().GetIndex()
	if err != nil || recovered == 0 || clock.GetChangedIndex() > recovered {
		return 0
	}
	return clock.GetChangedIndex() + 1
}

// hasClientChanges reports whether a guest's backups may have a client change after its recovery, or after an index.
// Unreadable backups may.
func hasClientChanges(ctx context.Context, archive blobs.Archive, guestID string, after uint64) bool {
	s, err := OpenBucket(ctx, archive, Selector{ClusterID: guestID})
	if err != nil {
		return true
	}
	defer func() { _ = s.Close() }() // Nothing was written.
	segments, err := s.log.Segments(ctx)
	if err != nil || s.manifest.IdleSince == 0 || s.manifest.IdleSince > after+1 {
		return true
	}
	return slices.ContainsFunc(segments, func(listed Listed) bool {
		if listed.Last <= s.manifest.Index {
			return false
		}
		var p Position
		err := p.readSegment(ctx, s.log, listed)
		return err != nil || p.ChangedIndex > s.manifest.Index
	})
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
