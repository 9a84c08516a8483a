// Package audit builds the command "audit".
//
// Deprecated: The code is now in cmd/internal/cli. This package remains for compatibility.
package audit

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/internal/cli"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Program holds the functions that the commands call.
//
// Deprecated: Run the pontoon program instead.
type Program struct {
	// Dial connects to the node.
	Dial func(context.Context) (adminv1connect.AuditServiceClient, error)
	// CallTime is the timeout of a call that does not read the log.
	CallTime time.Duration
	// JSON reports whether the output format is JSON.
	JSON func() bool
	// Show prints m as JSON, or calls text to print it.
	Show func(m proto.Message, text func(io.Writer)) error
	// Usage returns the error for invalid arguments or flags.
	Usage func(cmd *cobra.Command, format string, args ...any) error
}

// Verb returns the command "audit".
//
// Deprecated: Run the pontoon program instead.
func Verb(p Program) *cobra.Command {
	return cli.Released{
		Frame: verb.Frame{CallTime: p.CallTime, Show: p.Show, Usage: p.Usage}, Dial: cli.ReleasedDial(p.Dial), JSON: p.JSON,
	}.Command("audit")
}
