// Package words formats the status of a cluster as text for the command line and the web console.
//
// # Guarantees
//
//   - Both interfaces describe the same admin API response in the same words.
//   - The functions depend only on their arguments. They do not contact a node or read the clock.
//
// # Non-guarantees
//
//   - Nothing is escaped. The text contains untrusted names, so the caller must escape it for its output.
package words

import (
	"fmt"
	"io"

	"google.golang.org/protobuf/types/known/timestamppb"
)

// When formats a timestamp for use in a sentence. The timestamp may be nil.
type When func(*timestamppb.Timestamp) string

// Line is one line of a status report. Name is its topic, such as "quorum" or "problem".
type Line struct{ Name, Text string }

// Lines is a status report. Several lines may have the same name.
type Lines []Line

func (l *Lines) add(name, format string, args ...any) {
	*l = append(*l, Line{name, fmt.Sprintf(format, args...)})
}

// Write prints the lines for a terminal, with the names padded to width characters.
func (l Lines) Write(w io.Writer, width int) {
	for _, line := range l {
		_, _ = fmt.Fprintf(w, "%-*s %s\n", width, line.Name, line.Text)
	}
}
