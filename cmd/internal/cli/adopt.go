package cli

import (
	"context"

	"github.com/spf13/cobra"

	adoptverb "github.com/pontoon-registry/pontoon/cmd/adopt"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func newAdopt(a *app) *cobra.Command {
	return adoptverb.Verb(adoptverb.Program{Frame: a.frame(), Dial: func(ctx context.Context) (adminv1connect.AdoptServiceClient, error) {
		c, err := a.dial(ctx)
		if err != nil {
			return nil, err
		}
		return c.adopt, nil
	}})
}
