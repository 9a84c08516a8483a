package admin

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Notifier validates, tests and describes webhooks. Package cluster/notify implements it. It does not authorize callers.
type Notifier interface {
	Prepare(context.Context, *adminv1.CreateWebhookRequest) (*metav1.Webhook, error)
	Test(context.Context, *metav1.Webhook) (*adminv1.TestWebhookResponse, error)
	Describe(*meta.View, *metav1.Webhook) *adminv1.Webhook
	Advice(*meta.View) ([]string, error)
}

// webhookService implements WebhookService.
type webhookService struct {
	ledger   meta.Ledger
	notifier Notifier
}

func newWebhookService(c Config) adminv1connect.WebhookServiceHandler {
	if c.Notifier == nil {
		return adminv1connect.UnimplementedWebhookServiceHandler{}
	}
	return webhookService{c.Ledger, c.Notifier}
}

func (s webhookService) CreateWebhook(ctx context.Context, req *adminv1.CreateWebhookRequest) (*adminv1.CreateWebhookResponse, error) {
	if _, err := parsePattern(req.GetRepositories()); err != nil {
		return nil, err
	}
	// Authorize before resolving a host name for the caller.
	if err := viewAsCaller(ctx, s.ledger, req.GetRepositories(), func(v callerView) error {
		if proto.Size(req.GetOptions()) > 0 {
			return v.Webhooks().SupportsOptions()
		}
		return v.Webhooks().SupportsFormat(req.GetFormat())
	}); err != nil {
		if req.GetRepositories() == policy.Everything {
			err = suggestProject(err, req.GetName(), "a webhook without a project applies to all repositories")
		}
		return nil, err
	}
	req.Name = fullName(req.GetName(), req.GetRepositories())
	row, err := s.notifier.Prepare(ctx, req)
	if err == nil {
		_, err = propose(ctx, s.ledger, &metav1.Command{
			Kind: &metav1.Command_CreateWebhook{CreateWebhook: &metav1.CreateWebhook{Webhook: row}},
		})
	}
	return &adminv1.CreateWebhookResponse{Name: req.GetName(), Options: req.GetOptions()}, err
}

func (s webhookService) ListWebhooks(ctx context.Context, req *adminv1.ListWebhooksRequest) (*adminv1.ListWebhooksResponse, error) {
	out := &adminv1.ListWebhooksResponse{}
	return out, viewAsCaller(ctx, s.ledger, "", func(v callerView) error {
		if req.GetName() != "" {
			w, err := s.describeWithFailures(v, req.GetName())
			out.Webhooks = append(out.Webhooks, w)
			return err
		}
		rows, err := v.Webhooks().In(req.GetProject())
		for _, row := range rows {
			if v.rights.Allows(policy.Administer, row.GetRepositories()) {
				out.Webhooks = append(out.Webhooks, s.notifier.Describe(v.View, row))
			}
		}
		return err
	})
}

func (s webhookService) describeWithFailures(v callerView, name string) (*adminv1.Webhook, error) {
	row, err := v.ownWebhook(name)
	if err != nil {
		return nil, err
	}
	w := s.notifier.Describe(v.View, row)
	if w.Deliveries, err = describeDeliveries(v, row.GetName()); err != nil {
		return nil, err
	}
	all, err := v.Webhooks().SetAside(row.GetName())
	for _, failure := range all {
		e := failure.GetNotice().GetEvent()
		if e.GetRepository() != "" && !v.rights.Allows(policy.Pull, e.GetRepository()) { // from before an update of the pattern
			continue
		}
		w.Events = append(w.Events, &adminv1.SetAsideEvent{
			Id: failure.GetNotice().GetId(), Time: timestampOf(e.GetWallTime()), Action: failure.GetNotice().GetAction(),
			Repository: e.GetRepository(), Tag: e.GetTag(), Reason: failure.GetReason(), Again: failure.GetAgain(),
		})
	}
	return w, err
}

// describeDeliveries returns the recent deliveries for the repositories that the caller may pull, newest first.
func describeDeliveries(v callerView, name string) (out []*adminv1.WebhookDelivery, err error) {
	all, err := v.Webhooks().Deliveries(name)
	for _, d := range slices.Backward(all) {
		if v.rights.Allows(policy.Pull, d.GetRepository()) {
			out = append(out, &adminv1.WebhookDelivery{
				Id: d.GetId(), Time: timestampOf(d.GetTime()), Action: d.GetAction(), Repository: d.GetRepository(), Tag: d.GetTag(),
				Accepted: d.GetAccepted(), Outcome: d.GetOutcome(),
			})
		}
	}
	return out, err
}

// fullName adds the project of the repositories to the name of a new webhook or mirror that lacks it.
func fullName(name, repositories string) string {
	if project := policy.CommonProject(repositories); project != "" && meta.ParseTag(name) == nil {
		return project + "/" + name
	}
	return name
}

// ownWebhook returns the caller's webhook with a name, which may lack its project.
func (v callerView) ownWebhook(name string) (*metav1.Webhook, error) {
	name, err := v.Webhooks().Resolve(v.rights, name)
	if err != nil {
		return nil, err
	}
	return v.Webhooks().Own(v.rights, name)
}

// resolve returns the full name of a webhook. Apply checks the webhook's owner.
func (s webhookService) resolve(ctx context.Context, name string) (full string, err error) {
	err = viewAsCaller(ctx, s.ledger, "", func(v callerView) error { full, err = v.Webhooks().Resolve(v.rights, name); return err })
	return full, err
}

func (s webhookService) RemoveWebhook(ctx context.Context, req *adminv1.RemoveWebhookRequest) (*adminv1.RemoveWebhookResponse, error) {
	name, err := s.resolve(ctx, req.GetName())
	if err == nil {
		_, err = propose(ctx, s.ledger, &metav1.Command{
			Kind: &metav1.Command_RemoveWebhook{RemoveWebhook: &metav1.RemoveWebhook{Name: name}},
		})
	}
	return &adminv1.RemoveWebhookResponse{}, err
}

func (s webhookService) TestWebhook(ctx context.Context, req *adminv1.TestWebhookRequest) (*adminv1.TestWebhookResponse, error) {
	var row *metav1.Webhook
	err := viewAsCaller(ctx, s.ledger, "", func(v callerView) (err error) {
		row, err = v.ownWebhook(req.GetName())
		return err
	})
	if err != nil {
		return nil, err
	}
	return s.notifier.Test(ctx, row)
}

func (s webhookService) ResendEvents(ctx context.Context, req *adminv1.ResendEventsRequest) (*adminv1.ResendEventsResponse, error) {
	name, err := s.resolve(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	c := &metav1.ResendNotices{Name: name, Ids: req.GetIds(), Drop: req.GetDrop()}
	result, err := propose(ctx, s.ledger, &metav1.Command{Kind: &metav1.Command_ResendNotices{ResendNotices: c}})
	return &adminv1.ResendEventsResponse{Events: int32(result.GetCount().GetRows())}, err
}
