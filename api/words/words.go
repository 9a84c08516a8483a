// Package words says how a cluster is, in the sentences that the command line and the console share.
//
// It promises that both say the same of the same answer. It asks no node, has no clock and escapes nothing: names in its
// sentences are foreign text.
package words

import (
	"fmt"
	"io"

	"google.golang.org/protobuf/types/known/timestamppb"
)

// When writes a time within a sentence. The time may be nil.
type When func(*timestamppb.Timestamp) string

// Line is a sentence under the word for what it is about, such as quorum or problem.
type Line struct{ Name, Text string }

// Lines may have a name several times.
type Lines []Line

func (l *Lines) add(name, format string, args ...any) {
	*l = append(*l, Line{name, fmt.Sprintf(format, args...)})
}

// Write writes them for a terminal, with the names in a column of that many characters.
func (l Lines) Write(w io.Writer, width int) {
	for _, line := range l {
		_, _ = fmt.Fprintf(w, "%-*s %s\n", width, line.Name, line.Text)
	}
}
