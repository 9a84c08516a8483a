package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/webhook"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func newWebhook(a *app) *cobra.Command {
	return webhook.Verb(webhook.Program{Frame: a.frame(), Dial: func(ctx context.Context) (adminv1connect.WebhookServiceClient, error) {
		c, err := a.dial(ctx)
		if err != nil {
			return nil, err
		}
		return c.webhooks, nil
	}})
}
