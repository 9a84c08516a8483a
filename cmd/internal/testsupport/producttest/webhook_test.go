package producttest

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func webhookExecutors(executors executorTable) {
	executors["create-webhook"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.webhooks().CreateWebhook(ctx, &adminv1.CreateWebhookRequest{
			Name: c.Name, Repositories: c.Repo, Actions: actionsOf(c.Op), Options: &adminv1.WebhookOptions{Tags: strings.Fields(c.Tag)},
			Target: &adminv1.WebhookTarget{Url: c.world.Receiver.URL + "/" + c.Name},
		}))
	}
	executors["update-webhook"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(site.API(c.client, adminv1connect.NewWebhookUpdateServiceClient).UpdateWebhook(ctx, &adminv1.UpdateWebhookRequest{
			Name: c.Name, Repositories: c.Repo, Actions: actionsOf(c.Op), Options: &adminv1.WebhookOptions{Tags: strings.Fields(c.Tag)},
			Fields: []string{"repositories", "actions", "tags"},
		}))
	}
	executors["delete-webhook"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.webhooks().RemoveWebhook(ctx, &adminv1.RemoveWebhookRequest{Name: c.Name}))
	}
	executors["test-webhook"] = func(ctx context.Context, c *call) (hooks []string, _ error) {
		c.world.Receiver.Take(isTestEvent) // The probes of a failing receiver can be test events too.
		_, err := c.webhooks().TestWebhook(ctx, &adminv1.TestWebhookRequest{Name: c.Name})
		for _, e := range c.world.Receiver.Take(isTestEvent) {
			hooks = append(hooks, e.Hook)
		}
		return hooks, err
	}
	executors["list-webhooks"] = func(ctx context.Context, c *call) (values []string, _ error) {
		res, err := c.webhooks().ListWebhooks(ctx, &adminv1.ListWebhooksRequest{})
		for _, h := range res.GetWebhooks() {
			values = append(values, strings.Join([]string{h.GetName(), h.GetRepositories(), h.GetMaker(), h.GetState()}, " "))
		}
		return values, err
	}
	executors["list-deliveries"] = func(_ context.Context, c *call) (values []string, _ error) {
		for _, e := range c.world.Receiver.Take(func(e site.Event) bool { return !isTestEvent(e) }) {
			values = append(values, model.Delivery(e.Hook, e.Data.Action, e.Data.Repository, e.Data.Tag, nameOf(e.Data.Digest)))
		}
		return values, nil
	}
	executors["resend-push"] = resendPush
}

func (c *call) webhooks() adminv1connect.WebhookServiceClient {
	return site.API(c.client, adminv1connect.NewWebhookServiceClient)
}

func isTestEvent(e site.Event) bool { return e.Data.Repository == "" }

func actionsOf(op model.Op) []string {
	if op.Mode == "all-actions" {
		return append([]string{"tag.push"}, model.WebhookActions...)
	}
	return nil
}

func resendPush(ctx context.Context, c *call) ([]string, error) {
	var rejected string // the ID of the next push
	c.world.Receiver.Reject(func(e site.Event) bool {
		if e.Hook != c.Name || e.Data.Action != "tag.push" {
			return false
		}
		rejected = cmp.Or(rejected, e.ID)
		return e.ID == rejected
	})
	defer c.world.Receiver.Reject(nil)
	if _, err := push(ctx, c); err != nil {
		return nil, err
	}
	deadLettered, err := c.awaitDeadLetters(ctx, 1)
	if err != nil {
		return nil, err
	}
	c.world.Receiver.Reject(nil)
	res, err := c.webhooks().ResendEvents(ctx, &adminv1.ResendEventsRequest{Name: c.Name})
	if err != nil {
		return nil, err
	}
	left, err := c.awaitDeadLetters(ctx, 0)
	return []string{fmt.Sprint("dead-lettered=", deadLettered), fmt.Sprint("resent=", res.GetEvents()), fmt.Sprint("left=", left)}, err
}

// awaitDeadLetters waits for a number of dead-lettered events, and returns the last number that the webhook Name had.
func (c *call) awaitDeadLetters(ctx context.Context, want int32) (got int32, _ error) {
	_, err := poll(func() (bool, error) {
		res, err := c.webhooks().ListWebhooks(ctx, &adminv1.ListWebhooksRequest{Name: c.Name})
		got = cmp.Or(res.GetWebhooks()...).GetSetAside()
		return got == want, err
	})
	return got, err
}

// poll reports whether a condition becomes true within three simulated minutes.
func poll(condition func() (bool, error)) (bool, error) {
	for range 90 {
		time.Sleep(2 * time.Second)
		if met, err := condition(); met || err != nil {
			return met, err
		}
	}
	return false, nil
}
