package audit

import (
	"bufio"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/journal"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Results are sent in messages of at most maxRecordsPerMessage records, and at least every sendInterval, so that load
// balancers do not close the connection as idle.
const maxRecordsPerMessage, sendInterval = 500, 2 * time.Second

// Search runs Reading.Search on the audit logs of all nodes.
func (t *Trail) Search(ctx context.Context, q *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error) error {
	if _, err := newFilter(q, t.cfg.AdminActions); err != nil {
		return err
	}
	return t.withReading(ctx, false, func(r *Reading) error { return r.Search(ctx, q, send) })
}

// Search sends the matching records, oldest first, and each change only once. It stops at the first error from send, and
// rejects an invalid filter with KIND_INVALID. Its memory use does not grow with the result.
func (r *Reading) Search(ctx context.Context, q *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error) error {
	f, err := newFilter(q, r.AdminActions)
	if err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	var found []*Record
	s := &scan{Reading: r, filter: f}
	s.batchSender = batchSender{cancel: end, send: func() (err error) {
		r.withoutCPU(func() { err = send(&adminv1.SearchAuditResponse{Records: found, Missing: r.missing, Losses: s.losses}) })
		found, r.missing, s.losses = nil, nil, nil
		return err
	}}
	var all, copies []iter.Seq[*Record]
	for _, from := range r.sources {
		copies = append(copies, s.records(ctx, from, changes))
		all = append(all, s.records(ctx, from, requests), s.records(ctx, from, pulls))
	}
	for _, record := range merge(append(all, distinct(merge(copies, byPosition))), byTime) {
		found = append(found, record)
		if len(found) == maxRecordsPerMessage {
			s.sendNow(ctx)
		}
	}
	s.sendNow(ctx)
	return context.Cause(ctx)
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
	losses []string
}

// records yields the matching records in one stream of one node.
func (s *scan) records(ctx context.Context, from *source, stream string) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		parts := from.partsOf(stream)
		later := s.partsWithLaterNotes(parts)
		for i, p := range parts {
			if i > 0 && p.First > parts[i-1].Last+1 &&
				s.filter.mayMatchSegment(journal.Segment{Stream: stream, From: parts[i-1].To, To: p.From}) {
				s.losses = append(s.losses, "node "+from.name+": "+journal.Span(parts[i-1].Last+1, p.First-1)+" missing before "+p.File())
			}
			if !s.filter.mayMatchSegment(p.Segment) && !slices.Contains(later, i) {
				continue
			}
			if !s.keepAlive(ctx) {
				return
			}
			content, err := s.readSegment(ctx, from, p)
			if err == nil {
				err = s.match(from, p, content, yield)
			}
			if errors.Is(err, errStopped) {
				return
			}
			if err != nil && !errors.Is(err, errUnresponsive) {
				s.reportMissing("some of %s of node %s: %v", p.File(), from.name, err)
			}
		}
	}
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

func (s *scan) match(from *source, p part, content []byte, yield func(*Record) bool) error {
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
		if r := decode(lines.Bytes()); r == nil || !journal.Intact(lines.Bytes()) {
			err = errEdited
		} else if s.filter.matches(fillRepository(r)) && !yield(r) {
			return errStopped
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
		var seen []*Record
		for _, r := range copies {
			if len(seen) > 0 && byPosition(seen[0], r) != 0 {
				seen = seen[:0]
			}
			if slices.ContainsFunc(seen, func(other *Record) bool { return proto.Equal(r, other) }) {
				continue
			}
			seen = append(seen, r)
			if !yield(r) {
				return
			}
		}
	}
}
