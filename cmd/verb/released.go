package verb

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Frame holds the functions that a program passes to the deprecated command packages, such as cmd/access.
//
// Deprecated: Run the pontoon program, or call the admin API with the clients in adminv1connect.
type Frame struct {
	// CallTime is the timeout of a call to the node.
	CallTime time.Duration
	// Pages calls next until it returns an empty token. It is optional: the commands read all pages themselves.
	Pages func(ctx context.Context, next func(ctx context.Context, token string) (string, error)) error
	// Show prints m as JSON, or calls text to print it.
	Show func(m proto.Message, text func(io.Writer)) error
	// Columns writes a table under a tab-separated header.
	Columns func(w io.Writer, head string, rows [][]string)
	// When formats a time.
	When func(*timestamppb.Timestamp) string
	// Confirm prints a preview and returns an error unless the user agrees.
	Confirm func(cmd *cobra.Command, preview string) error
	// Group returns a command that only has subcommands. It is optional: the commands come in their own groups.
	Group func(use, short string, children ...*cobra.Command) *cobra.Command
	// Exactly requires n arguments. It is optional: the commands count their arguments themselves, and report errors with Usage.
	Exactly func(n int) cobra.PositionalArgs
	// Usage returns the error for invalid arguments or flags.
	Usage func(cmd *cobra.Command, format string, args ...any) error
}

// Filled returns a PreRunE function that rejects an empty value in the named flags.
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
