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
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// Frame is what the program does for all of its verbs. All fields are required.
type Frame struct {
	// CallTime bounds a call to the node.
	CallTime time.Duration
	// Pages calls next until it answers no further token.
	Pages func(ctx context.Context, next func(ctx context.Context, token string) (string, error)) error
	// Show writes an answer as JSON, or as text does; Columns and When write tables and times of such a text.
	Show    func(m proto.Message, text func(io.Writer)) error
	Columns func(w io.Writer, head string, rows [][]string)
	When    func(*timestamppb.Timestamp) string
	// Confirm shows a preview and asks for a yes.
	Confirm func(cmd *cobra.Command, preview string) error
	// Group makes a verb that only holds others, Exactly counts arguments, and Usage makes the error of a verb used wrongly.
	Group   func(use, short string, children ...*cobra.Command) *cobra.Command
	Exactly func(n int) cobra.PositionalArgs
	Usage   func(cmd *cobra.Command, format string, args ...any) error
}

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

// Filled refuses flags that are given empty, as by a variable that is not set: left out, each of them means "no limit".
func (p Frame) Filled(names ...string) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		for _, name := range names {
			if f := cmd.Flag(name); f.Changed && strings.Trim(f.Value.String(), "[]") == "" {
				return p.Usage(cmd, "--%s is empty: give it a value, or leave it out", name)
			}
		}
		return nil
	}
}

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
