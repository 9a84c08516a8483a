package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// fullStep writes the snapshots of all open backups, or opens a backup if one is due.
func (k *Keeper) fullStep(ctx context.Context, s *backupState) error {
	if k.cfg.Archive == nil {
		return nil
	}
	if k.cfg.Log == nil && k.hasForeignBackups() {
		return k.supersede(ctx, 0)
	}
	openCount := 0
	for _, b := range s.rows {
		if b.GetPlace() != PlaceArchive || b.GetState() != metav1.BackupState_BACKUP_STATE_OPEN || s.isAbandoned(b) {
			continue
		}
		openCount++
		if err := k.takeSnapshot(ctx, b.ID); err != nil {
			return fmt.Errorf("backup %s: %w", b.ID, err)
		}
	}
	if openCount > 0 {
		return nil
	}
	reason := k.dueReason(s, k.cfg.Now())
	if reason == "" {
		return nil
	}
	id := NewID()
	k.cfg.Logger.Info("a backup is due", "backup", id, "why", reason)
	if err := k.propose(ctx, openBackup(id, PlaceArchive, false)); err != nil {
		return fmt.Errorf("open backup %s: %w", id, err)
	}
	return nil
}

// isAbandoned reports whether an open backup is old enough to be retired. A backup on hold never is.
func (s *backupState) isAbandoned(b meta.BackupItem) bool {
	return !b.GetHold() && s.clock-b.GetOpened().GetClusterTime() > int64(abandonAfter)
}

// dueReason returns the reason why a snapshot must be taken now, or "" if none is due.
func (k *Keeper) dueReason(s *backupState, now time.Time) string {
	s = s.without(k.missing)
	var opened *metav1.Stamp // when the latest complete backup was opened
	for _, b := range s.rows {
		archived := b.GetPlace() == PlaceArchive && b.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE
		if archived && b.GetOpened().GetIndex() >= opened.GetIndex() {
			opened = b.GetOpened()
		}
	}
	if opened == nil {
		return "no backup exists"
	}
	if last := s.latest(); last.GetIndex() < k.minSnapshotIndex() {
		return fmt.Sprintf("the archived log continues from index %d, after the last backup at index %d",
			k.minSnapshotIndex(), last.GetIndex())
	}
	if p, ok := parseName(s.latest().GetName() + manifestName); !ok || p.Incarnation != s.incarnation || p.ClusterID != s.clusterID {
		return "the last backup was taken before the cluster was recovered or took ownership"
	}
	if !k.schedule.Next(s.openedAt(opened, now)).After(now) {
		return "scheduled"
	}
	return ""
}

// without returns a copy of s without the backups in ids.
func (s *backupState) without(ids map[string]bool) *backupState {
	out := *s
	out.rows = slices.DeleteFunc(slices.Clone(s.rows), func(b meta.BackupItem) bool { return ids[b.ID] })
	return &out
}

// openedAt returns the time at which a backup was opened, on the clock that now was read from. The recorded wall time may
// be in the future after a clock jump, which would postpone the next backup. Cluster time does not jump, but it stops
// while the cluster is down. openedAt therefore uses the earlier of the two; after a jump, one backup may start too
// early.
func (s *backupState) openedAt(stamp *metav1.Stamp, now time.Time) time.Time {
	byWall := time.Unix(0, stamp.GetWallTime())
	byCluster := now.Add(-time.Duration(s.clock - stamp.GetClusterTime()))
	if byCluster.Before(byWall) {
		return byCluster
	}
	return byWall
}

// takeSnapshot writes the snapshot for an open backup, reads it back, and marks the backup complete.
func (k *Keeper) takeSnapshot(ctx context.Context, id string) error {
	var w *Written
	var place Place
	began, slow := time.Now(), newThrottle(k.cfg.Ledger)
	progress := func(int64) {
		health.Progress(ctx)
		slow.step(ctx)
	}
	err := k.view(ctx, func(v *meta.View) error {
		row, err := v.Backup(id)
		if err != nil || row.GetState() != metav1.BackupState_BACKUP_STATE_OPEN {
			return err // Another leader has already finished or retired it.
		}
		system, err := v.System()
		if err != nil {
			return err
		}
		place = snapshotPlace(k.archiveID(system), system.GetIncarnation(), v.Index(), id)
		sink := &idempotentSink{bucketSink{k.cfg.Archive, place.Folder}}
		w, err = write(ctx, v, k.cfg.Release, sink, progress)
		return err
	})
	if err != nil || w == nil {
		return err
	}
	if err := k.readBack(ctx, place, w, progress); err != nil {
		return err
	}
	m := w.Manifest
	err = k.propose(ctx, &metav1.Command{Kind: &metav1.Command_CompleteBackup{CompleteBackup: &metav1.CompleteBackup{
		Id:          id,
		Index:       m.Index,
		Term:        m.Term,
		ClusterTime: m.ClusterTime,
		WallTime:    m.WallTime,
		Name:        place.Folder,
		Size:        w.Size,
		Sha256:      w.SHA256,
	}}})
	if meta.KindOf(err) == metav1.Kind_KIND_CONFLICT {
		return nil // Another leader completed it, or it was retired. The sweep removes this copy.
	}
	if err != nil {
		return fmt.Errorf("complete: %w", err)
	}
	k.cfg.Logger.Info("backup complete and verified",
		"backup", id, "index", m.Index, "bytes", w.Size, "name", place.Folder, "took", time.Since(began))
	return nil
}

func snapshotPlace(clusterID string, incarnation, index uint64, id string) Place {
	return Place{ClusterID: clusterID, Incarnation: incarnation, Index: index, ID: id,
		Folder: fmt.Sprintf("%s%020d-%s/", fullFolder(clusterID, incarnation), index, id)}
}

// readBack verifies a snapshot that was just written (BACKUP-1). It removes a damaged snapshot, so that it is not
// mistaken for a backup and does not block the next attempt.
func (k *Keeper) readBack(ctx context.Context, place Place, w *Written, progress func(int64)) error {
	s, err := OpenStored(ctx, k.cfg.Archive, place)
	if err == nil {
		err = s.Verify(ctx, progress)
		if err == nil && !bytes.Equal(s.SHA256(), w.SHA256) {
			err = fileError(place.Folder+manifestName, ErrAltered, "it differs from what was written")
		}
	}
	var damaged *FileError
	if errors.As(err, &damaged) || errors.Is(err, crypt.ErrNoKey) { // This node has the key, so the header is damaged.
		err = errors.Join(err, k.removeFolder(ctx, place.Folder))
	}
	if err != nil {
		return fmt.Errorf("read back: %w", err)
	}
	return nil
}

// idempotentSink treats an existing object with identical content as successfully written. Another leader or an earlier
// attempt may have written it (BACKUP-2).
type idempotentSink struct{ bucketSink }

func (s *idempotentSink) put(ctx context.Context, file string, body []byte) error {
	err := s.bucketSink.put(ctx, file, body)
	if !errors.Is(err, blobs.ErrExists) {
		return err
	}
	found, readErr := s.archive.Get(ctx, s.folder+file)
	if readErr != nil {
		return readErr
	}
	if !bytes.Equal(found, body) {
		return fmt.Errorf("%w, with different content: another release wrote it at this index; the next attempt uses a later index", err)
	}
	return nil
}

func openBackup(id, place string, hold bool) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_OpenBackup{OpenBackup: &metav1.OpenBackup{Id: id, Place: place, Hold: hold}}}
}

func retireBackup(id string, release bool) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_RetireBackup{RetireBackup: &metav1.RetireBackup{Id: id, Release: release}}}
}

// NewID returns a random backup ID.
func NewID() string { return job.NewID() }
