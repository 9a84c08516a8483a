package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// supersedeGap is the number of entries between the log of another copy and the new log. That copy must not close the gap
	// before it has noticed this one.
	supersedeGap = 100
	// recheckInterval is how often the archived log is compared again while another copy runs.
	recheckInterval = 10 * time.Second
)

// OtherCopies reports on the copies of the cluster that write to the same folders, such as a clone of its disks.
type OtherCopies interface {
	// Seen returns the highest index at which backups are known to end in another history, and whether another copy is running.
	Seen() (through uint64, running bool)
	// MaySupersede returns nil if this copy's backups may become the latest ones.
	MaySupersede(context.Context) error
}

// Tick returns a command that only adds an entry to the log.
func Tick() *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: &metav1.TrimEvents{Limit: 1}}}
}

// hasForeignBackups reports whether backups of another history are known that supersede has not passed.
func (k *Keeper) hasForeignBackups() bool {
	if k.cfg.Copies == nil {
		return false
	}
	through, _ := k.cfg.Copies.Seen()
	return through > k.minSnapshotIndex()
}

// supersede advances the log beyond an index and beyond all backups of other copies, and makes a full backup due there (BACKUP-10).
func (k *Keeper) supersede(ctx context.Context, beyond uint64) error {
	if err := k.cfg.Copies.MaySupersede(ctx); err != nil {
		return err
	}
	through, _ := k.cfg.Copies.Seen()
	through = max(through, beyond)
	k.cfg.Logger.Warn("a copy of this cluster has written to the backups: continuing with a new full backup after them", "index", through)
	for {
		health.Progress(ctx)
		result, err := job.Propose(ctx, k.cfg.Ledger, "system:backup", Tick())
		if err != nil {
			return fmt.Errorf("advance the log beyond the backups of another copy: %w", err)
		}
		if result.GetIndex() >= through+supersedeGap {
			k.setLogFrom(result.GetIndex())
			return nil
		}
	}
}

// stepBesideCopies is like step, but continues after the segments of other copies instead of failing.
func (s *shipper) stepBesideCopies(ctx context.Context) error {
	if s.k.cfg.Copies == nil {
		return s.step(ctx)
	}
	if _, running := s.k.cfg.Copies.Seen(); running && time.Since(s.checked) >= recheckInterval {
		s.headKnown = false
	}
	err := s.step(ctx)
	mixed := errors.Is(err, ErrOtherCluster) || (err == nil && s.headKnown && s.k.hasForeignBackups())
	if !mixed {
		return err
	}
	s.headKnown = false
	s.k.setArchived(Archived{})
	all, err := OpenLog(s.k.cfg.Archive, s.clusterID, s.incarnation).Segments(ctx)
	if err != nil {
		return err
	}
	_, last := lastContiguousRange(all)
	if err := s.k.supersede(ctx, last); err != nil {
		return err
	}
	s.headKnown, s.head, s.checked = true, s.k.minSnapshotIndex(), time.Now()
	return nil
}

// verifyOverlaps compares the overlapping segments after an index with this node's log. Only a change of leader or another copy
// causes an overlap.
func (s *shipper) verifyOverlaps(ctx context.Context, all []Listed, after uint64) error {
	var farthest Listed
	for _, next := range all {
		if next.First > after && next.First <= farthest.Last {
			for _, l := range []Listed{farthest, next} {
				if err := s.verifySegment(ctx, l); errors.Is(err, ErrOtherCluster) || errors.Is(err, blobs.ErrUnavailable) {
					return err // The verification of backups finds damage.
				}
			}
		}
		if next.Last > farthest.Last {
			farthest = next
		}
	}
	return nil
}
