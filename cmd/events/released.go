// Package events builds the command "events".
//
// Deprecated: The code is now in cmd/internal/cli. This package remains for compatibility.
package events

import (
	"context"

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
	verb.Frame
	// Dial connects to the node.
	Dial func(context.Context) (adminv1connect.FeedServiceClient, error)
	// JSON reports whether the output format is JSON.
	JSON func() bool
	// Line prints one message as a line of JSON.
	Line func(proto.Message) error
}

// Verb returns the command "events".
//
// Deprecated: Run the pontoon program instead.
func Verb(p Program) *cobra.Command {
	return cli.Released{Frame: p.Frame, Dial: cli.ReleasedDial(p.Dial), JSON: p.JSON, Line: p.Line}.Command("events")
}
