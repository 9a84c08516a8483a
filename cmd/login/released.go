// Package login builds the commands "login", "logout" and "credential-provider". Their parent must have a flag --registry-ca.
//
// Deprecated: The code is now in cmd/internal/cli and cmd/internal/login.
// This package remains for compatibility.
package login

import (
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/cli"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

// Program holds the functions that the commands call.
//
// Deprecated: Run the pontoon program instead.
type Program struct {
	verb.Frame
	// JSON reports whether the output format is JSON.
	JSON func() bool
	// ShowJSON prints a value as JSON.
	ShowJSON func(any) error
}

// Verbs returns the commands "login", "logout" and "credential-provider".
//
// Deprecated: Run the pontoon program instead.
func Verbs(p Program) []*cobra.Command {
	return cli.Released{Frame: p.Frame, JSON: p.JSON, ShowJSON: p.ShowJSON}.Commands("login", "logout", "credential-provider")
}
