// Package browse builds the commands that list projects, repositories and tags, and show an image.
//
// Deprecated: The code is now in cmd/internal/cli. This package remains for compatibility.
package browse

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/cli"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Client holds the clients of the services that the commands call.
//
// Deprecated: It is now internal to the pontoon program.
type Client struct {
	Repositories adminv1connect.RepositoryServiceClient
	Browse       adminv1connect.BrowseServiceClient
}

// Program holds the functions that the commands call.
//
// Deprecated: Run the pontoon program instead.
type Program struct {
	verb.Frame
	// Dial connects to the node.
	Dial func(context.Context) (Client, error)
}

// Project returns the command "project".
//
// Deprecated: Run the pontoon program instead.
func (p Program) Project() *cobra.Command { return p.released().Command("project") }

// RepoList returns the command "repo list".
//
// Deprecated: Run the pontoon program instead.
func (p Program) RepoList() *cobra.Command { return p.released().Command("repo list") }

// TagList returns the command "tag list".
//
// Deprecated: Run the pontoon program instead.
func (p Program) TagList() *cobra.Command { return p.released().Command("tag list") }

// ManifestShow returns the command "manifest show".
//
// Deprecated: Run the pontoon program instead.
func (p Program) ManifestShow() *cobra.Command { return p.released().Command("manifest show") }

func (p Program) released() cli.Released {
	return cli.Released{Frame: p.Frame, Dial: func(ctx context.Context) (any, error) {
		c, err := p.Dial(ctx)
		return struct {
			adminv1connect.RepositoryServiceClient
			adminv1connect.BrowseServiceClient
		}{c.Repositories, c.Browse}, err
	}}
}
