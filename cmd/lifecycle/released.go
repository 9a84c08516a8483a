// Package lifecycle builds the commands for history, restores, the trash, retention, quotas, pins, freezes and usage.
//
// Deprecated: The code is now in cmd/internal/cli. This package remains for compatibility.
package lifecycle

import (
	"context"
	"io"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/internal/cli"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Client holds the clients of the services that the commands call.
//
// Deprecated: It is now internal to the pontoon program.
type Client struct {
	adminv1connect.HistoryServiceClient
	adminv1connect.RetentionServiceClient
	adminv1connect.QuotaServiceClient
	adminv1connect.PinServiceClient
	adminv1connect.CareServiceClient
	adminv1connect.UsageServiceClient
}

// NewClient returns clients of the node at the URL base.
//
// Deprecated: It is now internal to the pontoon program.
func NewClient(hc connect.HTTPClient, base string) *Client {
	return &Client{
		adminv1connect.NewHistoryServiceClient(hc, base),
		adminv1connect.NewRetentionServiceClient(hc, base, connect.WithAcceptCompression("gzip", nil, nil)),
		adminv1connect.NewQuotaServiceClient(hc, base), adminv1connect.NewPinServiceClient(hc, base),
		adminv1connect.NewCareServiceClient(hc, base, connect.WithAcceptCompression("gzip", nil, nil)),
		adminv1connect.NewUsageServiceClient(hc, base),
	}
}

// Program holds the functions that the commands call.
//
// Deprecated: Run the pontoon program instead.
type Program struct {
	verb.Frame
	// Dial connects to the node.
	Dial func(context.Context) (*Client, error)
	// JSON reports whether the output format is JSON.
	JSON func() bool
	// Getenv returns an environment variable.
	Getenv func(string) string
}

// Verbs returns the top-level commands.
//
// Deprecated: Run the pontoon program instead.
func (p Program) Verbs() []*cobra.Command {
	return p.released().Commands("trash", "retention", "quota", "pin", "freeze", "du", "usage", "promote")
}

// TagHistory returns the command "tag history".
//
// Deprecated: Run the pontoon program instead.
func (p Program) TagHistory() *cobra.Command { return p.released().Command("tag history") }

// TagRestore returns the command "tag restore".
//
// Deprecated: Run the pontoon program instead.
func (p Program) TagRestore() *cobra.Command { return p.released().Command("tag restore") }

// ManifestRestore returns the command "manifest restore".
//
// Deprecated: Run the pontoon program instead.
func (p Program) ManifestRestore() *cobra.Command { return p.released().Command("manifest restore") }

// RepoRestore returns the command "repo restore".
//
// Deprecated: Run the pontoon program instead.
func (p Program) RepoRestore() *cobra.Command { return p.released().Command("repo restore") }

// ManyTags makes a command that deletes one tag also accept a pattern or --older-than. consent returns its flags.
//
// Deprecated: Run the pontoon program instead.
func (p Program) ManyTags(cmd *cobra.Command, consent func() verb.Consent) {
	p.released().AddBulkDelete(cmd, consent)
}

func (p Program) released() cli.Released {
	return cli.Released{Frame: p.Frame, Dial: cli.ReleasedDial(p.Dial), JSON: p.JSON, Getenv: p.Getenv}
}

// Fate holds the --permanent flag of a delete command, and describes what happens to the deleted content.
//
// Deprecated: It is now internal to the pontoon program.
type Fate struct {
	// ForEver is the value of --permanent.
	ForEver bool
	p       Program
}

// Removal is the response to a deletion.
//
// Deprecated: It is now internal to the pontoon program.
type Removal interface {
	GetErasure() *adminv1.Erasure
	GetHeldUntil() *timestamppb.Timestamp
}

// Fate returns a Fate for one command.
//
// Deprecated: It is now internal to the pontoon program.
func (p Program) Fate() *Fate { return &Fate{p: p} }

// Flag adds the flag --permanent, with its old name --for-ever, to cmd.
func (f *Fate) Flag(cmd *cobra.Command) { f.p.released().AddPermanentFlag(cmd, &f.ForEver) }

// Describe writes when the deleted content is erased, or until when the command line undo can restore it.
func (f *Fate) Describe(w io.Writer, r Removal, undo string) {
	f.p.released().WriteTrashOutcome(w, r, f.ForEver, undo)
}
