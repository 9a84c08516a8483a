// Package verb provides helpers for commands: printing lines and warnings, confirmation flags, parsing times, and reading
// a response stream. "Verb" is an older word for a command.
//
// # Guarantees
//
//   - Say and Warn escape control characters in their string and error arguments.
//   - Receive returns an error if a stream stays silent for three minutes.
//
// # Non-guarantees
//
//   - The package does not connect to a node, and assigns no exit codes.
package verb

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// Consent holds the flags --yes and --dry-run of a command that previews a change before it applies it.
type Consent struct{ Yes, Dry bool }

// Flags adds --yes and --dry-run to cmd.
func (c *Consent) Flags(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&c.Yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&c.Dry, "dry-run", false, "show what would change, without changing anything")
}

// Lines is an argument of Say whose newlines are kept. Use it only for text that the program composed itself.
type Lines string

// Say writes a line and ignores write errors. Strings and errors among args are escaped, so only format and Lines can start
// a new line.
func Say(w io.Writer, format string, args ...any) {
	_, _ = fmt.Fprintf(w, format+"\n", escapeArgs(args)...)
}

func escapeArgs(args []any) []any {
	out := slices.Clone(args)
	for i, arg := range out {
		switch arg := arg.(type) {
		case string:
			out[i] = untrusted(arg)
		case error:
			out[i] = untrusted(arg.Error())
		}
	}
	return out
}

// untrusted is a string that is escaped after it is formatted.
type untrusted string

func (u untrusted) Format(f fmt.State, verb rune) {
	_, _ = io.WriteString(f, units.Escape(fmt.Sprintf(fmt.FormatString(f, verb), string(u))))
}

// Warn writes each warning. Further lines of a warning are indented, so that they cannot pass for other output.
func Warn(w io.Writer, warnings []string) {
	for _, text := range warnings {
		prefix := "warning: "
		for line := range strings.SplitSeq(text, "\n") {
			Say(w, "%s%s", prefix, line)
			prefix = "  "
		}
	}
}

// WarnOfProject prints a warning if name has no slash or wildcard, because the user may have meant a whole project.
func WarnOfProject(w io.Writer, name string) {
	if name != "" && !strings.ContainsAny(name, "/*") {
		Say(w, "warning: %s matches only one repository. Use '%[1]s/**' for the project, or '**' for all repositories", name)
	}
}

// Cell joins words with commas for a table cell. It returns "-" if the result is empty.
func Cell(words ...string) string { return cmp.Or(strings.Join(words, ", "), "-") }

// streamIdleTimeout is how long a node may send nothing. A node sends a message between the steps of its work, and each
// step has a much shorter timeout.
const streamIdleTimeout = 3 * time.Minute

// Receive opens a server stream with call, and passes each message to handle. It fails if the node sends nothing for
// three minutes.
func Receive[Req, Res any](
	ctx context.Context, call func(context.Context, *Req) (*connect.ServerStreamForClient[Res], error), req *Req, handle func(*Res) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := time.AfterFunc(streamIdleTimeout, cancel)
	defer idle.Stop()
	stream, err := call(ctx, req)
	if err != nil {
		return err
	}
	for stream.Receive() && idle.Stop() { // time in handle does not count: a pager may block it
		if err := handle(stream.Msg()); err != nil {
			return err
		}
		idle.Reset(streamIdleTimeout)
	}
	if !idle.Stop() {
		return connect.NewError(connect.CodeUnavailable, fmt.Errorf("the node has sent nothing for %v", streamIdleTimeout))
	}
	return stream.Err()
}

// Count formats a number and a noun, such as "1 tag" or "2 tags".
func Count[N int | int32 | int64](n N, noun string) string { return units.Count(int64(n), noun) }
