package journal

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
)

// The kinds of a Finding.
const (
	Gap   = "gap"
	Edit  = "edit"
	Order = "order"
)

// Finding is something that is wrong with a segment.
type Finding struct{ Kind, Detail string }

// Chain verifies the segments of a stream, which it is given in order. Whether a whole segment may be missing is for
// its caller to judge.
type Chain struct {
	// end is the number that the segment before ended with, last its last line that is intact.
	end  uint64
	last link
}

// placed is an intact line, where it stands in its file, and how many damaged ones stand before it there.
type placed struct {
	link
	row, damaged int
}

// Verify answers what is wrong with the lines of the next segment.
func (c *Chain) Verify(s Segment, lines []byte) (found []Finding) {
	say := func(kind, format string, args ...any) {
		found = append(found, Finding{kind, fmt.Sprintf(format, args...)})
	}
	if s.First <= c.end {
		say(Order, "it begins with record %d, but the previous file ends with %d: the audit log was rolled back", s.First, c.end)
	}
	var intact []placed
	row, damaged := 0, 0
	for line := range bytes.Lines(lines) {
		row++
		l, ok := linkOf(line)
		switch {
		case !ok:
			damaged++
			say(Edit, "line %d does not match its hash", row)
		case l.seq < s.First || l.seq > s.Last && !s.Open:
			say(Order, "line %d is record %d, which belongs in another file", row, l.seq)
		default:
			if n := len(intact); n > 0 && l.seq <= intact[n-1].seq {
				say(Order, "line %d is record %d, but comes after record %d", row, l.seq, intact[n-1].seq)
			}
			intact = append(intact, placed{l, row, damaged})
		}
	}
	slices.SortStableFunc(intact, func(a, b placed) int { return cmp.Compare(a.seq, b.seq) })
	before := placed{link: link{seq: s.First - 1}}
	lacks := func(next placed) bool { return next.seq > before.seq+1+uint64(max(next.damaged-before.damaged, 0)) }
	for _, l := range intact {
		if lacks(l) {
			say(Gap, "%s missing before line %d", Span(before.seq+1, l.seq-1), l.row)
		}
		if c.last.seq != 0 && l.seq == c.last.seq+1 && l.prev != c.last.hash {
			say(Edit, "line %d does not continue the hash chain of record %d: one of the two was rewritten", l.row, c.last.seq)
		}
		before, c.last = l, l.link
	}
	if lacks(placed{link: link{seq: s.Last + 1}, damaged: damaged}) {
		say(Gap, "%s missing at its end", Span(before.seq+1, s.Last))
	}
	c.end = s.Last
	return found
}

// Span begins a sentence about the records with these numbers.
func Span(first, last uint64) string {
	if first == last {
		return fmt.Sprintf("record %d is", first)
	}
	return fmt.Sprintf("records %d to %d are", first, last)
}
