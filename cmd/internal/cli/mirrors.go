package cli

import (
	"context"

	"github.com/spf13/cobra"

	mirrorverbs "github.com/pontoon-registry/pontoon/cmd/mirror"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func newMirror(a *app) *cobra.Command {
	return mirrorverbs.Verb(mirrorverbs.Program{Frame: a.frame(), Dial: func(ctx context.Context) (adminv1connect.MirrorServiceClient, error) {
		c, err := a.dial(ctx)
		if err != nil {
			return nil, err
		}
		return c.mirrors, nil
	}})
}
