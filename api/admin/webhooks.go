package admin

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Notifier is who sends for webhooks: cluster/notify. It judges no caller.
type Notifier interface {
	Prepare(context.Context, *adminv1.CreateWebhookRequest) (*metav1.Webhook, error)
	Test(context.Context, *metav1.Webhook) (*adminv1.TestWebhookResponse, error)
	Describe(*meta.View, *metav1.Webhook) *adminv1.Webhook
	Advice(*meta.View) ([]string, error)
}

// webhooks serves WebhookService.
type webhooks struct {
	ledger   meta.Ledger
	notifier Notifier
}

func newWebhooks(c Config) adminv1connect.WebhookServiceHandler {
	if c.Notifier == nil {
		return adminv1connect.UnimplementedWebhookServiceHandler{}
	}
	return webhooks{c.Ledger, c.Notifier}
}

func (h webhooks) CreateWebhook(ctx context.Context, req *adminv1.CreateWebhookRequest) (*adminv1.CreateWebhookResponse, error) {
	if _, err := selectionOf(req.GetRepositories()); err != nil {
		return nil, err
	}
	// Before a name is resolved for the caller.
	if err := look(ctx, h.ledger, req.GetRepositories(), func(v sight) error { return v.Webhooks().Possible() }); err != nil {
		return nil, suggestProject(req, err)
	}
	row, err := h.notifier.Prepare(ctx, req)
	if err == nil {
		_, err = cause(ctx, h.ledger, &metav1.Command{Kind: &metav1.Command_CreateWebhook{CreateWebhook: &metav1.CreateWebhook{Webhook: row}}})
	}
	return &adminv1.CreateWebhookResponse{Name: req.GetName()}, err
}

// suggestProject helps the admin of a project who has left it out of the name.
func suggestProject(req *adminv1.CreateWebhookRequest, err error) error {
	var e *meta.Error
	if !errors.As(err, &e) || e.Kind != metav1.Kind_KIND_DENIED || req.GetRepositories() != policy.Everything || meta.ParseTag(req.GetName()) != nil {
		return err
	}
	helped := *e
	helped.Message += fmt.Sprintf("; a webhook without a project applies to all repositories: name it PROJECT/%s, such as team/%[1]s", req.GetName())
	return &helped
}

func (h webhooks) ListWebhooks(ctx context.Context, req *adminv1.ListWebhooksRequest) (*adminv1.ListWebhooksResponse, error) {
	out := &adminv1.ListWebhooksResponse{}
	return out, look(ctx, h.ledger, "", func(v sight) error {
		if req.GetName() != "" {
			w, err := h.one(v, req.GetName())
			out.Webhooks = append(out.Webhooks, w)
			return err
		}
		rows, err := v.Webhooks().All()
		for _, row := range rows {
			if v.rights.Allows(policy.Administer, row.GetRepositories()) {
				out.Webhooks = append(out.Webhooks, h.notifier.Describe(v.View, row))
			}
		}
		return err
	})
}

func (h webhooks) one(v sight, name string) (*adminv1.Webhook, error) {
	row, err := v.Webhooks().Own(v.rights, name)
	if err != nil {
		return nil, err
	}
	w := h.notifier.Describe(v.View, row)
	all, err := v.Webhooks().SetAside(name)
	for _, s := range all {
		e := s.GetNotice().GetEvent()
		w.Events = append(w.Events, &adminv1.SetAsideEvent{
			Id: s.GetNotice().GetId(), Time: wallTime(e.GetWallTime()), Action: s.GetNotice().GetAction(),
			Repository: e.GetRepository(), Tag: e.GetTag(), Reason: s.GetReason(), Again: s.GetAgain(),
		})
	}
	return w, err
}

// change looks first, so that a node without quorum says so at once. Apply judges whose webhook it is.
func (h webhooks) change(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if err := look(ctx, h.ledger, "", func(sight) error { return nil }); err != nil {
		return nil, err
	}
	return cause(ctx, h.ledger, c)
}

func (h webhooks) RemoveWebhook(ctx context.Context, req *adminv1.RemoveWebhookRequest) (*adminv1.RemoveWebhookResponse, error) {
	_, err := h.change(ctx, &metav1.Command{Kind: &metav1.Command_RemoveWebhook{RemoveWebhook: &metav1.RemoveWebhook{Name: req.GetName()}}})
	return &adminv1.RemoveWebhookResponse{}, err
}

func (h webhooks) TestWebhook(ctx context.Context, req *adminv1.TestWebhookRequest) (*adminv1.TestWebhookResponse, error) {
	var row *metav1.Webhook
	if err := look(ctx, h.ledger, "", func(v sight) (err error) { row, err = v.Webhooks().Own(v.rights, req.GetName()); return err }); err != nil {
		return nil, err
	}
	return h.notifier.Test(ctx, row)
}

func (h webhooks) ResendEvents(ctx context.Context, req *adminv1.ResendEventsRequest) (*adminv1.ResendEventsResponse, error) {
	c := &metav1.ResendNotices{Name: req.GetName(), Ids: req.GetIds(), Drop: req.GetDrop()}
	result, err := h.change(ctx, &metav1.Command{Kind: &metav1.Command_ResendNotices{ResendNotices: c}})
	return &adminv1.ResendEventsResponse{Events: int32(result.GetCount().GetRows())}, err
}
