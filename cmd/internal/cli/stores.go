package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/stores"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func storeVerbs(a *app) []*cobra.Command {
	return stores.Verbs(stores.Program{Frame: a.frame(), Dial: func(ctx context.Context) (adminv1connect.OldStoreServiceClient, error) {
		c, err := a.dial(ctx)
		if err != nil {
			return nil, err
		}
		return c.oldStores, nil
	}})
}
