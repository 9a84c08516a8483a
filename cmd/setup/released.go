// Package setup builds the command "setup".
//
// Deprecated: The code is now in cmd/internal/cli and cmd/internal/setup.
// This package remains for compatibility.
package setup

import (
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/cli"
	"github.com/pontoon-registry/pontoon/cmd/internal/setup"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

// ErrExists reports that a file that setup would write already exists.
//
// Deprecated: It is now internal to the pontoon program.
var ErrExists = setup.ErrExists

// Program holds the functions that the commands call.
//
// Deprecated: Run the pontoon program instead.
type Program struct {
	// Usage returns the error for invalid arguments or flags.
	Usage func(cmd *cobra.Command, format string, args ...any) error
	// JSON reports whether the output format is JSON.
	JSON func() bool
	// ShowJSON prints a value as JSON.
	ShowJSON func(any) error
}

// Verb returns the command "setup".
//
// Deprecated: Run the pontoon program instead.
func Verb(p Program) *cobra.Command {
	return cli.Released{Frame: verb.Frame{Usage: p.Usage}, JSON: p.JSON, ShowJSON: p.ShowJSON}.Command("setup")
}
