package admin

import (
	"context"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// webhookUpdater is the optional method of a Notifier that merges an update into a webhook's row.
type webhookUpdater interface {
	PrepareUpdate(context.Context, *metav1.Webhook, *adminv1.UpdateWebhookRequest) (*metav1.Webhook, error)
}

// webhookUpdateService implements WebhookUpdateService.
type webhookUpdateService struct {
	ledger  meta.Ledger
	updater webhookUpdater
}

func newWebhookUpdateService(c Config) adminv1connect.WebhookUpdateServiceHandler {
	updater, ok := c.Notifier.(webhookUpdater)
	if !ok {
		return adminv1connect.UnimplementedWebhookUpdateServiceHandler{}
	}
	return webhookUpdateService{c.Ledger, updater}
}

// UpdateWebhook requires an admin of the webhook's present repositories. Apply also checks the new ones.
func (s webhookUpdateService) UpdateWebhook(
	ctx context.Context, req *adminv1.UpdateWebhookRequest,
) (*adminv1.UpdateWebhookResponse, error) {
	var row *metav1.Webhook
	err := viewAsCaller(ctx, s.ledger, "", func(v callerView) (err error) {
		if err = v.Webhooks().SupportsOptions(); err == nil {
			req.Name, err = v.Webhooks().Resolve(v.rights, req.GetName())
		}
		if err == nil {
			row, err = v.Webhooks().Updatable(v.rights, req.GetName())
		}
		return err
	})
	if err == nil {
		row, err = s.updater.PrepareUpdate(ctx, row, req)
	}
	if err == nil {
		_, err = propose(ctx, s.ledger, &metav1.Command{
			Kind: &metav1.Command_UpdateWebhook{UpdateWebhook: &metav1.UpdateWebhook{Webhook: row}},
		})
	}
	return &adminv1.UpdateWebhookResponse{Name: req.GetName()}, err
}
