// Package pod builds the command "cluster prestop", and lists the images that Kubernetes pods use.
//
// Deprecated: The code is now in cmd/internal/cli and cmd/internal/pod.
// This package remains for compatibility.
package pod

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/cli"
	"github.com/pontoon-registry/pontoon/cmd/internal/pod"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Image is an image that a pod uses.
//
// Deprecated: It is now internal to the pontoon program.
type Image = pod.Image

// Census collects the images that pods use.
//
// Deprecated: It is now internal to the pontoon program.
type Census = pod.Census

// Node is the node that runs in this pod.
//
// Deprecated: It is now internal to the pontoon program.
type Node = pod.Node

// Program holds the functions that the commands call.
//
// Deprecated: Run the pontoon program instead.
type Program struct {
	// Dial connects to the node.
	Dial func(context.Context) (Node, error)
	// Getenv returns an environment variable.
	Getenv func(string) string
	// Usage returns the error for invalid arguments or flags.
	Usage func(cmd *cobra.Command, format string, args ...any) error
}

// Verb returns the command "cluster prestop".
//
// Deprecated: Run the pontoon program instead.
func Verb(p Program) *cobra.Command {
	// The methods of Node take precedence over those of unused, which only completes the two client interfaces.
	type unused struct {
		adminv1connect.StatusServiceClient
		adminv1connect.MemberServiceClient
	}
	dial := func(ctx context.Context) (any, error) {
		node, err := p.Dial(ctx)
		return struct {
			Node
			unused
		}{Node: node}, err
	}
	return cli.Released{Frame: verb.Frame{Usage: p.Usage}, Dial: dial, Getenv: p.Getenv}.Command("cluster prestop")
}
