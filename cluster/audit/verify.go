package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/journal"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	// Loss is the kind of a finding that a node has recorded itself: no sign that anybody meddled.
	Loss = "loss"
	// findingsMost bounds those of one kind in one file.
	findingsMost = 20
)

// Verify is Reading.Verify over the trails of all nodes, and all their copies.
func (t *Trail) Verify(ctx context.Context, send func(*adminv1.VerifyAuditResponse) error) error {
	return t.read(ctx, true, func(r *Reading) error { return r.Verify(ctx, send) })
}

// Verify sends what is wrong with the trails (AUDIT-6). It ends with the first error of send.
func (r *Reading) Verify(ctx context.Context, send func(*adminv1.VerifyAuditResponse) error) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	v := &verification{Reading: r, out: &adminv1.VerifyAuditResponse{}, told: map[[3]string]int{}}
	v.pacer = pacer{end: end, send: func() (err error) {
		out := v.out
		out.Missing, v.out, r.missing = r.missing, &adminv1.VerifyAuditResponse{}, nil
		r.aside(func() { err = send(out) })
		return err
	}}
	var sound []*source
	for _, s := range r.sources {
		for _, stream := range streams {
			if whole := v.stream(ctx, s, stream); whole && stream == changes && s.member {
				sound = append(sound, s)
			}
		}
		if len(s.parts) > 0 {
			v.out.Nodes++
		}
	}
	if len(sound) > 1 {
		v.compare(ctx, sound)
	}
	v.now(ctx)
	return context.Cause(ctx)
}

type verification struct {
	*Reading
	pacer
	out *adminv1.VerifyAuditResponse
	// told counts findings by kind, node and file; faults are all that are no Loss.
	told   map[[3]string]int
	faults int
}

func (v *verification) find(kind string, s *source, file, format string, args ...any) {
	if kind != Loss {
		v.faults++
	}
	key, detail := [3]string{kind, s.name, file}, fmt.Sprintf(format, args...)
	if v.told[key]++; v.told[key] > findingsMost+1 {
		return
	}
	if v.told[key] > findingsMost {
		detail = "and more"
	}
	v.out.Findings = append(v.out.Findings, &adminv1.AuditFinding{Kind: kind, Node: s.name, File: file, Detail: detail})
}

// stream says whether all of it was read, and found in order.
func (v *verification) stream(ctx context.Context, s *source, stream string) bool {
	var chain journal.Chain
	parts, floor, faults, read := s.of(stream), uint64(0), v.faults, true
	for i, p := range parts {
		if !v.goOn(ctx) {
			return false
		}
		if !p.copied && i+1 < len(parts) && parts[i+1].copied { // they are shipped in order
			v.find(journal.Gap, s, p.File(), "the copy in the backups was removed")
		}
		lines, ok := v.lines(ctx, s, p)
		if !ok {
			chain, read = journal.Chain{}, false
			continue
		}
		for _, f := range chain.Verify(p.Segment, lines) {
			v.find(f.Kind, s, p.File(), "%s", f.Detail)
		}
		floor = max(floor, v.notes(s, p, lines))
	}
	for i, p := range parts {
		// A node that is gone leaves no note of what expires.
		if p.First > floor+1 && (i > 0 || s.own != nil) && read && !v.partial {
			v.find(journal.Gap, s, p.File(), "%s missing before this file, and did not expire", journal.Span(floor+1, p.First-1))
		}
		read = read && (i == 0 || stream != changes || p.First == parts[i-1].Last+1)
		floor = max(floor, p.Last)
	}
	return read && v.faults == faults
}

// lines reads a segment, and compares it with its copy.
func (v *verification) lines(ctx context.Context, s *source, p part) (lines []byte, ok bool) {
	get := func(read func(context.Context, *source, part) ([]byte, error), what string) ([]byte, bool) {
		content, err := read(ctx, s, p)
		switch {
		case err == nil:
			if content, err = journal.Unpack(content); err != nil {
				v.find(journal.Edit, s, p.File(), "%s is damaged: %v", what, err)
			}
			return content, true
		case errors.Is(err, fs.ErrNotExist):
			if !p.copied { // else nothing is lost, and it may have made room just now
				v.find(journal.Gap, s, p.File(), "%s was removed", what)
			}
		case !errors.Is(err, errSilent):
			v.lacks("%s of node %s: %v", p.File(), s.name, err)
		}
		return nil, false
	}
	if p.own {
		lines, ok = get(v.readOwn, "the node's file")
	}
	if !p.copied {
		return lines, ok
	}
	copied, there := get(v.readCopy, "the copy in the backups")
	if !ok {
		return copied, there
	}
	if there && !bytes.Equal(lines, copied) {
		v.find(journal.Edit, s, p.File(), "the node's file and the copy in the backups differ")
	}
	return lines, true
}

// notes tells of recorded losses, and answers up to which line the stream was removed in order.
func (v *verification) notes(s *source, p part, lines []byte) (floor uint64) {
	renamed := false
	for line := range bytes.Lines(lines) {
		v.out.Lines++
		renamed = renamed || !p.Covers(timeOf(line)) && journal.Intact(line)
		r := aboutTheTrail(p.Stream, line)
		if r == nil {
			continue
		}
		if r.GetAction() != actionStop {
			floor = max(floor, floorOf(r))
		}
		if loss := v.lossOf(r); loss != "" {
			v.find(Loss, s, p.Stream, "%s", loss)
		}
	}
	if renamed {
		v.find(journal.Edit, s, p.File(), "the times in its name do not match its records, so searches skip it")
	}
	return floor
}

// compare finds who has computed the hashes of their changes anew: the others have the same ones.
func (v *verification) compare(ctx context.Context, members []*source) {
	all, _ := newFilter(nil) // nothing is wrong with none
	s := &scan{Reading: v.Reading, pacer: v.pacer, filter: all}
	var lists []iter.Seq[*Record]
	for _, m := range members {
		lists = append(lists, s.records(ctx, m, changes))
	}
	// For each member: its last change, and the first since then that only others had.
	last, passed := make([]*Record, len(members)), make([]*Record, len(members))
	var now *Record
	for i, r := range merge(lists, byPlace) {
		if isNote(r) {
			if r.GetAction() == actionGap {
				last[i], passed[i] = nil, nil
			}
			continue
		}
		if now != nil && byPlace(now, r) != 0 {
			for other := range members {
				if last[other] != nil && passed[other] == nil && byPlace(last[other], now) != 0 {
					passed[other] = now
				}
			}
		}
		if p := passed[i]; p != nil && members[i].own != nil && !v.partial {
			v.find(journal.Gap, members[i], changes, "it lacks the %s of revision %d, which another node has", p.GetAction(), p.GetRevision())
		}
		differs := func(o *Record) bool { return o != nil && byPlace(o, r) == 0 && !proto.Equal(o, r) }
		if other := slices.IndexFunc(last, differs); other >= 0 {
			v.find(journal.Edit, members[i], changes, "its %s of revision %d differs from that of node %s", r.GetAction(), r.GetRevision(), members[other].name)
		}
		now, last[i], passed[i] = r, r, nil
	}
}
