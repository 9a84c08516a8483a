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

// An answer goes out in messages of at most sendMost records, and at least each sendEvery, so that no balancer takes it for dead.
const sendMost, sendEvery = 500, 2 * time.Second

// Search is Reading.Search over the trails of all nodes.
func (t *Trail) Search(ctx context.Context, q *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error) error {
	if _, err := newFilter(q); err != nil {
		return err
	}
	return t.read(ctx, false, func(r *Reading) error { return r.Search(ctx, q, send) })
}

// Search sends the records that match, oldest first, and each change once. It ends with the first error of send, and refuses a
// wrong filter as KIND_INVALID. Memory does not grow with the answer.
func (r *Reading) Search(ctx context.Context, q *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error) error {
	f, err := newFilter(q)
	if err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	var found []*Record
	s := &scan{Reading: r, filter: f}
	s.pacer = pacer{end: end, send: func() (err error) {
		r.aside(func() { err = send(&adminv1.SearchAuditResponse{Records: found, Missing: r.missing, Losses: s.losses}) })
		found, r.missing, s.losses = nil, nil, nil
		return err
	}}
	var all, copies []iter.Seq[*Record]
	for _, from := range r.sources {
		copies = append(copies, s.records(ctx, from, changes))
		all = append(all, s.records(ctx, from, requests), s.records(ctx, from, pulls))
	}
	for _, record := range merge(append(all, distinct(merge(copies, byPlace))), byTime) {
		if found = append(found, record); len(found) == sendMost {
			s.now(ctx)
		}
	}
	s.now(ctx)
	return context.Cause(ctx)
}

// pacer sends what has gathered. Its error ends the context.
type pacer struct {
	send func() error
	end  context.CancelCauseFunc
	sent time.Time
}

func (p *pacer) now(ctx context.Context) {
	if ctx.Err() != nil {
		return
	}
	if err := p.send(); err != nil {
		p.end(err)
	}
	p.sent = time.Now()
}

// goOn sends if it is time, and says whether anybody still listens.
func (p *pacer) goOn(ctx context.Context) bool {
	if time.Since(p.sent) >= sendEvery {
		p.now(ctx)
	}
	return ctx.Err() == nil
}

// scan is one search under way.
type scan struct {
	*Reading
	pacer
	filter *filter
	losses []string
}

// records yields the matches in one stream of one node.
func (s *scan) records(ctx context.Context, from *source, stream string) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		parts := from.of(stream)
		for i, p := range parts {
			if i > 0 && p.First > parts[i-1].Last+1 && s.filter.reads(journal.Segment{Stream: stream, From: parts[i-1].To, To: p.From}) {
				s.losses = append(s.losses, "node "+from.name+": "+journal.Span(parts[i-1].Last+1, p.First-1)+" missing before "+p.File())
			}
			if !s.filter.reads(p.Segment) {
				continue
			}
			if !s.goOn(ctx) {
				return
			}
			content, err := s.content(ctx, from, p)
			if err == nil {
				err = s.match(from, p, content, yield)
			}
			if errors.Is(err, errEnough) {
				return
			}
			if err != nil && !errors.Is(err, errSilent) {
				s.lacks("some of %s of node %s: %v", p.File(), from.name, err)
			}
		}
	}
}

// content prefers the node's own file.
func (s *scan) content(ctx context.Context, from *source, p part) ([]byte, error) {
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
	errEnough = errors.New("no more records are wanted")
	errEdited = errors.New("some lines are missing, or were edited and are omitted: run `pontoon audit verify`")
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
		if r := aboutTheTrail(p.Stream, lines.Bytes()); r != nil && !r.GetTimestamp().AsTime().Before(s.filter.since) {
			if loss := s.lossOf(r); loss != "" {
				s.losses = append(s.losses, "node "+from.name+": "+loss)
			}
		}
		if !s.filter.mayMatch(lines.Bytes()) {
			continue
		}
		if r := decode(lines.Bytes()); r == nil || !journal.Intact(lines.Bytes()) {
			err = errEdited
		} else if s.filter.matches(fillRepository(r)) && !yield(r) {
			return errEnough
		}
	}
	if next <= p.Last {
		err = errEdited
	}
	return errors.Join(lines.Err(), err)
}

func byPlace(a, b *Record) int { return placeOf(a).Compare(placeOf(b)) }
func byTime(a, b *Record) int  { return a.GetTimestamp().AsTime().Compare(b.GetTimestamp().AsTime()) }

// merge yields the records of sorted lists in their common order, each with the number of its list.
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

// distinct leaves out what another node had at the same place. Where they differ, as after a recovery, each version stays.
func distinct(copies iter.Seq2[int, *Record]) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		var seen []*Record
		for _, r := range copies {
			if len(seen) > 0 && byPlace(seen[0], r) != 0 {
				seen = seen[:0]
			}
			if slices.ContainsFunc(seen, func(other *Record) bool { return proto.Equal(r, other) }) {
				continue
			}
			if seen = append(seen, r); !yield(r) {
				return
			}
		}
	}
}
