// Package remotes builds the commands "remote" and "cluster resume".
//
// Deprecated: The code is now in cmd/internal/cli. This package remains for compatibility.
package remotes

import (
	"context"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/cli"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Client holds the clients of the services that the commands call.
//
// Deprecated: It is now internal to the pontoon program.
type Client struct {
	adminv1connect.RemoteServiceClient
	adminv1connect.ResumeServiceClient
}

// NewClient returns clients of the node at the URL base.
//
// Deprecated: It is now internal to the pontoon program.
func NewClient(hc connect.HTTPClient, base string) *Client {
	return &Client{adminv1connect.NewRemoteServiceClient(hc, base), adminv1connect.NewResumeServiceClient(hc, base)}
}

// Program holds the functions that the commands call.
//
// Deprecated: Run the pontoon program instead.
type Program struct {
	verb.Frame
	// Dial connects to the node.
	Dial func(context.Context) (*Client, error)
}

// Verb returns the command "remote".
//
// Deprecated: Run the pontoon program instead.
func (p Program) Verb() *cobra.Command { return p.released().Command("remote") }

// Resume returns the command "cluster resume".
//
// Deprecated: Run the pontoon program instead.
func (p Program) Resume() *cobra.Command { return p.released().Command("cluster resume") }

func (p Program) released() cli.Released {
	return cli.Released{Frame: p.Frame, Dial: cli.ReleasedDial(p.Dial)}
}
