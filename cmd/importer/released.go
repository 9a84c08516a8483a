// Package importer builds the commands "import registry" and "import layout".
//
// Deprecated: The code is now in cmd/internal/cli and cmd/internal/importer.
// This package remains for compatibility.
package importer

import (
	"context"
	"net"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/cli"
	"github.com/pontoon-registry/pontoon/cmd/internal/importer"
	"github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

// Agent is the User-Agent of an import.
//
// Deprecated: It is now internal to the pontoon program.
const Agent = importer.Agent

// Program holds the functions that the commands call.
//
// Deprecated: Run the pontoon program instead.
type Program struct {
	verb.Frame
	// JSON reports whether the output format is JSON.
	JSON func() bool
	// ShowJSON prints a value as JSON.
	ShowJSON func(any) error
	// Progress starts a progress line. show replaces the line and end clears it.
	Progress func() (show func(string), end func())
	// Registry returns the target registry. If that has no address, Socket finds the admin socket of a node.
	Registry func() remote.Config
	Socket   func(context.Context) (dial func(context.Context) (net.Conn, error), err error)
}

// Verbs returns the commands "import registry" and "import layout".
//
// Deprecated: Run the pontoon program instead.
func Verbs(p Program) []*cobra.Command {
	return cli.Released{
		Frame: p.Frame, JSON: p.JSON, ShowJSON: p.ShowJSON, Progress: p.Progress, Registry: p.Registry, Socket: p.Socket,
	}.Commands("import registry", "import layout")
}
