// Package verdict builds the command "verdict".
//
// Deprecated: The code is now in cmd/internal/cli. This package remains for compatibility.
package verdict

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
	Dial func(context.Context) (adminv1connect.VerdictServiceClient, error)
	// Unmet and Pending are returned by "verdict explain" if the image is denied, or is not evaluated yet.
	Unmet, Pending error
}

// Verb returns the command "verdict".
//
// Deprecated: Run the pontoon program instead.
func Verb(p Program) *cobra.Command {
	return cli.Released{Frame: p.Frame, Dial: cli.ReleasedDial(p.Dial), Conflict: p.Unmet, Unavailable: p.Pending}.Command("verdict")
}
