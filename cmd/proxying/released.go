// Package proxying builds the command "proxy".
//
// Deprecated: The code is now in cmd/internal/cli. This package remains for compatibility.
package proxying

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/cli"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Program holds the functions that the commands call.
//
// Deprecated: Run the pontoon program instead.
type Program struct {
	verb.Frame
	// Dial connects to the node.
	Dial func(context.Context) (adminv1connect.ProxyServiceClient, error)
}

// Verb returns the command "proxy".
//
// Deprecated: Run the pontoon program instead.
func Verb(p Program) *cobra.Command {
	return cli.Released{Frame: p.Frame, Dial: cli.ReleasedDial(p.Dial)}.Command("proxy")
}
