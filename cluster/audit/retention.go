package audit

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	day            = 24 * time.Hour
	expireInterval = time.Hour
	// positionFormat is the subject of a note that records up to which line a stream was deleted, or had been written at
	// a shutdown.
	positionFormat = "%s up to record %d"
)

// retention is the retention period and the cluster clock, read from up-to-date state.
type retention struct {
	keep, clock time.Duration
	set         *metav1.Stamp
	index       uint64
}

// readRetention returns false without a quorum and while the cluster is paused, because the retention period may have been
// extended in the meantime (AUDIT-4).
func readRetention(ctx context.Context, ledger meta.Ledger) (r retention, ok bool) {
	err := ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		row, keep, err := v.Followers().AuditRetention()
		paused, pauseErr := v.Paused()
		r, ok = retention{time.Duration(keep), time.Duration(v.ClusterTime()), row.GetSet(), v.Index()}, !v.Stale() && !paused
		return errors.Join(err, pauseErr)
	})
	return r, ok && err == nil
}

// overdue returns how long ago a segment expired. It is negative if the segment has not expired.
func (r retention) overdue(s journal.Segment) time.Duration {
	return min(time.Since(s.To), r.clock-s.Clock) - r.keep
}

// sweeper deletes this node's segments when they expire, or earlier if they take too much space.
type sweeper struct {
	*Trail
	lastExpiry time.Time
}

func (s *sweeper) sweep(ctx context.Context) error {
	err := s.enforceMaxSize()
	if time.Since(s.lastExpiry) < expireInterval {
		return err
	}
	at := s.cursor()
	if r, ok := readRetention(ctx, s.cfg.Ledger); ok {
		if at.Index > r.index {
			s.report("write the changes of this log", fmt.Errorf("its files end at revision %d, but the cluster is at %d: "+
				"stop the node, and move its folder out of audit.directory", at.Index, r.index))
		}
		for _, stream := range streams {
			err = errors.Join(err, s.expire(stream, r))
		}
		s.expireIndexes(r.keep)
		s.projects.expire(r.keep)
		if err == nil {
			s.lastExpiry = time.Now()
		}
	}
	return err
}

// expire deletes the expired segments of a stream. It waits until the oldest is a day overdue, because each deletion
// writes a note, which later expires in turn.
func (s *sweeper) expire(stream string, r retention) error {
	all := append(s.shipper.copies(stream), s.journals.sealed(stream)...)
	slices.SortFunc(all, journal.Segment.Compare)
	if len(all) == 0 || r.overdue(all[0]) < day {
		return nil
	}
	last := all[0]
	for _, segment := range all {
		if r.overdue(segment) < 0 {
			break
		}
		last = segment
	}
	note := s.newNote(actionExpire, "kept for %d days", r.keep/day)
	if r.set != nil { // the record of that change may be among the deleted ones
		note.Reason += fmt.Sprintf(", last set by %s on %s", r.set.GetActor(), time.Unix(0, r.set.GetWallTime()).UTC().Format(time.RFC3339))
	}
	if err := s.remove(last, note); err != nil {
		return err
	}
	s.shipper.expire(stream, last.Last)
	return nil
}

// remove deletes a stream up to and including a segment. It writes the note first, so that Verify never finds an
// unexplained gap. On a full disk it deletes first, to make room for the note.
func (s *sweeper) remove(through journal.Segment, note *Record) error {
	note.Subject = fmt.Sprintf(positionFormat, through.Stream, through.Last)
	noteErr := s.writeNote(through.Stream, note)
	if noteErr != nil && !errors.Is(noteErr, syscall.ENOSPC) {
		return noteErr
	}
	if err := s.journals[through.Stream].Remove(through.Last); err != nil || noteErr == nil {
		return err
	}
	return s.writeNote(through.Stream, note)
}

// notedPosition returns the line number in a note whose subject has positionFormat, or 0 for any other record.
func notedPosition(note *Record) (through uint64) {
	if isNote(note) {
		_, _ = fmt.Sscanf(note.GetSubject(), positionFormat, new(string), &through)
	}
	return through
}

// enforceMaxSize reduces the files to nine tenths of Config.MaxSize if they exceed it. It deletes segments with a copy in
// the archive first, and then those without.
func (s *sweeper) enforceMaxSize() error {
	var size int64
	sizes, order := map[string]int64{}, streams
	for _, stream := range streams {
		for _, segment := range s.journals.sealed(stream) {
			size += segment.Size
			sizes[stream] += segment.Size
		}
	}
	defer func() { s.size.Store(uint64(size)) }()
	if size <= s.cfg.MaxSize || !s.shipper.tried.Load() {
		return nil
	}
	if sizes[requests] > sizes[pulls] { // a flood of denials must not displace pulls
		order = []string{requests, pulls, changes}
	}
	for _, dropUncopied := range []bool{false, true} {
		for _, stream := range order {
			var last journal.Segment
			var lost uint64
			all := s.journals[stream].Segments()
			for _, segment := range all[:max(len(all)-1, 0)] {
				copied := s.shipper.has(segment)
				if size <= s.cfg.MaxSize/10*9 || (!copied && !dropUncopied) {
					break
				}
				last, size = segment, size-segment.Size
				if !copied {
					lost += segment.Last - segment.First + 1
				}
			}
			if err := s.evict(stream, last, lost); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *sweeper) evict(stream string, through journal.Segment, lost uint64) error {
	if lost == 0 {
		return s.journals[stream].Remove(through.Last)
	}
	note := s.newNote(actionDrop, "%d %s until %s were removed before their time, and have no copy: the files passed audit.maxsize",
		lost, stream, through.To.UTC().Format(time.RFC3339))
	note.Count = lost
	err := s.remove(through, note)
	if err == nil {
		s.dropped.Add(lost)
		s.cfg.Log.Warn("audit records were deleted before their retention period ended: raise audit.maxsize, or enable backups",
			"stream", stream, "records", lost, "until", through.To)
	}
	return err
}
