package audit

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file detects the records that a restore, a failover or an older copy of the data directory has lost (AUDIT-7).

const (
	// gapLayout is the subject of a note on a gap, which lasts from that time until the note.
	gapLayout = "since " + time.RFC3339
	// stopTolerance is how long a cluster may commit entries after its last audit log has stopped. Later entries mean a restart.
	stopTolerance = time.Second
	// revertWindow is the time after the start in which an outdated cluster suggests a reverted data directory.
	revertWindow = time.Hour
)

func (t *Trail) newGap(since time.Time, format string, args ...any) *Record {
	note := t.newNote(actionGap, format, args...)
	note.Subject = since.UTC().Format(gapLayout)
	return note
}

// gapStart returns the time that was passed to newGap. ok is false for other records.
func gapStart(r *Record) (since time.Time, ok bool) {
	since, err := time.Parse(gapLayout, r.GetSubject())
	return since, err == nil
}

// describeSince returns " after TIME", or "" for the zero time.
func describeSince(since time.Time) string {
	if since.IsZero() {
		return ""
	}
	return " after " + since.UTC().Format(time.RFC3339)
}

// noteRestore writes a note on a gap, unless the archive has all records of the cluster from which this one was restored.
func (t *Trail) noteRestore(ctx context.Context) error {
	system := readCluster(ctx, t.cfg.Ledger).system
	since, complete := t.archivedUntil(ctx, system)
	if complete || ctx.Err() != nil {
		return ctx.Err()
	}
	return t.writeNote(requests, t.newGap(since, "records%s may be missing: "+
		"the nodes of cluster %.8s had not copied them to these backups before the restore or failover",
		describeSince(since), system.GetRestored().GetClusterId()))
}

// archivedUntil returns the time until which the archive has the records of all nodes of a restored cluster's source. complete is
// true if all nodes stopped cleanly. An archive that cannot be read proves nothing.
func (t *Trail) archivedUntil(ctx context.Context, system *metav1.System) (until time.Time, complete bool) {
	restored := system.GetRestored()
	r := &Reading{archive: t.readableArchive(system), byID: map[string]*source{}}
	if r.archive != nil {
		r.addCopies(ctx, objectname.AuditPrefix+restored.GetClusterId()+"/", true)
	}
	if r.partial || len(r.byID) == 0 {
		return until, false
	}
	ends, newest := map[string]logEnd{}, logEnd{}
	for id, s := range r.byID {
		end := r.endOf(ctx, s)
		ends[shortID(id)] = end
		if end.latest.After(newest.latest) {
			newest = end
		}
	}
	members := newest.members
	if len(members) == 0 {
		members = slices.Collect(maps.Keys(ends))
	}
	restarted := time.Unix(0, restored.GetWallTime()).Sub(newest.until) > stopTolerance
	var open []time.Time
	for _, id := range members {
		if restarted || !ends[id].stopped {
			open = append(open, ends[id].until)
		}
	}
	if len(open) == 0 {
		return newest.until, true
	}
	return slices.MinFunc(open, time.Time.Compare), false
}

// logEnd describes the end of a node's log in the archive.
type logEnd struct {
	// All streams are complete before until. latest is the end of the newest segment.
	until, latest time.Time
	// stopped and members are set if the log ends with a checkpoint.
	stopped bool
	members []string
}

func (r *Reading) endOf(ctx context.Context, s *source) (end logEnd) {
	last := map[string]part{}
	for _, p := range s.parts {
		previous := last[p.Stream]
		if p.To.After(previous.To) || (p.To.Equal(previous.To) && p.Last > previous.Last) {
			last[p.Stream] = p
		}
		if p.To.After(end.latest) {
			end.latest = p.To
		}
	}
	note := r.lastNote(ctx, s, last[requests])
	if isCheckpoint(note) && notedPosition(note) == last[pulls].Last {
		_, members, _ := strings.Cut(note.GetReason(), membersLabel)
		end.until, end.stopped, end.members = note.GetTimestamp().AsTime(), note.GetAction() == actionStop, strings.Fields(members)
	} else if until := slices.MinFunc([]time.Time{last[pulls].To, last[requests].To}, time.Time.Compare); !until.IsZero() {
		end.until = until.Add(-time.Second) // Segment.To is rounded up
	}
	return end
}

// lastNote returns the last note in the copy of a segment, or nil if it has none or cannot be read.
func (r *Reading) lastNote(ctx context.Context, s *source, p part) (note *Record) {
	content, err := r.readCopy(ctx, s, p)
	if err == nil {
		content, err = journal.Unpack(content)
	}
	if err != nil {
		return nil
	}
	for line := range bytes.Lines(content) {
		if record := decodeNoteOrRemoval(p.Stream, line); isNote(record) {
			note = record
		}
	}
	return note
}

// previousRun describes the journals when they were opened, if they ended with a clean stop.
type previousRun struct {
	stopped, opened time.Time
	ends            map[string]uint64
}

// noteRevert records a gap since the previous run, at most once.
func (t *Trail) noteRevert(evidence string) {
	previous := t.previous.Swap(nil)
	if previous != nil {
		t.Record(t.newGap(previous.stopped, "records%s may be missing: %s", describeSince(previous.stopped), evidence))
		t.projects.locked(func(p *projectTable) {
			p.Gaps++
			p.Complete = time.Time{}
		})
	}
}

// checkOutdated records a gap if the cluster turns out to be outdated soon after this node has started.
func (t *Trail) checkOutdated(ctx context.Context) {
	if previous := t.previous.Load(); previous == nil || time.Since(previous.opened) > revertWindow {
		return
	}
	_ = t.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // the next sync tries again
		if cause, _ := v.Outdated(); cause != "" {
			t.noteRevert("the node started with an outdated state")
		}
		return nil
	})
}

// checkArchiveAhead records a gap if the archive has segments of a run that this node's files lack. It returns when it has read the
// archive. The shipper reports an archive that fails.
func (t *Trail) checkArchiveAhead(ctx context.Context) {
	previous, backoff := t.previous.Load(), job.Backoff{Initial: syncInterval, Max: shipTimeout}
	if previous == nil || t.cfg.Archive == nil {
		return
	}
	visit := func(_ string, c journal.Segment) bool {
		isSame := func(own journal.Segment) bool { return idOf(own) == idOf(c) }
		end, known := previous.ends[c.Stream]
		if known && c.First > end && c.To.After(previous.stopped) && !slices.ContainsFunc(t.journals.sealed(c.Stream), isSame) {
			t.noteRevert("the node's data directory was replaced by an older copy")
		}
		return true
	}
	for delay := time.Duration(0); pace.Sleep(ctx, delay); delay = backoff.Next(delay) {
		cluster := readCluster(ctx, t.cfg.Ledger).system.GetClusterId()
		if cluster == "" {
			continue
		}
		listCtx, cancel := context.WithTimeout(ctx, shipTimeout)
		err := listArchive(listCtx, t.cfg.Archive, objectname.AuditPrefix+cluster+"/"+t.cfg.NodeID+"/", visit)
		cancel()
		if err == nil {
			return
		}
	}
}
