package journal

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
)

// The kinds of findings: missing lines, modified lines, and lines out of order.
const (
	Gap   = "gap"
	Edit  = "edit"
	Order = "order"
)

// Finding is an integrity problem in a segment.
type Finding struct{ Kind, Detail string }

// Chain verifies the hash chain of a stream's segments, which must be passed to Verify in order. The caller decides
// whether a missing segment is a problem.
type Chain struct {
	// end is the last sequence number of the previous segment, and last is the last intact line.
	end  uint64
	last link
}

// intactLine is an intact line, its line number in the file, and the number of damaged lines before it.
type intactLine struct {
	link
	lineNumber, damaged int
}

// Verify returns the problems in the lines of the next segment.
func (c *Chain) Verify(s Segment, lines []byte) (found []Finding) {
	report := func(kind, format string, args ...any) {
		found = append(found, Finding{kind, fmt.Sprintf(format, args...)})
	}
	if s.First <= c.end {
		report(Order, "it begins with record %d, but the previous file ends with %d: the audit log was rolled back", s.First, c.end)
	}
	var intact []intactLine
	lineNumber, damaged := 0, 0
	for line := range bytes.Lines(lines) {
		lineNumber++
		l, ok := linkOf(line)
		switch {
		case !ok:
			damaged++
			report(Edit, "line %d does not match its hash", lineNumber)
		case l.seq < s.First || (l.seq > s.Last && !s.Open):
			report(Order, "line %d is record %d, which belongs in another file", lineNumber, l.seq)
		default:
			if n := len(intact); n > 0 && l.seq <= intact[n-1].seq {
				report(Order, "line %d is record %d, but comes after record %d", lineNumber, l.seq, intact[n-1].seq)
			}
			intact = append(intact, intactLine{l, lineNumber, damaged})
		}
	}
	slices.SortStableFunc(intact, func(a, b intactLine) int { return cmp.Compare(a.seq, b.seq) })
	previous := intactLine{link: link{seq: s.First - 1}}
	hasGapBefore := func(next intactLine) bool {
		return next.seq > previous.seq+1+uint64(max(next.damaged-previous.damaged, 0))
	}
	for _, l := range intact {
		if hasGapBefore(l) {
			report(Gap, "%s missing before line %d", Span(previous.seq+1, l.seq-1), l.lineNumber)
		}
		if c.last.seq != 0 && l.seq == c.last.seq+1 && l.prev != c.last.hash {
			report(Edit, "line %d does not continue the hash chain of record %d: one of the two was rewritten", l.lineNumber, c.last.seq)
		}
		previous, c.last = l, l.link
	}
	if hasGapBefore(intactLine{link: link{seq: s.Last + 1}, damaged: damaged}) {
		report(Gap, "%s missing at its end", Span(previous.seq+1, s.Last))
	}
	c.end = s.Last
	return found
}

// Span returns the start of a sentence about a range of records, such as "records 3 to 5 are".
func Span(first, last uint64) string {
	if first == last {
		return fmt.Sprintf("record %d is", first)
	}
	return fmt.Sprintf("records %d to %d are", first, last)
}
