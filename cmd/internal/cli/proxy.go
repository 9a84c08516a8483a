package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/proxying"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func newProxy(a *app) *cobra.Command {
	return proxying.Verb(proxying.Program{Frame: a.frame(), Dial: func(ctx context.Context) (adminv1connect.ProxyServiceClient, error) {
		c, err := a.dial(ctx)
		if err != nil {
			return nil, err
		}
		return c.proxies, nil
	}})
}
