package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// findHead finds the last index of the archived log. ready is false if the cluster's command version does not support
// backups.
func (s *shipper) findHead(ctx context.Context) (ready bool, err error) {
	var rows []meta.BackupItem
	var viewIndex uint64
	err = s.k.view(ctx, func(v *meta.View) error {
		system, err := v.System()
		if err != nil {
			return err
		}
		s.clusterID, s.incarnation, s.life = s.k.archiveID(system), system.GetIncarnation(), system.GetLife()
		ready = system.GetVersion() >= minClusterVersion
		viewIndex = v.Index()
		rows, err = v.Backups()
		return err
	})
	if err != nil || !ready {
		return false, err
	}
	all, err := OpenLog(s.k.cfg.Archive, s.clusterID, s.incarnation).Segments(ctx)
	if err != nil {
		return false, err
	}
	// The leader has every committed entry, so every archived entry of this log has been applied here.
	applied, _ := s.k.cfg.Log.State()
	from, head := lastContiguousRange(all)
	switch {
	case head > applied:
		return false, fmt.Errorf("%w: the archive has the log up to entry %d, this cluster has %d: "+
			"another cluster with id %s writes here; stop it, or give this cluster a different backup location",
			ErrOtherCluster, head, applied, s.clusterID)
	case head == 0:
		from, head = s.firstPosition(rows, viewIndex)
	default:
		if head, err = s.verifyLastSegment(ctx, all, head); err != nil {
			return false, err
		}
		if err := s.verifyOverlaps(ctx, all, from); err != nil {
			return false, err
		}
	}
	s.headKnown, s.head = true, head
	s.lastShipped, s.checked = time.Now(), time.Now()
	s.k.setLogFrom(from)
	return true, nil
}

// firstPosition returns the index after which archiving starts if the archive has no segment yet. It prefers the latest
// snapshot, and then the start of a snapshot that is being written, if the Raft log still reaches back that far. The
// fallback is index, the log index at which rows were read, because it precedes any backup that is opened later.
func (s *shipper) firstPosition(rows []meta.BackupItem, index uint64) (from, head uint64) {
	var candidates []uint64
	if last := (&backupState{rows: rows}).latest(); last != nil {
		candidates = append(candidates, last.GetIndex())
	}
	for _, b := range rows {
		if b.GetState() == metav1.BackupState_BACKUP_STATE_OPEN && b.GetPlace() == PlaceArchive {
			candidates = append(candidates, b.GetOpened().GetIndex())
		}
	}
	for _, at := range candidates {
		if _, _, err := s.k.cfg.Log.Entries(at, 1); err == nil {
			return at, at
		}
	}
	return index, index
}

// lastContiguousRange returns the range (from, head] of the gapless run of segments that ends at the highest index, or
// zeros if there are no segments.
func lastContiguousRange(all []Listed) (from, head uint64) {
	for _, s := range all { // ordered by first index
		if head == 0 || s.First > head+1 {
			from = s.First - 1
		}
		head = max(head, s.Last)
	}
	return from, head
}

// verifyLastSegment compares the last segment with this node's log and returns the index after which archiving continues.
// If the segment is damaged, that index precedes it, so that its entries are archived again.
func (s *shipper) verifyLastSegment(ctx context.Context, all []Listed, head uint64) (uint64, error) {
	var last Listed
	for _, l := range all {
		if l.Last == head {
			last = l
			break // This is the longest segment that ends at head.
		}
	}
	err := s.verifySegment(ctx, last)
	var damaged *FileError
	if errors.As(err, &damaged) && !errors.Is(err, ErrOtherCluster) {
		s.k.cfg.Logger.Error("the last segment of the archived log is damaged; archiving its entries again", "error", err)
		return last.First - 1, nil
	}
	return head, err
}

// verifySegment returns ErrOtherCluster if a segment differs from this node's log.
func (s *shipper) verifySegment(ctx context.Context, listed Listed) error {
	archived, err := OpenLog(s.k.cfg.Archive, s.clusterID, s.incarnation).Read(ctx, listed)
	if err != nil {
		return err
	}
	entries, _, err := s.k.cfg.Log.Entries(archived.After, 2*segmentBytes)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil // The entries are compacted, so they cannot be compared.
	}
	if err != nil {
		return err
	}
	for n, e := range entries {
		if e.Index > archived.Through {
			entries = entries[:n]
			break
		}
	}
	return s.checkSameEntries(listed.Name, archived, entries)
}
