// Package access builds the commands for access control, and reads and writes the file of access rules.
//
// Deprecated: The code is now in cmd/internal/accessfile and cmd/internal/cli.
// This package remains for compatibility.
package access

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/accessfile"
	"github.com/pontoon-registry/pontoon/cmd/internal/cli"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Program holds the functions that the commands call.
//
// Deprecated: Run the pontoon program instead.
type Program struct {
	verb.Frame
	// Dial connects to the node.
	Dial func(context.Context) (adminv1connect.AccessServiceClient, error)
	// No is returned by "access check" if access is denied.
	No error
}

// Verbs returns the commands "access", "robot", "token" and "user".
//
// Deprecated: Run the pontoon program instead.
func Verbs(p Program) []*cobra.Command {
	return cli.Released{Frame: p.Frame, Dial: cli.ReleasedDial(p.Dial), Failure: p.No}.Commands("access", "robot", "token", "user")
}

// File is a parsed file of access rules.
//
// Deprecated: It is now internal to the pontoon program.
type File = accessfile.File

// Parse parses a file of access rules. The error is a *config.Error with the line of each problem.
//
// Deprecated: It is now internal to the pontoon program.
func Parse(path string, body []byte) (*File, error) { return accessfile.Parse(path, body) }

// Format formats a policy as a file that Parse reads. If partial is set, a comment says that rules are missing.
//
// Deprecated: It is now internal to the pontoon program.
func Format(p *metav1.Policy, partial bool) ([]byte, error) { return accessfile.Format(p, partial) }
