// Package verb has what the packages of the command line share: how a verb asks, shows, reads a time and follows a stream.
//
// It promises that a stream which falls silent ends with an error. It knows no service, and no exit code.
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

// Consent is the flags of a verb that shows a change before it makes it.
type Consent struct{ Yes, Dry bool }

// Flags gives them to a verb.
func (c *Consent) Flags(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&c.Yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&c.Dry, "dry-run", false, "show what would change, without changing anything")
}

// Lines is an argument of Say that the program has composed of several lines.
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

// WarnOfProject tells who may have meant a project that a bare name is not one.
func WarnOfProject(w io.Writer, name string) {
	if name != "" && !strings.ContainsAny(name, "/*") {
		Say(w, "warning: %s matches only one repository. Use '%[1]s/**' for the project, or '**' for all repositories", name)
	}
}

// Cell is a list as a column has it.
func Cell(words ...string) string { return cmp.Or(strings.Join(words, ", "), "-") }

// silence is how long a node may send nothing. It sends between its steps, and gives up on one well before.
const silence = 3 * time.Minute

// Receive makes a call that answers with a stream, and hands each message to take.
func Receive[Req, Res any](ctx context.Context, call func(context.Context, *Req) (*connect.ServerStreamForClient[Res], error), req *Req, take func(*Res) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	patience := time.AfterFunc(silence, cancel)
	defer patience.Stop()
	stream, err := call(ctx, req)
	if err != nil {
		return err
	}
	for stream.Receive() && patience.Stop() { // a pager may take its time
		if err := take(stream.Msg()); err != nil {
			return err
		}
		patience.Reset(silence)
	}
	if !patience.Stop() {
		return connect.NewError(connect.CodeUnavailable, fmt.Errorf("the node has sent nothing for %v", silence))
	}
	return stream.Err()
}

// Count is a number with its noun.
func Count[N int | int32 | int64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
