// Package doctor builds the command "doctor" and the service that runs its checks on a node.
//
// Deprecated: The code is now in cmd/internal/cli and cmd/internal/doctor.
// This package remains for compatibility.
package doctor

import (
	"context"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/cli"
	"github.com/pontoon-registry/pontoon/cmd/internal/doctor"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Config configures a Node.
//
// Deprecated: It is now internal to the pontoon program.
type Config = doctor.Config

// Node runs the checks on a node.
//
// Deprecated: It is now internal to the pontoon program.
type Node = doctor.Node

// NewNode returns a Node.
//
// Deprecated: It is now internal to the pontoon program.
func NewNode(c Config) *Node { return doctor.NewNode(c) }

// Program holds the functions that the commands call.
//
// Deprecated: Run the pontoon program instead.
type Program struct {
	// Dial connects to the node.
	Dial func(context.Context) (adminv1connect.DoctorServiceClient, adminv1connect.StatusServiceClient, error)
	// Remote reports whether the node is on another machine.
	Remote func() bool
	// Load reads the configuration of the node, and Host describes this machine.
	Load func() (*config.Loaded, error)
	Host config.Host
	// Args validates the arguments.
	Args cobra.PositionalArgs
	// Show prints m as JSON, or calls text to print it.
	Show func(m proto.Message, text func(io.Writer)) error
	// Columns writes a table under a tab-separated header.
	Columns func(w io.Writer, head string, rows [][]string)
	// Problems and Warnings are returned if the checks find problems, or only warnings.
	Problems, Warnings error
}

// Verb returns the command "doctor".
//
// Deprecated: Run the pontoon program instead.
func Verb(p Program) *cobra.Command {
	r := cli.Released{Frame: verb.Frame{Show: p.Show, Columns: p.Columns}, Failure: p.Problems, Warnings: p.Warnings}
	cmd := r.Doctor(func(ctx context.Context) (*adminv1.ExamineResponse, error) {
		return doctor.Diagnosis{Connect: p.Dial, Remote: p.Remote != nil && p.Remote(), Load: p.Load, Host: p.Host}.Run(ctx)
	})
	cmd.Args = p.Args
	return cmd
}
