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

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	// Loss is the kind of finding for a loss that a node recorded itself. It is not a sign of tampering.
	Loss = "loss"
	// maxFindingsPerFile limits the findings of one kind in one file.
	maxFindingsPerFile = 20
)

// Verify runs Reading.Verify on the audit logs of all nodes and on all their copies.
func (t *Trail) Verify(ctx context.Context, send func(*adminv1.VerifyAuditResponse) error) error {
	return t.withReading(ctx, readOptions{verify: true}, func(r *Reading) error { return r.Verify(ctx, send) })
}

// Verify checks the audit logs for gaps and edits (AUDIT-6), and sends its findings. It stops at the first error from
// send.
func (r *Reading) Verify(ctx context.Context, send func(*adminv1.VerifyAuditResponse) error) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	v := &verification{Reading: r, out: &adminv1.VerifyAuditResponse{}, reported: map[[3]string]int{}}
	v.batchSender = batchSender{cancel: end, send: func() (err error) {
		out := v.out
		out.Missing, v.out, r.missing = r.missing, &adminv1.VerifyAuditResponse{}, nil
		r.withoutCPU(func() { err = send(out) })
		return err
	}}
	var intact []*source
	for _, s := range r.sources {
		for _, stream := range streams {
			if whole := v.verifyStream(ctx, s, stream); whole && stream == changes && s.member {
				intact = append(intact, s)
			}
		}
		if len(s.parts) > 0 {
			v.out.Nodes++
		}
	}
	if len(intact) > 1 {
		v.compareMembers(ctx, intact)
	}
	v.sendNow(ctx)
	return context.Cause(ctx)
}

type verification struct {
	*Reading
	batchSender
	out *adminv1.VerifyAuditResponse
	// reported counts the findings by kind, node and file. faults counts all findings except those of kind Loss.
	reported map[[3]string]int
	faults   int
}

func (v *verification) addFinding(kind string, s *source, file, format string, args ...any) {
	if kind != Loss {
		v.faults++
	}
	key, detail := [3]string{kind, s.name, file}, fmt.Sprintf(format, args...)
	v.reported[key]++
	if v.reported[key] > maxFindingsPerFile+1 {
		return
	}
	if v.reported[key] > maxFindingsPerFile {
		detail = "and more"
	}
	v.out.Findings = append(v.out.Findings, &adminv1.AuditFinding{Kind: kind, Node: s.name, File: file, Detail: detail})
}

// verifyStream reports whether the whole stream was read and found intact.
func (v *verification) verifyStream(ctx context.Context, s *source, stream string) bool {
	var chain journal.Chain
	parts, deletedThrough, faults, read := s.partsOf(stream), uint64(0), v.faults, true
	for i, p := range parts {
		if !v.keepAlive(ctx) {
			return false
		}
		if !p.copied && i+1 < len(parts) && parts[i+1].copied { // segments are shipped in order, so this one had a copy
			v.addFinding(journal.Gap, s, p.File(), "the copy in the backups was removed")
		}
		earlierFaults := v.faults
		lines, ok := v.readAndCompare(ctx, s, p)
		if !ok {
			chain, read = journal.Chain{}, false
			continue
		}
		for _, f := range chain.Verify(p.Segment, lines) {
			v.addFinding(f.Kind, s, p.File(), "%s", f.Detail)
		}
		deletedThrough = max(deletedThrough, v.checkNotes(s, p, lines))
		if v.faults == earlierFaults {
			v.checkIndex(s, p, lines)
		}
	}
	for i, p := range parts {
		// A former node writes no note when its segments expire.
		if p.First > deletedThrough+1 && (i > 0 || s.own != nil) && read && !v.partial {
			v.addFinding(journal.Gap, s, p.File(), "%s missing before this file, and did not expire",
				journal.Span(deletedThrough+1, p.First-1))
		}
		read = read && (i == 0 || stream != changes || p.First == parts[i-1].Last+1)
		deletedThrough = max(deletedThrough, p.Last)
	}
	return read && v.faults == faults
}

// readAndCompare returns the lines of a segment, and compares the node's file with its copy.
func (v *verification) readAndCompare(ctx context.Context, s *source, p part) (lines []byte, ok bool) {
	get := func(read func(context.Context, *source, part) ([]byte, error), label string) ([]byte, bool) {
		var content []byte
		var err error
		v.withoutCPU(func() { content, err = read(ctx, s, p) })
		switch {
		case err == nil:
			if content, err = journal.Unpack(content); err != nil {
				v.addFinding(journal.Edit, s, p.File(), "%s is damaged: %v", label, err)
			}
			return content, true
		case errors.Is(err, fs.ErrNotExist):
			if !p.copied { // with a copy nothing is lost; the node may just have freed space
				v.addFinding(journal.Gap, s, p.File(), "%s was removed", label)
			}
		case errors.Is(err, crypt.ErrDamaged):
			v.addFinding(journal.Edit, s, p.File(), "%s is damaged: %v", label, err)
		case !errors.Is(err, errUnresponsive):
			v.reportMissing("%s of node %s: %v", p.File(), s.name, err)
		}
		return nil, false
	}
	if p.own {
		lines, ok = get(v.readOwn, "the node's file")
	}
	if !p.copied {
		return lines, ok
	}
	copied, exists := get(v.readCopy, "the copy in the backups")
	if !ok {
		return copied, exists
	}
	if exists && !bytes.Equal(lines, copied) {
		v.addFinding(journal.Edit, s, p.File(), "the node's file and the copy in the backups differ")
	}
	return lines, true
}

// checkIndex compares a segment with the index by which this node's searches skip it.
func (v *verification) checkIndex(s *source, p part, lines []byte) {
	digest, holder := p.indexDigest, "that node"
	if !p.own {
		x, _ := v.indexes.get(s.id, p.Segment)
		digest, holder = x.digest(), "the verifying node"
	}
	if len(digest) > 0 && !bytes.Equal(digest, buildIndex(p.Segment, lines).digest()) {
		v.addFinding(journal.Edit, s, p.File(), "it does not match its index, so searches may skip it: one of the two was rewritten. "+
			"To rebuild the index, delete the folder %q beside the audit files of %s, and restart the node", indexFolder, holder)
	}
}

// checkNotes reports the losses that a segment records. It returns the line up to which notes explain the deletion of the
// stream.
func (v *verification) checkNotes(s *source, p part, lines []byte) (deletedThrough uint64) {
	renamed := false
	for line := range bytes.Lines(lines) {
		v.out.Lines++
		renamed = renamed || (!p.Covers(timeOf(line)) && journal.Intact(line))
		r := decodeNoteOrRemoval(p.Stream, line)
		if r == nil {
			continue
		}
		if !isCheckpoint(r) {
			deletedThrough = max(deletedThrough, notedPosition(r))
		}
		if loss := v.describeLoss(r); loss != "" {
			v.addFinding(Loss, s, p.Stream, "%s", loss)
		}
	}
	if renamed {
		v.addFinding(journal.Edit, s, p.File(), "the times in its name do not match its records, so searches skip it")
	}
	return deletedThrough
}

// compareMembers compares the changes streams of the members, which must be equal. This detects an edit after which the
// hash chain was recomputed.
func (v *verification) compareMembers(ctx context.Context, members []*source) {
	all, _ := newFilter(nil, nil) // an empty request is valid
	s := &scan{Reading: v.Reading, batchSender: v.batchSender, filter: all}
	var lists []iter.Seq[*Record]
	for _, m := range members {
		lists = append(lists, s.records(ctx, m, changes))
	}
	// For each member: its last change, and the first later change that only other members have.
	last, skipped := make([]*Record, len(members)), make([]*Record, len(members))
	var current *Record
	for i, r := range merge(lists, byPosition) {
		if isNote(r) {
			if r.GetAction() == actionGap {
				last[i], skipped[i] = nil, nil
			}
			continue
		}
		if current != nil && byPosition(current, r) != 0 {
			for other := range members {
				if last[other] != nil && skipped[other] == nil && byPosition(last[other], current) != 0 {
					skipped[other] = current
				}
			}
		}
		if p := skipped[i]; p != nil && members[i].own != nil && !v.partial {
			v.addFinding(journal.Gap, members[i], changes, "it lacks the %s of revision %d, which another node has",
				p.GetAction(), p.GetRevision())
		}
		differs := func(o *Record) bool { return o != nil && byPosition(o, r) == 0 && !proto.Equal(o, r) }
		if other := slices.IndexFunc(last, differs); other >= 0 {
			v.addFinding(journal.Edit, members[i], changes, "its %s of revision %d differs from that of node %s",
				r.GetAction(), r.GetRevision(), members[other].name)
		}
		current, last[i], skipped[i] = r, r, nil
	}
}
