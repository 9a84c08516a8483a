package audit

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/journal"
)

const (
	// The work of a search is measured in scanned lines. Fetching a file counts as several. Progress is reported after
	// workPerReport, which is about one full segment.
	workPerFile, workPerReport = 500, 8000
	// maxWorkPerReport limits the delay of a report. It is about a full segment for each stream of three nodes.
	maxWorkPerReport = 100_000
	// prefetchWork limits the small segments that are fetched together before they are needed, to save round trips.
	prefetchWork = 8000
	// maxFetches limits the files that one search fetches concurrently.
	maxFetches = 16
	// firstMessageRecords is the size of the first message. Later messages grow, so that a short page decodes few records.
	firstMessageRecords = 64
)

// segmentCursor reads the matching records of one segment, newest first.
type segmentCursor struct {
	from *source
	*part
	// lines are the remaining lines that may match, oldest first.
	lines []timedLine
	// head is the next record, if it has been decoded.
	head *Record
}

type timedLine struct {
	at   time.Time
	text []byte
}

func (c *segmentCursor) work() int { return workPerFile + int(min(c.Last-c.First, workPerReport)) }

// next returns the time of the next line.
func (c *segmentCursor) next() time.Time { return c.lines[len(c.lines)-1].at }

// compare orders cursors by their next lines. Every node chooses the same order, on which page tokens depend, and the copies of a
// change are adjacent. Among equal times, lines that have not been decoded are greatest.
func (c *segmentCursor) compare(other *segmentCursor) int {
	order := c.next().Compare(other.next())
	switch {
	case order != 0:
		return order
	case c.head == nil:
		return 1
	case other.head == nil:
		return -1
	case c.Stream == changes && other.Stream == changes:
		order = byPosition(c.head, other.head)
	}
	return cmp.Or(order, cmp.Compare(c.Stream, other.Stream), cmp.Compare(c.from.id, other.from.id), c.Compare(other.Segment))
}

// reverseScan merges all segments by time, and reads each only when the search reaches its end. It does not assume that the times
// in a stream increase, because clocks can be set back.
type reverseScan struct {
	*scan
	// unread is sorted by the end of the segments, newest first. Each cursor in active has lines.
	unread, active []*segmentCursor
	// reported is where the search began or last reported its progress, and work is the work since then.
	reported time.Time
	work     int
	seen     changeCopies
	// messageRecords is the size of the next message.
	messageRecords int
}

func (s *scan) newestFirst(ctx context.Context) {
	r := &reverseScan{scan: s, messageRecords: firstMessageRecords}
	for _, from := range s.sources {
		for _, stream := range streams {
			parts := s.partsToRead(from, stream)
			for i := range parts {
				r.unread = append(r.unread, &segmentCursor{from: from, part: &parts[i]})
			}
		}
	}
	if len(r.unread) == 0 {
		return
	}
	slices.SortFunc(r.unread, func(a, b *segmentCursor) int { return b.To.Compare(a.To) })
	r.reported = slices.MinFunc([]time.Time{s.filter.until, r.unread[0].To}, time.Time.Compare)
	for len(r.unread) > 0 && r.isNeededFirst(r.unread[0]) && s.keepAlive(ctx) {
		r.readSegments(ctx)
	}
	r.work = 0 // a continuation reads those segments again, so they are no progress
	for len(r.unread)+len(r.active) > 0 && s.keepAlive(ctx) {
		r.step(ctx)
	}
}

func (r *reverseScan) isNeededFirst(c *segmentCursor) bool { return c.Open || !c.To.Before(r.reported) }

// step reads more segments if they may have the newest remaining record, and otherwise handles one line.
func (r *reverseScan) step(ctx context.Context) {
	var newest *segmentCursor
	if len(r.active) > 0 {
		newest = slices.MaxFunc(r.active, (*segmentCursor).compare)
	}
	if newest == nil || (len(r.unread) > 0 && r.unread[0].To.After(newest.next())) {
		r.reportProgress(ctx)
		if len(r.found) > 0 { // the receiver may need no more
			r.sendNow(ctx)
		}
		if ctx.Err() == nil {
			r.readSegments(ctx)
		}
		return
	}
	if newest.head != nil {
		r.emit(ctx, newest)
	} else if r.decodeHead(newest) {
		return
	}
	newest.head, newest.lines = nil, newest.lines[:len(newest.lines)-1]
	if len(newest.lines) == 0 {
		newest.lines = nil
		r.active = slices.DeleteFunc(r.active, func(c *segmentCursor) bool { return c == newest })
	}
}

// decodeHead sets the cursor's head if its next line matches, and reports whether it does.
func (r *reverseScan) decodeHead(c *segmentCursor) bool {
	record := decode(c.lines[len(c.lines)-1].text)
	if record == nil {
		r.reportUnreadable(c.from, *c.part, errEdited)
	} else if r.filter.matches(fillRepository(record)) {
		c.head = record
	}
	return c.head != nil
}

func (r *reverseScan) emit(ctx context.Context, c *segmentCursor) {
	if c.Stream == changes && !r.seen.add(c.head) {
		return
	}
	r.found = append(r.found, c.head)
	if len(r.found) == r.messageRecords {
		r.messageRecords = min(2*r.messageRecords, maxRecordsPerMessage)
		r.sendNow(ctx)
	}
}

// reportProgress tells the receiver that all remaining records precede the end of the next unread segment, if a report is due.
// Reports must not depend on whether a line contains a filter's text, because the receiver may not be allowed to see that line.
func (r *reverseScan) reportProgress(ctx context.Context) {
	since := r.unread[0].To
	isProgress := since.Before(r.reported) && since.After(r.filter.since)
	if r.work >= workPerReport && isProgress && !r.isAboutToFind() {
		r.reported, r.work, r.searchedSince = since, 0, timestamppb.New(since)
		r.sendNow(ctx)
	}
}

// isAboutToFind reports whether the files that were read can probably complete the first message. A report of progress would let the
// receiver end its page just before.
func (r *reverseScan) isAboutToFind() bool {
	if r.filter.hasFreeText() || r.messageRecords != firstMessageRecords || r.work >= maxWorkPerReport {
		return false
	}
	return slices.ContainsFunc(r.active, func(c *segmentCursor) bool { return len(c.lines) >= firstMessageRecords })
}

// readSegments reads the next unread segment, together with following ones that are small or needed anyway.
func (r *reverseScan) readSegments(ctx context.Context) {
	n, work := 1, r.unread[0].work()
	for n < min(len(r.unread), maxFetches) && (r.isNeededFirst(r.unread[n]) || work+r.unread[n].work() <= prefetchWork) {
		work += r.unread[n].work()
		n++
	}
	batch, contents, errs := r.unread[:n], make([][]byte, n), make([]error, n)
	r.unread, r.work = r.unread[n:], r.work+work
	r.withoutCPU(func() {
		var fetches sync.WaitGroup
		for i, c := range batch {
			fetches.Go(func() { contents[i], errs[i] = r.readSegment(ctx, c.from, *c.part) })
		}
		fetches.Wait()
	})
	for i, c := range batch {
		if errs[i] == nil {
			errs[i] = r.collectLines(c, contents[i])
		}
		r.reportUnreadable(c.from, *c.part, errs[i])
		if len(c.lines) > 0 {
			r.active = append(r.active, c)
		}
	}
}

func (r *reverseScan) collectLines(c *segmentCursor, content []byte) error {
	err := r.scanLines(c.from, *c.part, content, func(line []byte) error {
		if !journal.Intact(line) {
			return errEdited
		}
		at := timeOf(line)
		isNewerThanSearch := c.Open && !at.Before(c.To)
		if !isNewerThanSearch && !at.Before(r.filter.since) && at.Before(r.filter.until) {
			c.lines = append(c.lines, timedLine{at, bytes.Clone(line)})
		}
		return nil
	})
	slices.SortStableFunc(c.lines, func(a, b timedLine) int { return a.at.Compare(b.at) })
	return err
}
