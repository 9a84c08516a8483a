package backup

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// shipInterval is how often the log is archived. A restore loses at most this interval plus the duration of one put.
	shipInterval = 2 * time.Second
	// idleInterval is how often the log is archived if the new entries are only clock ticks.
	idleInterval = 10 * time.Minute
)

// shipper archives the log during one term of leadership. It finds its starting position, the head, in the archive:
//
//	(no head) ── list ──► head ── entries ──► put ──► read back ──► head advances
//	    ▲                  └── gap: entries were compacted ──► head is the applied index; a full snapshot is due
//	    └── error: the archive contains another cluster's log
//
// The head is not stored in the metadata, because each update would create another entry to archive.
type shipper struct {
	k       *Keeper
	encoder *segmentEncoder
	// clusterID, incarnation and life identify the log.
	clusterID   string
	incarnation uint64
	life        string
	// headKnown is true once head has been determined. All entries up to head are archived.
	headKnown bool
	head      uint64
	// checked is when head was determined.
	checked time.Time
	// waitingSince is when unarchived entries were first seen, and lastShipped is when the last segment was written.
	waitingSince, lastShipped time.Time
	// idleThrough is the applied index up to which all entries after head are clock ticks.
	idleThrough uint64
	// lastErrorLog is when a failure was last logged.
	lastErrorLog time.Time
}

// errorLogInterval is how often a persistent archiving failure is logged.
const errorLogInterval = time.Minute

func (s *shipper) run(ctx context.Context) {
	for pace.Wait(ctx, shipInterval) {
		err := s.stepBesideCopies(ctx)
		s.k.report(ctx, StepLog, err, time.Now().Add(shipInterval))
		s.reportLag()
		if err == nil {
			if !s.lastErrorLog.IsZero() {
				s.k.cfg.Logger.Info("log archiving has resumed", "head", s.head)
			}
			s.lastErrorLog = time.Time{}
			continue
		}
		if ctx.Err() != nil || isQuorumError(err) {
			continue // Leadership or quorum was lost, which is not a failure of backups.
		}
		s.k.cfg.Metrics.BackupFailed(StepLog)
		if time.Since(s.lastErrorLog) >= errorLogInterval {
			s.lastErrorLog = time.Now()
			s.k.cfg.Logger.Error("log archiving failed; until it resumes, new writes cannot be restored if the cluster is lost",
				"waiting", s.lag(), "head", s.head, "error", err)
		}
	}
}

func (s *shipper) lag() time.Duration {
	if s.waitingSince.IsZero() {
		return 0
	}
	return time.Since(s.waitingSince)
}

func (s *shipper) reportLag() {
	applied, _ := s.k.cfg.Log.State()
	switch {
	case s.waitingSince.IsZero() || (s.headKnown && applied <= s.head):
		s.k.cfg.Metrics.BackupLag(0, 0)
	case !s.headKnown: // The number of entries is unknown until the head is found.
		s.k.cfg.Metrics.BackupLag(0, s.lag())
	default:
		s.k.cfg.Metrics.BackupLag(applied-s.head, s.lag())
	}
}

// step archives all pending entries.
func (s *shipper) step(ctx context.Context) error {
	if !s.headKnown {
		health.Progress(ctx)
		ready, err := s.findHead(ctx)
		if err != nil && s.waitingSince.IsZero() {
			s.waitingSince = time.Now()
		}
		if err != nil || !ready {
			return err
		}
		s.waitingSince = time.Time{}
	}
	for ctx.Err() == nil {
		health.Progress(ctx)
		now := time.Now()
		applied, _ := s.k.cfg.Log.State()
		more, err := s.shipOne(ctx)
		if err == nil && max(s.head, s.idleThrough) >= applied {
			s.k.setArchived(Archived{Head: s.head, Through: max(s.head, s.idleThrough), Time: now})
		}
		if err != nil || !more {
			return err
		}
	}
	return context.Cause(ctx)
}

// shipOne archives one segment. more reports whether entries remain.
func (s *shipper) shipOne(ctx context.Context) (more bool, err error) {
	applied, _ := s.k.cfg.Log.State()
	if applied <= s.head || (applied == s.idleThrough && time.Since(s.lastShipped) < idleInterval) {
		return false, nil
	}
	entries, chain, err := s.k.cfg.Log.Entries(s.head, segmentBytes)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		s.k.cfg.Logger.Error("the log was compacted before it was archived: taking a full backup now; "+
			"point-in-time restore is not possible between the previous backup and this one", "from", s.head, "to", applied, "error", err)
		s.head, s.waitingSince = applied, time.Time{}
		s.k.setLogFrom(applied)
		return false, nil
	}
	if err != nil || len(entries) == 0 {
		return false, err
	}
	wall, idle := summarizeEntries(entries)
	if idle && chain != nil && time.Since(s.lastShipped) < idleInterval {
		s.idleThrough = entries[len(entries)-1].Index
		return false, nil
	}
	if s.waitingSince.IsZero() {
		s.waitingSince = time.Now()
	}
	segment := &Segment{Entries: entries, SegmentHeader: SegmentHeader{
		ClusterID: s.clusterID, Incarnation: s.incarnation, Life: s.life,
		After: s.head, Through: entries[len(entries)-1].Index, Chain: hex.EncodeToString(chain), WallTime: wall,
	}}
	if err := s.put(ctx, segment); err != nil {
		return false, err
	}
	s.head, s.lastShipped = segment.Through, time.Now()
	if chain != nil {
		s.waitingSince = time.Time{}
	}
	return chain == nil, nil
}

// OnlyTicksAfter reports whether this node has applied entries after index, and all of them are clock ticks. It works on every
// node. It is false if there are too many entries to check, or if they were compacted.
func (k *Keeper) OnlyTicksAfter(index uint64) bool {
	if k.cfg.Log == nil {
		return false
	}
	const maxBytes = 16 << 10
	entries, chain, err := k.cfg.Log.Entries(index, maxBytes)
	if err != nil || chain == nil || len(entries) == 0 {
		return false
	}
	_, idle := summarizeEntries(entries)
	return idle
}

// summarizeEntries returns the latest wall time in entries, and whether all of them are clock ticks or internal to Raft.
func summarizeEntries(entries []meta.LogEntry) (wall int64, idle bool) {
	idle = true
	for _, e := range entries {
		if e.Data == nil {
			continue
		}
		var entry metav1.Entry
		if err := proto.Unmarshal(e.Data, &entry); err != nil {
			return wall, false // Unreachable, because the state has applied the entry. Archiving it is safe.
		}
		wall = max(wall, entry.GetWallTime())
		for _, c := range entry.GetCommands() {
			trim := c.GetTrimEvents()
			idle = idle && trim != nil && trim.GetBefore() == 0
		}
	}
	return wall, idle
}

// put archives a segment and reads it back (BACKUP-1). An existing segment with the same entries counts as a success
// (BACKUP-2).
func (s *shipper) put(ctx context.Context, segment *Segment) error {
	if s.encoder == nil {
		encoder, err := newSegmentEncoder()
		if err != nil {
			return err
		}
		s.encoder = encoder
	}
	body, err := s.encoder.encode(segment)
	if err != nil {
		return err
	}
	name := logFolder(s.clusterID, s.incarnation) + segmentName(segment.After+1, segment.Through)
	err = s.k.cfg.Archive.Put(ctx, name, body)
	if errors.Is(err, blobs.ErrExists) {
		return s.checkExisting(ctx, name, segment)
	}
	if err != nil {
		return fmt.Errorf("archive the log: %w", err)
	}
	stored, err := s.k.cfg.Archive.Get(ctx, name)
	if err != nil && !errors.Is(err, crypt.ErrDamaged) && !errors.Is(err, crypt.ErrNoKey) {
		return fmt.Errorf("read the archived log back: %w", err)
	}
	if !bytes.Equal(stored, body) {
		// The next attempt has more entries and thus a different name. Readers prefer the segment that reaches farther.
		return errors.Join(fmt.Errorf("read the archived log back: %w", fileError(name, ErrAltered, "it differs from what was written")),
			s.k.cfg.Archive.Delete(ctx, name))
	}
	return nil
}

// checkExisting checks that an existing segment has the same entries as ours.
func (s *shipper) checkExisting(ctx context.Context, name string, ours *Segment) error {
	listed := Listed{Name: name, First: ours.After + 1, Last: ours.Through}
	archived, err := OpenLog(s.k.cfg.Archive, s.clusterID, s.incarnation).Read(ctx, listed)
	if err != nil {
		return err
	}
	return s.checkSameEntries(name, archived, ours.Entries)
}

// checkSameEntries returns an error if an archived segment differs from this cluster's log.
func (s *shipper) checkSameEntries(name string, archived *Segment, ours []meta.LogEntry) error {
	same := archived.Life == s.life && len(archived.Entries) == len(ours)
	for i := 0; same && i < len(ours); i++ {
		a, b := archived.Entries[i], ours[i]
		same = a.Index == b.Index && a.Term == b.Term && bytes.Equal(a.Data, b.Data)
	}
	if !same {
		return fileError(name, ErrOtherCluster, "another cluster with id %s writes here, such as a copy of this cluster's disks: "+
			"stop it, or give this cluster a different backup location", s.clusterID)
	}
	return nil
}
