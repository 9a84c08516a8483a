package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verdict"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func newPolicyCommands(a *app) []*cobra.Command {
	p := verdict.Program{
		Frame: a.frame(), Unmet: &exitError{code: exitConflict}, Pending: &exitError{code: exitUnavailable},
		Dial: func(ctx context.Context) (adminv1connect.VerdictServiceClient, error) {
			c, err := a.dial(ctx)
			if err != nil {
				return nil, err
			}
			return c.verdicts, nil
		},
	}
	return append(verdict.Commands(p), verdict.Verb(p))
}
