package admin

import (
	"context"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// fakeNotifier is a Notifier that sends nothing.
type fakeNotifier struct{}

func (fakeNotifier) Prepare(_ context.Context, req *adminv1.CreateWebhookRequest) (*metav1.Webhook, error) {
	return &metav1.Webhook{Name: req.GetName(), Repositories: req.GetRepositories()}, nil
}

func (fakeNotifier) Test(context.Context, *metav1.Webhook) (*adminv1.TestWebhookResponse, error) {
	return &adminv1.TestWebhookResponse{}, nil
}

func (fakeNotifier) Describe(_ *meta.View, w *metav1.Webhook) *adminv1.Webhook {
	return &adminv1.Webhook{Name: w.GetName()}
}

func (fakeNotifier) Advice(*meta.View) ([]string, error) { return nil, nil }

func TestWebhooksOfOtherProjectsAreHidden(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "CreateWebhook", "{'name':'hidden/w','repositories':'hidden/**'}", "'name':'hidden/w'")
	f.want("root", "CreateWebhook", "{'name':'pay/w','repositories':'pay/**'}", "'name':'pay/w'")
	f.want("lead", "CreateWebhook", "{'name':'hidden/w','repositories':'pay/**'}", "invalid_argument", "expected pay/NAME")
	f.want("lead", "CreateWebhook", "{'name':'hook','repositories':'**'}", "permission_denied", "PROJECT/hook")
	f.want("lead", "ListWebhooks", "{}", "[{'name':'pay/w'}]")
	for _, method := range []string{"ListWebhooks", "TestWebhook", "ResendEvents", "RemoveWebhook"} {
		if other, own := f.call("lead", method, "{'name':'hidden/w'}"), f.call("lead", method, "{'name':'pay/w'}"); codeIn(other) != "not_found" || codeIn(own) != "" {
			t.Errorf("%s: %s, and of their own %s", method, other, own)
		}
	}
}

func (fakeNotifier) PrepareUpdate(_ context.Context, old *metav1.Webhook, _ *adminv1.UpdateWebhookRequest) (*metav1.Webhook, error) {
	return old, nil
}

func TestChatFormatsNeedAFinalizedUpgrade(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "CreateWebhook", "{'name':'w','repositories':'**','format':'slack'}", "'name':'w'")
	f.serve(func(c *Config) { c.Ledger, c.Notifier = ledgerOfVersion(t, 9), fakeNotifier{} })
	for _, format := range []string{"slack", "teams"} {
		for _, options := range []string{"", ",'options':{'allPushes':true}"} {
			f.want("socket", "CreateWebhook", "{'name':'w','repositories':'**','format':'"+format+"'"+options+"}", "failed_precondition", "command version 10")
		}
	}
	f.want("socket", "UpdateWebhook", "{'name':'w','fields':['format'],'format':'slack'}", "failed_precondition")
}

func TestOnlyARegistryWideAdminChoosesAReceiverBehindTheProxy(t *testing.T) {
	f := newAccessFixture(t)
	const create = `create_webhook {webhook {name: "pay/w" repositories: "pay/**" options {http_proxy: true}}}`
	if err := f.command("lead", create); meta.KindOf(err) != metav1.Kind_KIND_DENIED {
		t.Errorf("a project admin: got %v", err)
	}
	f.mustCommand("root", create)
	f.want("lead", "UpdateWebhook", "{'name':'pay/w','fields':['url']}", "permission_denied", "HTTP proxy")
	f.want("root", "UpdateWebhook", "{'name':'pay/w','fields':['url']}")
}
