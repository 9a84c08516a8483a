package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/audit"
	"github.com/pontoon-registry/pontoon/cmd/events"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func newAudit(a *app) *cobra.Command {
	cmd := audit.Verb(audit.Program{
		Dial: func(ctx context.Context) (adminv1connect.AuditServiceClient, error) {
			c, err := a.dial(ctx)
			if err != nil {
				return nil, err
			}
			return c.audit, nil
		},
		CallTime: callTime, JSON: a.wantsJSON, Show: a.show, Usage: usageErrorf,
	})
	// audit runs a search and has subcommands too, so an argument is a misspelled subcommand.
	cmd.SuggestionsMinimumDistance = 2
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return unknownCommand(cmd, args)
		}
		return nil
	}
	return cmd
}

func newEvents(a *app) *cobra.Command {
	return events.Verb(events.Program{Frame: a.frame(), JSON: a.wantsJSON, Line: a.showJSONLine, Dial: func(ctx context.Context) (adminv1connect.FeedServiceClient, error) {
		c, err := a.dial(ctx)
		if err != nil {
			return nil, err
		}
		return c.feed, nil
	}})
}
