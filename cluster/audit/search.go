package audit

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/journal"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Results are sent in messages of at most maxRecordsPerMessage records, and at least every sendInterval, so that load
// balancers do not close the connection as idle.
const maxRecordsPerMessage, sendInterval = 500, 2 * time.Second

// resultDelay is the time after which a message is sent before another file is read. The message may be empty, so that its time
// does not depend on records that the caller may not see.
const resultDelay = 100 * time.Millisecond

// Search runs Reading.Search on the audit logs of all nodes.
func (t *Trail) Search(ctx context.Context, q *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error) error {
	if _, err := newFilter(q, t.cfg.AdminActions); err != nil {
		return err
	}
	o := readOptions{terms: termsOf(q), since: q.GetSince()}
	if q.GetNewestFirst() {
		o.listingAge = listingAge
		t.lastSearch.Store(time.Now().Unix())
	}
	return t.withReading(ctx, o, func(r *Reading) error { return r.Search(ctx, q, send) })
}

// Search sends the matching records, oldest first unless the request has newest_first, and each change only once. It stops at the
// first error from send, and rejects an invalid filter with KIND_INVALID. Its memory use does not grow with the result. It ignores
// page_size and page_token, which the caller applies after its permission checks.
func (r *Reading) Search(ctx context.Context, q *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error) error {
	f, err := newFilter(q, r.AdminActions)
	if err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	s := &scan{Reading: r, filter: f}
	s.batchSender = batchSender{cancel: end, send: func() (err error) {
		out := &adminv1.SearchAuditResponse{Records: s.found, Missing: r.missing, Losses: s.losses, SearchedSince: s.searchedSince}
		s.found, r.missing, s.losses, s.searchedSince = nil, nil, nil, nil
		r.withoutCPU(func() { err = send(out) })
		return err
	}}
	if q.GetNewestFirst() {
		s.newestFirst(ctx)
	} else {
		s.oldestFirst(ctx)
	}
	s.sendNow(ctx)
	return context.Cause(ctx)
}

func (s *scan) oldestFirst(ctx context.Context) {
	var all, copies []iter.Seq[*Record]
	for _, from := range s.sources {
		copies = append(copies, s.records(ctx, from, changes))
		all = append(all, s.records(ctx, from, requests), s.records(ctx, from, pulls))
	}
	for _, record := range merge(append(all, distinct(merge(copies, byPosition))), byTime) {
		s.found = append(s.found, record)
		if len(s.found) == maxRecordsPerMessage {
			s.sendNow(ctx)
		}
	}
}

// batchSender sends the results that have accumulated. A send error cancels the context.
type batchSender struct {
	send   func() error
	cancel context.CancelCauseFunc
	sent   time.Time
}

func (b *batchSender) sendNow(ctx context.Context) {
	if ctx.Err() != nil {
		return
	}
	if err := b.send(); err != nil {
		b.cancel(err)
	}
	b.sent = time.Now()
}

// keepAlive sends a message if one is due, and reports whether the call is still active.
func (b *batchSender) keepAlive(ctx context.Context) bool {
	if time.Since(b.sent) >= sendInterval {
		b.sendNow(ctx)
	}
	return ctx.Err() == nil
}

// scan is the state of one search.
type scan struct {
	*Reading
	batchSender
	filter *filter
	// The fields of the next message.
	found         []*Record
	losses        []string
	searchedSince *timestamppb.Timestamp
}

// records yields the matching records in one stream of one node.
func (s *scan) records(ctx context.Context, from *source, stream string) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		for _, p := range s.partsToRead(from, stream) {
			if time.Since(s.sent) >= resultDelay {
				s.sendNow(ctx)
			}
			if !s.keepAlive(ctx) {
				return
			}
			var content []byte
			var err error
			s.withoutCPU(func() { content, err = s.readSegment(ctx, from, p) })
			if err == nil {
				err = s.scanLines(from, p, content, func(line []byte) error { return s.match(line, yield) })
			}
			if errors.Is(err, errStopped) {
				return
			}
			s.reportUnreadable(from, p, err)
		}
	}
}

// reportUnreadable reports the error of reading a segment, if there is one and it has not been reported.
func (s *scan) reportUnreadable(from *source, p part, err error) {
	if err != nil && !errors.Is(err, errUnresponsive) {
		s.reportMissing("some of %s of node %s: %v", p.File(), from.name, err)
		s.unreadable = true
	}
}

// partsToRead returns the segments of a stream that may have matching records or notes on losses. It reports missing segments.
func (s *scan) partsToRead(from *source, stream string) (selected []part) {
	parts := from.partsOf(stream)
	later := s.partsWithLaterNotes(parts)
	var previous part // the one that ends last: copies can lie within joined segments
	for i, p := range parts {
		if i > 0 && p.First > previous.Last+1 && s.filter.mayMatchSegment(journal.Segment{Stream: stream, From: previous.To, To: p.From}) {
			s.losses = append(s.losses, "node "+from.name+": "+journal.Span(previous.Last+1, p.First-1)+" missing before "+p.File())
		}
		if p.Last >= previous.Last {
			previous = p
		}
		if !p.own {
			x, _ := s.indexes.get(from.id, p.Segment)
			p.excluded = x.excludes(s.filter.terms)
		}
		if !p.excluded && (s.filter.mayMatchSegment(p.Segment) || slices.Contains(later, i)) {
			selected = append(selected, p)
		}
	}
	return selected
}

// partsWithLaterNotes returns the positions of the first segments after the time range. A gap that includes the end of the range is
// noted there. If the node's data directory was reverted, the node's own segments are not the first.
func (s *scan) partsWithLaterNotes(parts []part) (positions []int) {
	const limit = 3
	for i, p := range parts {
		isLater := p.Stream == requests && !p.From.Before(s.filter.until)
		if isLater && !s.onlyPulls && len(positions) < limit && (p.own || len(positions) == 0) {
			positions = append(positions, i)
		}
	}
	return positions
}

// mayAffect reports whether the loss that a record in segment p describes may include records that the search selects.
func (s *scan) mayAffect(from *source, p part, r *Record) bool {
	since, hasRange := gapStart(r)
	switch {
	case r.GetTimestamp().AsTime().Before(s.filter.since):
		return false
	case s.onlyPulls:
		return s.affectsPulls(from, p, r)
	case hasRange:
		return since.Before(s.filter.until)
	}
	return p.From.Before(s.filter.until)
}

// readSegment reads a segment from its node if possible, and otherwise from the archive.
func (s *scan) readSegment(ctx context.Context, from *source, p part) ([]byte, error) {
	if !p.own {
		return s.readCopy(ctx, from, p)
	}
	content, err := s.readOwn(ctx, from, p)
	if err != nil && !p.Open && from.copies != "" {
		if content, err := s.readCopy(ctx, from, p); err == nil {
			return content, nil
		}
	}
	return content, err
}

var (
	errStopped = errors.New("no more records are wanted")
	errEdited  = errors.New("some lines are missing, or were edited and are omitted: run `pontoon audit verify`")
)

// match yields the record of a line if it matches.
func (s *scan) match(line []byte, yield func(*Record) bool) error {
	r := decode(line)
	if r == nil || !journal.Intact(line) {
		return errEdited
	}
	if s.filter.matches(fillRepository(r)) && !yield(r) {
		return errStopped
	}
	return nil
}

// scanLines reports the losses that a segment records, and calls visit for the lines that may match. Only errStopped ends it early.
// It also indexes a segment that only the archive has, for later searches.
func (s *scan) scanLines(from *source, p part, content []byte, visit func(line []byte) error) error {
	_, indexed := s.indexes.get(from.id, p.Segment)
	if !indexed && !p.own && len(s.filter.terms) > 0 {
		s.indexes.add(from.id, p.Segment, content)
	}
	text, err := journal.NewReader(content)
	if err != nil {
		return err
	}
	lines := bufio.NewScanner(text)
	lines.Buffer(nil, 2*bufio.MaxScanTokenSize)
	next := p.First
	for ; lines.Scan(); next++ {
		if r := decodeNoteOrRemoval(p.Stream, lines.Bytes()); r != nil && s.mayAffect(from, p, r) {
			if loss := s.describeLoss(r); loss != "" {
				s.losses = append(s.losses, "node "+from.name+": "+loss)
			}
		}
		if !s.filter.mayMatch(lines.Bytes()) || (s.onlyPulls && s.isBeforeRange(lines.Bytes())) {
			continue
		}
		err = cmp.Or(visit(lines.Bytes()), err)
		if errors.Is(err, errStopped) {
			return err
		}
	}
	if next <= p.Last {
		err = errEdited
	}
	return errors.Join(lines.Err(), err)
}

func byPosition(a, b *Record) int { return positionOf(a).Compare(positionOf(b)) }
func byTime(a, b *Record) int     { return a.GetTimestamp().AsTime().Compare(b.GetTimestamp().AsTime()) }

// merge merges sorted sequences. It yields each record with the index of its sequence.
func merge(lists []iter.Seq[*Record], order func(a, b *Record) int) iter.Seq2[int, *Record] {
	return func(yield func(int, *Record) bool) {
		heads, next := make([]*Record, len(lists)), make([]func() (*Record, bool), len(lists))
		for i, list := range lists {
			var stop func()
			next[i], stop = iter.Pull(list)
			defer stop()
			heads[i], _ = next[i]()
		}
		for {
			least := -1
			for i, head := range heads {
				if head != nil && (least < 0 || order(head, heads[least]) < 0) {
					least = i
				}
			}
			if least < 0 || !yield(least, heads[least]) {
				return
			}
			heads[least], _ = next[least]()
		}
	}
}

// distinct drops a record if another node had an equal one at the same position. If the nodes differ, as after a
// recovery, every version is kept.
func distinct(copies iter.Seq2[int, *Record]) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		var seen changeCopies
		for _, r := range copies {
			if seen.add(r) && !yield(r) {
				return
			}
		}
	}
}

// changeCopies holds the versions of the change at the current position.
type changeCopies []*Record

// add reports whether a record is a new version, or has another position.
func (c *changeCopies) add(r *Record) bool {
	if len(*c) > 0 && byPosition((*c)[0], r) != 0 {
		*c = (*c)[:0]
	}
	if slices.ContainsFunc(*c, func(other *Record) bool { return proto.Equal(r, other) }) {
		return false
	}
	*c = append(*c, proto.CloneOf(r)) // the receiver of r may redact it
	return true
}
